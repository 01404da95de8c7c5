import Client
import Glibc
import HTTP
import Reactor
import Workload

/// The sources of a container's mounts. Each one in the allocation is opened part by part, at every start.
///
/// The engine resolves a source by its path, and later. Where another task could put a link there meanwhile, the open
/// file is mounted where no task can reach it, and the engine gets that place.
final class PinnedMounts {
  private let parent: String
  private let directory: TaskDirectory
  private let pins: Bool
  private var count = 0

  private static let prefix = ".mounts."
  /// Each one is opened on the loop.
  static let sourcesMax = 256

  /// Without `pins`, sources are only checked.
  init(_ allocations: String, _ id: TaskID, pins: Bool) {
    // It keeps local users out, because a mount shows the permissions of its source.
    parent = "\(allocations)/\(Self.prefix)\(ContainerRequest.name(id))"
    directory = TaskDirectory(allocations, id)
    self.pins = pins
  }

  /// Takes and returns the body of `POST /containers/create`. With `allowsVolumes`, the job's own mounts may lead
  /// anywhere.
  func pinSources(in body: JSONValue, allowsVolumes: Bool = false) throws(TaskFailure) -> JSONValue {
    release()
    guard var result = body.object, var host = body["HostConfig"]?.object else { return body }
    var binds = (host["Binds"]?.array ?? []).compactMap { $0.string?.fields(separatedBy: ":") }
    var mounts = (host["Mounts"]?.array ?? []).compactMap(\.object)
    guard binds.count + mounts.count <= Self.sourcesMax else {
      throw TaskFailure(.driver, "a container can have \(Self.sourcesMax) mounts; mount a directory in place of many")
    }
    for index in binds.indices {
      binds[index][0] = try pin(binds[index][0], creates: true, allowsVolumes: allowsVolumes)
    }
    for index in mounts.indices {
      guard let source = mounts[index]["Source"]?.string else { continue }
      mounts[index]["Source"] = .string(try pin(source, allowsVolumes: allowsVolumes))
    }
    host["Binds"] = .array(binds.map { .string($0.joined(separator: ":")) })
    host["Mounts"] = .array(mounts.map { .object($0) })
    result["HostConfig"] = .object(host)
    return .object(result)
  }

  /// Returns the path to mount in place of `source`. With `creates`, a missing source becomes a directory.
  func pin(_ source: String, creates: Bool = false, allowsVolumes: Bool = false) throws(TaskFailure) -> String {
    guard let path = AllocationPath(host: source, allocation: directory.allocation) else { return source }
    let isStandard = directory.isStandard(path)
    guard isStandard || !allowsVolumes else { return source }
    let file: FoundFile
    do throws(AllocationTree.Failure) {
      file = try directory.tree.resolve(path, links: isStandard ? .refused : .followed, creates: creates && !isStandard)
    } catch {
      // The engine has its own words for that.
      if error == .system(ENOENT), !pins, !creates, !isStandard { return source }
      throw TaskFailure(.driver, "cannot mount \(source): \(error.reason)", isFinal: error == .escapes)
    }
    // Its mode is all that keeps the local users out, and a container's root could change that.
    guard !file.path.parts.isEmpty else {
      throw .withoutConsent("the allocation's directory cannot be mounted as a whole; mount its parts", key: "volumes")
    }
    guard pins else { return source }
    let place = "\(parent)/\(count)"
    unsafe mkdir(parent, 0o700)
    if file.kind == S_IFDIR { unsafe mkdir(place, 0o700) } else { FileBytes.replace(place, with: []) }
    count += 1
    // Private, or releasing it would also unmount a `secrets/` below the source.
    guard file.withLink({ unsafe mount($0, place, nil, UInt(MS_BIND | MS_REC), nil) }) == 0,
      unsafe mount(nil, place, nil, UInt(MS_PRIVATE | MS_REC), nil) == 0
    else {
      // If the agent may not mount, as in many containers, the check has to suffice.
      if [EPERM, EACCES, ENOSYS].contains(errno) { return source }
      throw TaskDirectory.failure("mount \(source)")
    }
    return place
  }

  func release() {
    count = 0
    Self.release(parent)
  }

  static func releaseAll(of id: AllocationID, in allocations: String) {
    for name in FileTree.names(in: allocations, startingWith: prefix) where name.hasSuffix("\(id)") {
      release("\(allocations)/\(name)")
    }
  }

  private static func release(_ parent: String) {
    for name in FileTree.names(in: parent) {
      HostSystem.unmount("\(parent)/\(name)")
      unsafe remove("\(parent)/\(name)")
    }
    unsafe rmdir(parent)
  }
}
