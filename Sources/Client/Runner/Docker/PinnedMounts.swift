import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Protects the sources of a container's mounts from symlink races. At every start, each source in the allocation is
/// opened one path component at a time.
///
/// The engine gets only paths that no other task can change. Any other source is pinned: the open file is bind-mounted
/// where no task can reach it, and the engine gets that path. An agent that may not mount, such as an unprivileged one,
/// passes on only the sources that need no pin.
final class PinnedMounts {
  private let parent: String
  private let directory: TaskDirectory
  private let isPinningEnabled: Bool
  private var count = 0
  /// Where in the allocation each checked source leads, by the path that the engine gets for it.
  private var resolved: [String: AllocationPath] = [:]

  private static let prefix = ".mounts."
  /// The number of sources is limited, because each is opened on the event loop.
  static let sourcesMax = 256

  /// Without the argument `pins`, sources are only checked. `owner` is the task with the directory, if that is another.
  init(_ allocations: String, _ id: TaskID, owner: TaskID? = nil, pins: Bool) {
    // This private directory keeps local users out, because a mount shows the permissions of its source.
    parent = "\(allocations)/\(Self.prefix)\(id.task.fields(separatedBy: "/").joined(separator: "_"))-\(id.allocation)"
    directory = TaskDirectory(allocations, owner ?? id)
    self.isPinningEnabled = pins
  }

  /// Takes and returns the body of `POST /containers/create`. With `allowsVolumes`, the job's own mounts may lead
  /// anywhere. `hostVolumes` are the paths of the task's host volumes, and `keptVolumes` those of its `KeptPath`s.
  func pinSources(
    in body: JSONValue, allowsVolumes: Bool = false, hostVolumes: [String] = [], keptVolumes: [String] = [],
    on engine: EngineProfile = .docker
  )
    throws(TaskFailure) -> JSONValue
  {
    release()
    guard var result = body.object, var host = body["HostConfig"]?.object else { return body }
    // Each bind becomes `[source, target]` or `[source, target, options]`.
    let binds = (host["Binds"]?.array ?? []).compactMap { $0.string?.fields(separatedBy: ":") }
    var mounts = (host["Mounts"]?.array ?? []).compactMap(\.object)
    guard binds.count + mounts.count <= Self.sourcesMax else { throw Self.tooManyMounts }
    // The read-only mount of the logs is dropped if it cannot be pinned. They stay visible through `/alloc`, and the
    // agent does not rely on tasks being unable to change them.
    let logs = ["\(directory.allocation)/alloc/logs", "/alloc/logs"]
    var pinned: [[String]] = []
    for bind in binds {
      if let place = try checkedPath(of: bind[0], creates: true, allowsVolumes: allowsVolumes) {
        pinned.append([place] + bind.dropFirst())
      } else if !bind.starts(with: logs) {
        throw Self.cannotPinFailure(bind[0])
      }
    }
    for index in mounts.indices {
      guard let source = mounts[index]["Source"]?.string else { continue }
      let options = mounts[index]["BindOptions"]
      // Another job may mount the whole volume, and put a link in the place of an entry.
      if !allowsVolumes, keptVolumes.contains(where: { source.hasPrefix($0 + "/") }) {
        mounts[index]["Source"] = .string(try pin(source, inOneOf: keptVolumes, followsHost: false))
      } else if options?["NonRecursive"]?.bool == true, !allowsVolumes {
        let followsHost = options?["Propagation"]?.string == "rslave"
        mounts[index]["Source"] = .string(try pin(source, inOneOf: hostVolumes, followsHost: followsHost))
      } else {
        mounts[index]["Source"] = .string(try pin(source, allowsVolumes: allowsVolumes))
      }
    }
    if !allowsVolumes {
      let shared = try coverLogsInPins()
      let needsBind = { (mount: JSONObject) in
        !engine.mountsRecursively && shared.contains(mount["Source"]?.string ?? "")
      }
      for mount in mounts where needsBind(mount) {
        let bind = try ContainerRequest.bind(mount["Source"]?.string ?? "", like: .object(mount))
        pinned.append(bind.fields(separatedBy: ":"))
      }
      mounts.removeAll(where: needsBind)
      let tmpfsTargets = (host["Tmpfs"]?.object?.members ?? []).map(\.name)
      protectLogs(binds: &pinned, mounts: &mounts, tmpfsTargets: tmpfsTargets)
    }
    host["Binds"] = .array(pinned.map { .string($0.joined(separator: ":")) })
    host["Mounts"] = .array(mounts.map { .object($0) })
    result["HostConfig"] = .object(host)
    return .object(result)
  }

  /// Makes the logs read-only inside each pin of `alloc/`, and returns those pins. That holds wherever a pin is
  /// mounted.
  private func coverLogsInPins() throws(TaskFailure) -> [String] {
    let shared = resolved.filter { $0.value.parts == ["alloc"] && $0.key.path(below: parent) != nil }.keys.sorted()
    for place in shared {
      // The second lookup finds the new mount.
      guard let logs = OpenedFile("\(place)/logs", in: AT_FDCWD), logs.kind == S_IFDIR,
        logs.withDescriptorPath({ unsafe mount($0, $0, nil, UInt(MS_BIND), nil) }) == 0,
        let cover = OpenedFile("\(place)/logs", in: AT_FDCWD), cover.kind == S_IFDIR,
        cover.withDescriptorPath({ unsafe mount(nil, $0, nil, Self.readOnlyFlags, nil) }) == 0
      else { throw TaskDirectory.failure("make the logs read-only") }
    }
    return shared
  }

