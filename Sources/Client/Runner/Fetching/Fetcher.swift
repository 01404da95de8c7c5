import Base
import Client
import Descriptors
import Glibc
import Reactor
import Workload

/// `nomadd task-fetcher`: fetches one artifact, disk or image archive, and reports failures on standard error.
public func runFetcher() -> Int32 {
  do throws(TaskFailure) {
    guard let text = unsafe getenv(FetchRequest.variable), let request = FetchRequest(unsafe String(cString: text))
    else {
      throw TaskFailure(.setup, "this command is for internal use by the agent")
    }
    unsafe unsetenv(FetchRequest.variable)
    umask(0o022)
    unsafe setenv("LC_ALL", "C.UTF-8", 1)
    guard request.isImageArchive else {
      try Fetcher(request).fetch()
      return 0
    }
    let archive: ImageArchive
    do throws(TaskFailure) { archive = try ImageArchive(request) } catch {
      return report(error, exitCode: ImageArchive.unreadableExitCode)
    }
    try archive.repack()
    return 0
  } catch {
    return report(error, exitCode: 1)
  }
}

private func report(_ failure: TaskFailure, exitCode: Int32) -> Int32 {
  _ = Descriptor.writeAll(Array((failure.text + "\n").utf8), to: STDERR_FILENO)
  return exitCode
}

/// Runs `curl`, `git` and `bsdtar` in a directory that no task can reach, inspects the result, and moves it into place.
/// It is a separate process, so it may block, and the agent never loads their libraries.
struct Fetcher {
  let request: FetchRequest
  let source: ArtifactSource
  private let directory: TaskDirectory

  /// Separates the allocation from the task in the name of the working directory.
  static let stagingInfix = ".fetch."
  /// Names in the working directory.
  static let download = "download"
  static let tree = "tree"
  private static let diskRetrySeconds: [UInt32] = [1, 2, 4, 8, 15]
  /// The exit codes of `curl` for a connection that was refused, cut short, closed without a response, or reset.
  private static let connectionFailures: [Int32] = [7, 18, 52, 55, 56]
  private static let gzipMagic: [UInt8] = [0x1F, 0x8B]
  /// The first bytes of bzip2, xz, zstd, and the output of `pzstd`.
  private static let otherMagics: [[UInt8]] = [[0x42, 0x5A], [0xFD, 0x37], [0x28, 0xB5], [0x50, 0x2A]]
  /// gzip's exit code for intact data that is followed by other bytes, such as a signature.
  private static let gzipWarning: Int32 = 2
  /// curl's exit code for a certificate that it cannot verify.
  static let certificateFailure: Int32 = 60
  /// curl's exit code for a connection that could not be made.
  static let connectFailure: Int32 = 7

  init(_ request: FetchRequest) throws(TaskFailure) {
    self.request = request
    source = try ArtifactSource(request.artifact)
    directory = TaskDirectory(request.allocations, request.task)
  }

  func fetch() throws(TaskFailure) {
    try directory.build([])
    // Outside the allocation's directory: anywhere inside, another task's template could plant a git hook.
    let stage = directory.allocation + Self.stagingInfix + request.task.task
    defer { HostSystem.removeTree(stage) }
    try Self.enter(stage)
    if request.diskTasks.isEmpty { try fetchArtifact(in: stage) } else { try fetchDisk() }
    try synchronise()
  }

  /// Makes `stage` the private working directory, with nothing in it but an empty `tree`.
  static func enter(_ stage: String) throws(TaskFailure) {
    HostSystem.removeTree(stage)
    guard unsafe mkdir(stage, 0o700) == 0, unsafe chdir(stage) == 0, unsafe mkdir(tree, 0o755) == 0 else {
      throw TaskDirectory.failure("create \(stage)")
    }
  }

  /// Waits until the fetched files are on disk. The agent never repeats a fetch that has succeeded, so a power cut
  /// would leave them empty for good. A disk can have a million files, which is too many for an fsync each.
  private func synchronise() throws(TaskFailure) {
    // An archive that has been unpacked is not worth writing to disk.
    unsafe unlink(Self.download)
    do { try DiskSync.fileSystem(of: ".") } catch { throw TaskDirectory.failure("write the files to the disk") }
  }

