import Client
import Descriptors
import Glibc
import Reactor

/// `nomadd task-mounts`: prepares what an `exec` task sees of the host, and then executes runc. Returns only if it has
/// failed, or if runc has called it as the hook that lifts the `SymlinkBarrier`.
public func runTaskMounts(arguments: [String]) -> Int32 {
  do throws(TaskFailure) {
    if arguments.count == 2, arguments[0] == SymlinkBarrier.liftFlag {
      try SymlinkBarrier.lift(from: arguments[1])
      return 0
    }
    guard let (views, command) = HostBindMounts.parse(arguments) else {
      throw TaskFailure(.setup, "this command is for internal use by the agent")
    }
    // The runtime makes the parents of mount points with this mask, and the task's user must be able to traverse them.
    umask(0o022)
    try views.make()
    let words = unsafe command.map { unsafe strdup($0) } + [nil]
    unsafe execv(command[0], words)
    throw TaskDirectory.failure("run \(command[0])")
  } catch {
    _ = Descriptor.writeAll(Array((error.text + "\n").utf8), to: STDERR_FILENO)
    return 1
  }
}

/// The bind mounts, called views, through which an `exec` task sees host directories and files. A view hides the
/// agent's own files, and a read-only view is read-only in its submounts too.
///
/// A view is completed where no task can write, and the runtime gets it as a single mount, which is safe wherever it
/// lands. Views exist only in a mount namespace of the runtime's own, so there is nothing to clean up.
struct HostBindMounts {
  struct View: Hashable {
    let source: String
    let isReadOnly: Bool
    /// Where the runtime will mount something else inside the view.
    var mountPoints: [Entry] = []
    /// The places of all mounts inside the view, also those that exist already, with the view as their root.
    var destinations: [String] = []
  }

  struct Entry: Hashable {
    /// Relative to its view, and without links.
    let path: String
    let isDirectory: Bool
  }

  /// The `nomadd` subcommand that calls `runTaskMounts`.
  static let subcommand = "task-mounts"

  /// An existing directory, on which the views are put.
  let directory: String
  /// Absolute paths without links.
  let hiddenPaths: [String]
  private(set) var views: [View] = []
  /// Where the runtime finds the task's directory and the shared one.
  var taskPaths: [String] = []
  /// Nil if the task may read every file.
  var closedFiles: ClosedFiles?

  init(in directory: String, hiding hiddenPaths: [String]) {
    self.directory = directory
    self.hiddenPaths = hiddenPaths
  }

  /// Returns the view's number, and the path at which the runtime will find it.
  mutating func add(_ source: String, isReadOnly: Bool) -> (number: Int, path: String) {
    views.append(View(source: source, isReadOnly: isReadOnly))
    return (views.count - 1, "\(directory)/\(views.count - 1)")
  }

  /// The runtime cannot make a mount point in a read-only view by itself.
  mutating func addMountPoint(_ entry: Entry, to number: Int) { views[number].mountPoints.append(entry) }

  mutating func addDestination(_ path: String, to number: Int) { views[number].destinations.append("/" + path) }

  /// The arguments of `nomadd task-mounts` that create the views and then run `command`.
  func arguments(running command: [String]) -> [String] {
    var pairs = hiddenPaths.map { ["hide", $0] } + taskPaths.map { ["task", $0] }
    if let closedFiles { pairs.append(["user", closedFiles.argument]) }
    for view in views {
      pairs.append([view.isReadOnly ? "ro" : "rw", view.source])
      pairs += view.mountPoints.map { [$0.isDirectory ? "directory" : "file", $0.path] }
      pairs += view.destinations.map { ["destination", $0] }
    }
    return [directory] + pairs.joined() + ["--"] + command
  }

  /// The reverse of `arguments`.
  static func parse(_ arguments: [String]) -> (views: HostBindMounts, command: [String])? {
    var rest = arguments[...]
    guard let directory = rest.popFirst() else { return nil }
    var hidden: [String] = []
    var taskPaths: [String] = []
    var views: [View] = []
    var closedFiles: ClosedFiles?
    while let kind = rest.popFirst(), kind != "--" {
      guard let path = rest.popFirst() else { return nil }
      switch kind {
      case "hide": hidden.append(path)
      case "task": taskPaths.append(path)
      case "user":
        closedFiles = ClosedFiles(argument: path)
        if closedFiles == nil { return nil }
      case "destination":
        guard let last = views.indices.last else { return nil }
        views[last].destinations.append(path)
      case "directory", "file":
        guard let last = views.indices.last else { return nil }
        views[last].mountPoints.append(Entry(path: path, isDirectory: kind == "directory"))
      default: views.append(View(source: path, isReadOnly: kind != "rw"))
      }
    }
    var result = HostBindMounts(in: directory, hiding: hidden)
    result.views = views
    result.closedFiles = closedFiles
    result.taskPaths = taskPaths
    return rest.isEmpty ? nil : (result, Array(rest))
  }