  private static let readOnlyFlags = UInt(MS_REMOUNT | MS_BIND | MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC)

  /// Makes the logs as read-only in the job's own mounts as they are in `/alloc`.
  private func protectLogs(binds: inout [[String]], mounts: inout [JSONObject], tmpfsTargets: [String]) {
    func isInLogs(_ source: String) -> Bool { resolved[source]?.parts.starts(with: ["alloc", "logs"]) == true }
    // The agent's own mount of the logs comes first. It is missing if the agent may not mount.
    guard let logs = binds.first(where: { isInLogs($0[0]) }) else { return }
    let targets = binds.map { $0[1] } + mounts.compactMap { $0["Target"]?.string } + tmpfsTargets
    var taken = Set(targets.map(\.canonicalPath))
    func uncoveredLogs(of source: String, at target: String) -> String? {
      let path = "\(target)/logs".canonicalPath
      return resolved[source]?.parts == ["alloc"] && taken.insert(path).inserted ? path : nil
    }
    for (index, bind) in binds.enumerated() {
      if isInLogs(bind[0]) {
        let options = bind.dropFirst(2).flatMap { $0.fields(separatedBy: ",") }
        let kept = options.filter { !["", "ro", "rw"].contains($0) }
        binds[index] = [bind[0], bind[1], (["ro"] + kept).joined(separator: ",")]
      } else if let target = uncoveredLogs(of: bind[0], at: bind[1]) {
        binds.append([logs[0], target, "ro"])
      }
    }
    for (index, mount) in mounts.enumerated() {
      guard let source = mount["Source"]?.string else { continue }
      if isInLogs(source) {
        mounts[index]["ReadOnly"] = true
      } else if let target = uncoveredLogs(of: source, at: mount["Target"]?.string ?? "") {
        mounts.append(["ReadOnly": true, "Source": .string(logs[0]), "Target": .string(target), "Type": "bind"])
      }
    }
  }

  /// Mounts each tmpfs of the container where no task can reach it, and gives it to the engine as a directory. Takes
  /// and returns the body from `pinSources`, which stays as it is if the agent may not mount.
  ///
  /// This leaves the runtime nothing to do at the target but to mount it.
  func provide(_ tmpfsMounts: [TmpfsMount], in body: JSONValue) throws(TaskFailure) -> JSONValue {
    guard isPinningEnabled, !tmpfsMounts.isEmpty, var result = body.object, var host = body["HostConfig"]?.object else {
      return body
    }
    guard tmpfsMounts.count <= Self.sourcesMax else { throw Self.tooManyMounts }
    var binds = host["Binds"]?.array ?? []
    for tmpfs in tmpfsMounts {
      let place = makeMountPoint(isDirectory: true)
      let flags = MS_NOSUID | MS_NODEV | (tmpfs.allowsExec ? 0 : MS_NOEXEC)
      guard unsafe mount("tmpfs", place, "tmpfs", UInt(flags), tmpfs.options) == 0 else {
        if Self.isNotPermitted { return body }
        throw TaskDirectory.failure("mount a tmpfs with \(tmpfs.options) for \(tmpfs.target)")
      }
      // With SELinux, a container may use only what has its label.
      binds.append(.string("\(place):\(tmpfs.target):\(tmpfs.isReadOnly ? "ro" : "rw"),z"))
    }
    host["Binds"] = .array(binds)
    host["Mounts"] = .array((host["Mounts"]?.array ?? []).filter { $0["Type"]?.string != "tmpfs" })
    host["Tmpfs"] = .object(JSONObject())
    result["HostConfig"] = .object(host)
    return .object(result)
  }

  private static let tooManyMounts = TaskFailure(
    .driver, "a container can have \(sourcesMax) mounts; mount a directory in place of many")

  /// Whether `errno` says that the agent may not mount at all.
  private static var isNotPermitted: Bool { [EPERM, EACCES, ENOSYS].contains(errno) }

  private func makeMountPoint(isDirectory: Bool) -> String {
    let place = "\(parent)/\(count)"
    unsafe mkdir(parent, 0o700)
    // A failure shows when the caller mounts on it.
    if isDirectory { unsafe mkdir(place, 0o700) } else { _ = FileBytes.truncateAndWrite(place, with: []) }
    count += 1
    return place
  }

  /// Returns the path to mount in place of `source`. With `creates`, a missing source becomes a directory.
  func pin(_ source: String, creates: Bool = false, allowsVolumes: Bool = false) throws(TaskFailure) -> String {
    guard let place = try checkedPath(of: source, creates: creates, allowsVolumes: allowsVolumes) else {
      throw Self.cannotPinFailure(source)
    }
    return place
  }

