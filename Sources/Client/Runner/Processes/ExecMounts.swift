import Base
import Client
import Glibc
import HTTP

/// The mounts of an `exec` task, in the order in which the runtime makes them, and the tree that results.
struct ExecMounts {
  /// The `mounts` of the runtime's specification.
  private(set) var list: [JSONValue] = []
  private(set) var views: HostBindMounts
  private(set) var tree: TaskTree
  /// The places among the `RuntimePaths` at which the task gets the host's paths of the same names.
  private(set) var offeredRuntimePaths: [String] = []
  /// The host's path of the `GroupFile`, if the task must have it.
  var groupFile: String?
  let root: String

  /// Begins with the mounts that every task has. The runtime finds the task's directory at `root`, and the shared one
  /// at `shared`.
  init(_ directory: TaskDirectory, root: String, shared: String, views: HostBindMounts) throws(TaskFailure) {
    self.root = root
    self.views = views
    self.views.taskPaths = [root, shared]
    try RuntimePaths.makeMountPoints(["alloc", "dev", "proc", "sys"], in: directory)
    tree = try TaskTree(directory, hiding: views.hiddenPaths)
    let safe = ["nosuid", "noexec", "nodev"]
    append("/proc", "proc", "proc", safe)
    append("/dev", "tmpfs", "tmpfs", ["nosuid", "strictatime", "mode=755", "size=65536k"])
    append("/dev/pts", "devpts", "devpts", ["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"])
    append("/dev/shm", "tmpfs", "shm", safe + ["mode=1777", "size=65536k"])
    append("/dev/mqueue", "mqueue", "mqueue", safe)
    append("/sys", "sysfs", "sysfs", safe + ["ro"])
    append("/alloc", "bind", shared, ["rbind"])
    for path in ["/proc", "/dev", "/sys"] { tree.mount(nil, at: path) }
  }

  /// Mounts a host directory or file through a view, which is a bind mount that `HostBindMounts` prepares outside the
  /// task's reach. Outer destinations must come first.
  mutating func addView(of source: String, at destination: String, isReadOnly: Bool, options: [String] = [])
    throws(TaskFailure)
  {
    guard let file = OpenedFile(onHost: source) else { throw TaskDirectory.failure("mount \(source)") }
    let path = try prepare(destination, for: source, isDirectory: file.kind == S_IFDIR)
    let view = views.add(source, isReadOnly: isReadOnly)
    tree.mount(file, at: path, view: isReadOnly ? view.number : nil)
    // The view is read-only by itself. With `ro` or `rw` the runtime would mount it again, without the
    // `SymlinkBarrier`.
    append(path, "bind", view.path, ["rbind"] + options)
  }

  /// Mounts a file that the agent provides for the task, read-only.
  mutating func addFile(_ source: String, at destination: String) throws(TaskFailure) {
    var fileSystem = statvfs()
    guard unsafe statvfs(source, &fileSystem) == 0 else { throw TaskDirectory.failure("mount \(source)") }
    let options = Self.fileOptions(keeping: UInt(fileSystem.f_flag))
    append(try prepare(destination, for: source, isDirectory: false), "bind", source, options)
  }

  /// For `ro` the runtime mounts a file again, with only the named flags. The kernel refuses that if it would clear a
  /// flag of a locked mount. `statvfs` reports these `flags` with the values that `mount` takes.
  static func fileOptions(keeping flags: UInt) -> [String] {
    var options = ["bind", "ro"]
    for (name, flag) in [("nosuid", MS_NOSUID), ("nodev", MS_NODEV), ("noexec", MS_NOEXEC)]
    where flags & UInt(flag) != 0 {
      options.append(name)
    }
    return options
  }

  /// Returns the destination without links, and ensures that the runtime can mount something there.
  private mutating func prepare(_ destination: String, for source: String, isDirectory: Bool) throws(TaskFailure)
    -> String
  {
    let refusal = { (reason: String) in
      TaskFailure(.setup, "cannot mount anything at \(destination.quoted): \(reason); choose another destination")
    }
    guard !destination.utf8.contains(0) else { throw refusal("the path has a NUL") }
    guard let place = tree.resolve(destination) else {
      throw refusal("the path leads through a file, or through too many links")
    }
    guard place.path != "/", place.path.path(below: "/proc") == nil else {
      throw refusal("that would hide the task's own \(place.path == "/" ? "directory" : "/proc")")
    }
    if RuntimePaths.areCovered(by: place.path) {
      guard source.canonicalPath == place.path else { throw refusal("the runtime relies on \(place.path)") }
      offeredRuntimePaths.append(place.path)
    }
    if let file = place.file, (file.kind == S_IFDIR) != isDirectory {
      throw refusal(isDirectory ? "a directory cannot replace a file" : "a file cannot replace a directory")
    }
    if let view = place.view, place.file == nil || !isDirectory {
      views.addMountPoint(HostBindMounts.Entry(path: view.path, isDirectory: isDirectory), to: view.number)
    }
    if let view = place.view { views.addDestination(view.path, to: view.number) }
    return place.path
  }

  private mutating func append(_ target: String, _ type: String, _ source: String, _ options: [String]) {
    list.append([
      "destination": .string(target), "options": .array(options.map { .string($0) }), "source": .string(source),
      "type": .string(type),
    ])
  }
}