  private func fetchArtifact(in stage: String) throws(TaskFailure) {
    let group = getgid()
    try changeGroup(to: request.group ?? group)
    if request.isForTenant {
      // `curl` and `git` would send the logins of `.netrc` and of credential helpers.
      for (name, value) in ["HOME": stage, "GIT_CONFIG_NOSYSTEM": "1"] { unsafe setenv(name, value, 1) }
    }
    if source.isGit { try clone(in: stage) }
    let result = try source.isGit ? selectSubpath() : fetchFile()
    try changeGroup(to: group)
    if request.group != nil { try FileTree.inspect(result, owner: (user: .max, group: group)) }
    let owner = try owner()
    try FileTree.inspect(result, owner: owner)
    try checkLinks(in: result)
    try directory.withParent(of: request.artifact.destination, owner: owner) { parent, name throws(TaskFailure) in
      try FileTree.move(BytePath(result), to: BytePath(name), in: parent)
    }
  }

  /// The firewall knows the connections of `curl` and `git` by their group. `EINVAL` means a user namespace without
  /// that group, in which they cannot be told apart. That must not open the hosts to a tenant.
  private func changeGroup(to group: gid_t) throws(TaskFailure) {
    guard request.group != nil, setgid(group) != 0, errno != EINVAL || request.isForTenant else { return }
    throw TaskDirectory.failure("change to the group \(group)")
  }

  /// Rejects symlinks in an artifact that goes into another task's directory. The container engine mounts files from
  /// there, and would follow a link that appears just before that task starts.
  private func checkLinks(in result: String) throws(TaskFailure) {
    guard let parts = try? directory.path(request.artifact.destination).parts,
      let top = parts.first, top != "alloc", !top.utf8.elementsEqual(request.task.task.utf8)
    else { return }
    try FileTree.walk(BytePath(result)) { path, status, _ throws(TaskFailure) in
      guard status.map({ $0.st_mode & S_IFMT }) == S_IFLNK else { return }
      let name = path.text.pathParts.last.map { String($0) } ?? ""
      throw TaskFailure(.setup, "the link \(name.quoted) cannot be put into the directory of another task")
    }
  }

  /// Returns the path to move to the destination.
  private func fetchFile() throws(TaskFailure) -> String {
    let limits = request.limits
    let isFile = request.artifact.mode == "file"
    let isDecoded = try getVerifiedFile()
    guard let file = OpenedFile(Self.download, in: AT_FDCWD)?.readable() else {
      throw TaskDirectory.failure("read the download")
    }
    let magic = file.read(at: 0, 2)
    switch source.packing {
    case .none:
      if isFile { return Self.download }
      guard request.artifact.mode != "dir", source.subdirectory.isEmpty else {
        throw TaskFailure(.setup, "expected a directory, but the source is not an archive")
      }
      let name = source.options["filename"] ?? source.name
      guard !name.utf8.contains(0x2F), unsafe rename(Self.download, "\(Self.tree)/\(name)") == 0 else {
        throw TaskFailure(.setup, "\(name.quoted) cannot be the name of a file")
      }
      return Self.tree
    case .compressed:
      guard isFile else {
        throw TaskFailure(.setup, "compressed files can only unarchive to a single file; set mode = \"file\"")
      }
      if magic == Self.gzipMagic {
        try gunzip(to: "file")
        return "file"
      }
      // `bsdcat` would pass on whatever it does not recognize, such as a login page.
      guard isDecoded || Self.otherMagics.contains(magic) else {
        throw TaskFailure(.setup, "the download is not compressed; to keep it as it is, set the option archive = false")
      }
      try FetchTool(["bsdcat", Self.download], output: "file").run(watching: "file", bytesMax: limits.unpackedBytesMax)
      return "file"
    case .archive:
      // `bsdtar` takes an empty file for an archive without entries.
      guard !magic.isEmpty else { throw TaskFailure(.setup, "expected an archive, but the download is empty") }
      // File modes are preserved, except that `FileTree.inspect` clears the setuid and setgid bits.
      try Self.unpack(Self.download, ["-p", "--no-same-owner"])
        .run(watching: Self.tree, bytesMax: limits.unpackedBytesMax, filesMax: limits.unpackedFilesMax)
      if magic == Self.gzipMagic { try gunzip(to: "/dev/null") }
      // An entry `./` has the mode of the directory that was packed, which is often a private temporary one.
      guard let mode = FileTree.status(Self.tree)?.st_mode, unsafe chmod(Self.tree, mode & 0o1777 | 0o755) == 0 else {
        throw TaskDirectory.failure("change the mode of the destination")
      }
      return try selectSubpath()
    }
  }

  /// Decompresses the download with `gzip`, which verifies the CRC of the data.
  private func gunzip(to output: String) throws(TaskFailure) {
    let tool = FetchTool(["gzip", "-dc", Self.download], output: output)
    do throws(TaskFailure) { try tool.run(watching: output, bytesMax: request.limits.unpackedBytesMax) } catch {
      guard error.exitCode == Self.gzipWarning else { throw error }
    }
  }