  private static func cannotPinFailure(_ source: String) -> TaskFailure {
    .notAllowedByOperator(
      "this agent may not mount, so it cannot keep other tasks from replacing \(source) with a link; use /alloc, or "
        + "mount only from the task's own directory, and no link", key: "volumes")
  }

  /// Checks `source`, and returns the path to give the engine. Nil if it must be pinned but the agent may not mount.
  private func checkedPath(of source: String, creates: Bool, allowsVolumes: Bool) throws(TaskFailure) -> String? {
    guard let path = AllocationPath(host: source, allocation: directory.allocation) else { return source }
    let isStandard = directory.isStandard(path)
    guard isStandard || !allowsVolumes else { return source }
    let file: OpenedFile
    do throws(AllocationTree.Failure) {
      file = try directory.tree.resolve(path, links: isStandard ? .refused : .confined, creates: creates && !isStandard)
    } catch {
      // Let the engine report the missing source with its own error message.
      if error == .system(ENOENT), !isPinningEnabled, !creates, !isStandard { return source }
      throw TaskFailure(
        .driver, "cannot mount \(source): \(error.reason)", isFinal: [.escapes, .forbiddenLink].contains(error))
    }
    // The mode of the allocation's directory is all that keeps the local users out, and a container's root could change
    // that.
    guard !file.path.parts.isEmpty else {
      throw .notAllowedByOperator(
        "the allocation's directory cannot be mounted as a whole; mount its parts", key: "volumes")
    }
    resolved[source] = file.path
    guard isPinningEnabled else { return source }
    // The mount must be private, or releasing it would also unmount a `secrets/` below the source.
    if let place = try bind(file, as: source, isRecursive: true, propagation: UInt(MS_PRIVATE)) {
      resolved[place] = file.path
      return place
    }
    // An unpinned source must contain no symlink, which could lead through a directory that other tasks can change.
    guard file.path.description.utf8.elementsEqual(path.description.utf8), try isSafeFromOtherTasks(path) else {
      return nil
    }
    return source
  }

  /// Pins one file system of a read-only host volume, without its submounts. Tasks of any job that may write to the
  /// volume can rename the directories on the way to it.
  private func pin(_ source: String, inOneOf volumes: [String], followsHost: Bool) throws(TaskFailure) -> String {
    let expected = volumes.compactMap { volume -> String? in
      guard let rest = source.canonicalPath.path(below: volume.canonicalPath) else { return nil }
      return OpenedFile(onHost: volume)?.resolvedPath.map { "\($0)/\(rest)".canonicalPath }
    }
    guard let file = OpenedFile(onHost: source), let found = file.resolvedPath,
      expected.contains(where: { $0.utf8.elementsEqual(found.utf8) })
    else { throw TaskFailure(.driver, "cannot mount \(source): it has just been moved or replaced", isFinal: false) }
    let propagation = UInt(followsHost ? MS_SLAVE : MS_PRIVATE)
    guard let place = try bind(file, as: source, isRecursive: false, propagation: propagation) else {
      throw .notAllowedByOperator(
        "this agent may not mount, so it cannot keep the file systems in \(source) read-only", key: "volumes")
    }
    return place
  }

  /// Mounts an open file where no task can reach it, and returns the mount point; nil if the agent may not mount.
  private func bind(_ file: OpenedFile, as source: String, isRecursive: Bool, propagation: UInt) throws(TaskFailure)
    -> String?
  {
    let place = makeMountPoint(isDirectory: file.kind == S_IFDIR)
    guard
      file.withDescriptorPath({ unsafe mount($0, place, nil, UInt(MS_BIND | (isRecursive ? MS_REC : 0)), nil) }) == 0,
      unsafe mount(nil, place, nil, propagation | UInt(MS_REC), nil) == 0
    else {
      if Self.isNotPermitted { return nil }
      throw TaskDirectory.failure("mount \(source)")
    }
    return place
  }

  /// Whether no other task can replace a part of the path, given that all tasks of the group are held to this rule.
  /// Then none of them mounts another task's directory, and the task's own container does not run yet.
  private func isSafeFromOtherTasks(_ path: AllocationPath) throws(TaskFailure) -> Bool {
    if path.parts == ["alloc"] || path.parts == [GroupHosts.name] { return true }
    let own = try directory.path("").description
    return path.parts.first?.utf8.elementsEqual(own.utf8) == true
  }

  func release(leavingMountPoints: Bool = false) {
    count = 0
    resolved = [:]
    guard leavingMountPoints else { return Self.release(parent) }
    for name in FileTree.names(in: parent) { HostSystem.unmount("\(parent)/\(name)") }
  }

  static func releaseAll(of id: AllocationID, in allocations: String) {
    for name in FileTree.names(in: allocations, startingWith: prefix) where name.hasSuffix("\(id)") {
      release("\(allocations)/\(name)")
    }
  }

  /// No copy of a task outlives the agent that made it.
  static func releaseCopies(in allocations: String) {
    for name in FileTree.names(in: allocations, startingWith: prefix) where name.contains(TaskCopies.infix) {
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