  /// Moves this process into a new mount namespace, and makes the views there.
  fileprivate func make() throws(TaskFailure) {
    guard HostSystem.enterOwnMounts(), unsafe mount("tmpfs", directory, "tmpfs", 0, "mode=700") == 0,
      let parent = OpenedFile(onHost: directory)?.resolvedPath, unsafe mkdir("\(parent)/scratch", 0o700) == 0
    else { throw TaskDirectory.failure("make a mount namespace for the task") }
    var readOnly: [String] = []
    var shadows = ShadowDirectories(scratch: "\(parent)/scratch")
    for (index, view) in views.enumerated() {
      let place = "\(parent)/\(index)"
      try bind(view.source, to: place)
      for entry in view.mountPoints {
        try shadows.makeMountPoint(entry.path, isDirectory: entry.isDirectory, in: place)
      }
      guard view.isReadOnly else { continue }
      try closedFiles?.cover(in: view, at: place, scratch: parent)
      readOnly.append(place)
    }
    // Make each view read-only recursively in one call. The views left in the list, on older kernels, are remounted by
    // path below, which can race with a task that renames directories in the volume.
    readOnly.removeAll(where: HostSystem.makeMountsReadOnly)
    guard let points = MountPoint.all else { throw TaskDirectory.failure("read the table of mounts") }
    for point in points where point.path.utf8.starts(with: parent.utf8) {
      if readOnly.contains(where: { point.path.path(below: $0) != nil }) { try Self.makeReadOnly(point) }
    }
    try SymlinkBarrier.raise(on: taskPaths, views: parent)
    // When the task ends, the kernel takes unlocked mounts apart. A directory that the task has passed to another would
    // then show what was covered.
    guard HostSystem.lockMounts() else { throw TaskDirectory.failure("lock the task's mounts") }
  }

  private func bind(_ given: String, to place: String) throws(TaskFailure) {
    guard let file = OpenedFile(onHost: given), let source = file.resolvedPath else {
      throw TaskDirectory.failure("mount \(given)")
    }
    // A failure shows in the mount.
    if file.kind == S_IFDIR { unsafe mkdir(place, 0o700) } else { _ = FileBytes.truncateAndWrite(place, with: []) }
    guard file.withDescriptorPath({ unsafe mount($0, place, nil, UInt(MS_BIND | MS_REC), nil) }) == 0 else {
      throw TaskDirectory.failure("mount \(given)")
    }
    // Sorting puts parents first, and a covered parent already hides the paths below it.
    for path in hiddenPaths.sorted() {
      if let rest = path.path(below: source) { try Self.cover("\(place)/\(rest)".canonicalPath, as: path) }
    }
  }

  /// Puts an empty directory or file over `place`, which shows the host's `path`.
  private static func cover(_ place: String, as path: String) throws(TaskFailure) {
    guard let file = OpenedFile(onHost: place) else {
      if errno == ENOENT { return }
      throw TaskDirectory.failure("cover \(path)")
    }
    let result =
      file.kind == S_IFDIR
      ? unsafe mount("tmpfs", place, "tmpfs", 0, "mode=755,size=4k")
      : unsafe mount("/dev/null", place, nil, UInt(MS_BIND), nil)
    guard result == 0 else { throw TaskDirectory.failure("cover \(path)") }
  }

  private static func makeReadOnly(_ point: MountPoint) throws(TaskFailure) {
    // The kernel clears the flags that are not named again.
    var flags = UInt(MS_REMOUNT | MS_BIND | MS_RDONLY)
    for (name, flag) in [("nosuid", MS_NOSUID), ("nodev", MS_NODEV), ("noexec", MS_NOEXEC)]
    where point.options.contains(name) {
      flags |= UInt(flag)
    }
    // These errors mean that the mount lies under another mount, or has just been unmounted.
    guard unsafe mount(nil, point.path, nil, flags, nil) == 0 || [ENOENT, ENOTDIR, EINVAL].contains(errno) else {
      throw TaskDirectory.failure("make \(point.path) read-only")
    }
  }
}