  /// By default `bsdtar` rejects `..` and paths through links, and treats absolute paths as relative.
  static func unpack(_ archive: String, _ options: [String]) -> FetchTool {
    FetchTool(["bsdtar", "-xf", archive, "-C", tree] + options + ["--no-xattrs", "--no-acls", "--no-fflags"])
  }

  /// The part of the tree that the source names; each component may be a pattern.
  private func selectSubpath() throws(TaskFailure) -> String {
    var path = Self.tree
    let soleMatch = { (pattern: String) -> String? in
      let names =
        FileTree.isDirectory(path) ? FileTree.names(in: path).filter { unsafe fnmatch(pattern, $0, 0) == 0 } : []
      return names.count == 1 ? "\(path)/\(names[0])" : nil
    }
    for part in source.subdirectory.pathParts {
      guard let next = soleMatch(part) else {
        throw TaskFailure(.setup, "\(source.subdirectory.quoted) does not name exactly one path of the source")
      }
      path = next
    }
    while request.artifact.mode == "file", FileTree.isDirectory(path) {
      guard let next = soleMatch("*") else {
        throw TaskFailure(.setup, "mode is \"file\", but the source is not a single file")
      }
      path = next
    }
    return path
  }

  private func owner() throws(TaskFailure) -> (user: uid_t, group: gid_t)? {
    let parts = request.artifact.owner.split(separator: ":").map(String.init)
    guard let name = parts.first else { return nil }
    let group = parts.count > 1 ? gid_t(parts[1]) : nil
    // To `chown`, a group of `.max` (-1) means that the group stays unchanged.
    if let number = uid_t(name) { return (number, group ?? .max) }
    guard let entry = unsafe getpwnam(name) else { throw TaskFailure(.setup, "chown: unknown user \(name.quoted)") }
    return unsafe (entry.pointee.pw_uid, group ?? entry.pointee.pw_gid)
  }

  /// The other node has the only copy, so a broken connection or a restart of its agent must not end the migration.
  private func getDiskWithRetries() throws(TaskFailure) {
    for seconds in Self.diskRetrySeconds {
      do throws(TaskFailure) { return try getDisk(to: Self.download) } catch {
        guard let code = error.exitCode, Self.connectionFailures.contains(code) else { throw error }
      }
      unsafe unlink(Self.download)
      sleep(seconds)
    }
    try getDisk(to: Self.download)
  }

  /// Downloads and unpacks an ephemeral disk. Owners, modes and links are preserved, but devices and setuid and setgid
  /// bits are removed, so that another node cannot grant privileges here.
  private func fetchDisk() throws(TaskFailure) {
    try getDiskWithRetries()
    try Self.unpack(Self.download, ["-p", "--numeric-owner"])
      .run(watching: Self.tree, bytesMax: request.limits.unpackedBytesMax, filesMax: request.limits.unpackedFilesMax)
    let names = FileTree.names(in: Self.tree)
    // Even an unused disk has its directories.
    guard !names.isEmpty else { throw TaskFailure(.setup, "the previous allocation does not have the disk") }
    // A Nomad client reports a failure in the middle of an archive by adding a file with such a name.
    if names.contains(where: { $0.hasPrefix("NOMAD-") && $0.hasSuffix("-ERROR.log") }) {
      throw TaskFailure(.setup, "the other node could not read all of it")
    }
    try FetchTool([
      "find", Self.tree, "-type", "b,c", "-delete", "-o", "-type", "f", "-perm", "/6000", "-exec", "chmod", "ug-s",
      "{}", "+",
    ]).run()
    for task in request.diskTasks {
      try TaskDirectory(request.allocations, TaskID(allocation: request.task.allocation, task: task)).build([])
    }
    for (owner, name) in DiskSnapshot.directories(request.diskTasks) {
      let fetched = "\(Self.tree)/\(owner)/\(name)"
      guard FileTree.isDirectory("\(Self.tree)/\(owner)"), FileTree.isDirectory(fetched) else { continue }
      try directory.withParent(of: "../\(owner)/\(name)") { parent, name throws(TaskFailure) in
        HostSystem.removeTree("/proc/self/fd/\(parent)/\(name)")
        guard unsafe renameat(AT_FDCWD, fetched, parent, name) == 0 else {
          throw TaskDirectory.failure("write \(directory.allocation)/\(owner)/\(name)")
        }
      }
    }
  }
}
