import Client
import Glibc
import HTTP
import Reactor

/// The engine resolves a mount's source long after the agent has checked it. By then another task may have put a link
/// there. So the agent opens the source, checks the open file, and mounts that where no task can reach it.
struct PinnedMounts {
  private let allocations: String
  private let id: TaskID
  private let directory: TaskDirectory

  init(_ allocations: String, _ id: TaskID) {
    self.allocations = allocations
    self.id = id
    directory = TaskDirectory(allocations, id)
  }

  /// Keeps local users out, because a mount shows the permissions of its source.
  private var parent: String { "\(allocations)/.mounts.\(ContainerRequest.name(id))" }
  private func place(_ number: Int) -> String { "\(parent)/\(number)" }

  /// Takes and returns the body of `POST /containers/create`.
  func pinSources(in body: JSONValue) throws(TaskFailure) -> JSONValue {
    release()
    guard var result = body.object, var host = body["HostConfig"]?.object else { return body }
    var count = 0
    var binds: [JSONValue] = []
    for bind in (host["Binds"]?.array ?? []).compactMap(\.string) {
      let source = bind.unicodeScalars.prefix { $0 != ":" }
      let rest = String(bind.unicodeScalars[source.endIndex...])
      binds.append(.string(try pin(String(source), createsMissing: true, &count) + rest))
    }
    var mounts = (host["Mounts"]?.array ?? []).compactMap(\.object)
    for index in mounts.indices {
      guard let source = mounts[index]["Source"]?.string else { continue }
      mounts[index]["Source"] = .string(try pin(source, createsMissing: false, &count))
    }
    host["Binds"] = .array(binds)
    host["Mounts"] = .array(mounts.map { .object($0) })
    result["HostConfig"] = .object(host)
    return .object(result)
  }

  func release() {
    for number in 0... {
      HostSystem.unmount(place(number))
      guard unsafe remove(place(number)) == 0 else { break }
    }
    unsafe rmdir(parent)
  }

  private func pin(_ source: String, createsMissing: Bool, _ count: inout Int) throws(TaskFailure) -> String {
    guard source.utf8.starts(with: (directory.allocation + "/").utf8) else { return source }
    let path = String(decoding: source.utf8.dropFirst(directory.allocation.utf8.count), as: UTF8.self)
    if createsMissing, FileTree.status(source) == nil { try directory.withParent(of: "..\(path)/file") { _, _ in } }
    let file = try open(path)
    let place = place(count)
    let isDirectory = file.status.map { $0.st_mode & S_IFMT } == S_IFDIR
    unsafe mkdir(parent, 0o700)
    if isDirectory { unsafe mkdir(place, 0o700) } else { FileBytes.replace(place, with: []) }
    count += 1
    // Private, or releasing it would also unmount a `secrets/` below the source.
    guard unsafe mount(file.link, place, nil, UInt(MS_BIND | MS_REC), nil) == 0,
      unsafe mount(nil, place, nil, UInt(MS_PRIVATE | MS_REC), nil) == 0
    else {
      // If the agent may not mount, as in many containers, the check has to suffice.
      if [EPERM, EACCES, ENOSYS].contains(errno) { return source }
      throw TaskDirectory.failure("mount \(source)")
    }
    return place
  }

  private func open(_ path: String) throws(TaskFailure) -> FoundFile {
    do throws(FileFailure) { return try AllocationTree(allocations, id.allocation).find(path, for: "open") } catch {
      throw TaskFailure(.driver, "cannot mount \(directory.allocation)\(path): \(error.text)")
    }
  }
}
