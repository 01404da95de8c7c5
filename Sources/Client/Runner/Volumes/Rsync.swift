import Base
import Client
import Descriptors
import Glibc
import Reactor
import Workload

/// Copies a directory in the passes of `VolumeOrder.Pass`, on this host or to another. Blocks.
struct Rsync {
  /// A directory that only the agent can reach.
  let scratch: String
  /// rsync is ended as soon as this throws.
  let check: () throws -> Void

  /// Returns the time from which a later pass must look for changes. A write through `mmap` changes a file's times only
  /// if its page was clean, so all pages are written first.
  func markTime(in source: String) throws -> WallTime {
    let now = Loop.wallNow()
    try DiskSync.fileSystem(of: source)
    return now
  }

  /// The size of a directory, and the result of `markTime`.
  func measure(_ source: String) throws -> VolumeSnapshot {
    var found = VolumeSnapshot()
    found.bytes = Int64(FileTree.occupiedBytes(BytePath(source), without: []))
    found.time = try markTime(in: source)
    return found
  }

  // MARK: On this host

  func copy(_ pass: VolumeOrder.Pass, from source: String, to destination: String, since: WallTime) throws {
    let selection = try selectFiles(for: pass, in: source, since: since)
    if pass == .changed, try copyChangesInKernel(from: source, to: destination) { return }
    try run(pass, ["rsync"] + Self.options(pass) + selection + [source + "/", destination + "/"])
  }

  /// Tries to clone one file into `scratch`.
  func canClone(from source: String) throws -> Bool {
    let probe = scratch + "/probe"
    defer { unsafe unlink(probe) }
    let cloneOne = ["(", "-exec"] + Self.cloning + ["{}", probe, ";", ",", "-quit", ")"]
    _ = try ProgramCall(tool: ["find", source, "-type", "f", "-size", "+8"] + cloneOne, check: check)
    return FileTree.status(probe)?.st_size ?? 0 > 0
  }

  /// Stands in for the live pass. Files may change or vanish meanwhile; a later pass gets them, or fails.
  func clone(from source: String, to destination: String) throws {
    _ = try ProgramCall(tool: Self.cloning + [source, destination], check: check)
  }

  private static let cloning = ["cp", "--archive", "--reflink=always", "--no-target-directory"]

  /// Gives the changed files a new ctime, so that restic reads them again. A second write through `mmap` does not.
  func touchChanges(in source: String, since: WallTime) throws {
    _ = try selectFiles(for: .changed, in: source, since: since)
    let touch = try ProgramCall(tool: forEachChange(in: source) + ["touch", "-a", "--no-dereference"], check: check)
    guard touch.isSuccess else { throw VolumeFailure("cannot mark the changed files (\(touch.reason.prefix(300)))") }
  }

  private func forEachChange(in source: String) -> [String] {
    ["env", "--chdir", source, "xargs", "--null", "--no-run-if-empty", "--arg-file", changeList]
  }

  /// Takes less than half the time of rsync, which pipes each byte between two processes. Returns false if rsync is
  /// needed after all, as when a file has replaced a directory.
  private func copyChangesInKernel(from source: String, to destination: String) throws -> Bool {
    let copy = ["cp", "--archive", "--parents", "--remove-destination", "--reflink=auto", "--target-directory"]
    return try ProgramCall(tool: forEachChange(in: source) + copy + [destination], check: check).isSuccess
  }

  // MARK: Between hosts

  /// Sends to a `receive` at the other end of the standard input, which is a socket.
  ///
  /// rsync cannot be given a connection. It starts a remote shell with the receiver's command line, and talks through
  /// that. So it inherits the socket as descriptor 3, and a script stands in for ssh.
  func send(_ pass: VolumeOrder.Pass, from source: String, since: WallTime) throws {
    let withSocketAs3 = ["sh", "-c", #"exec "$@" 3<&0 </dev/null"#, "sh"]
    let announceCommandLine = #"echo "$*" >&3"#
    // A command in the background loses its standard input, so it reads from a copy.
    let relayToSocket = "exec 4<&0; cat <&4 >&3 &"
    let relayFromSocket = "exec cat <&3"
    let remoteShell = "sh -c '\(announceCommandLine); \(relayToSocket) \(relayFromSocket)' sh"

    var command = try ["rsync"] + Self.options(pass) + selectFiles(for: pass, in: source, since: since)
    command += ["--compress", "--blocking-io", "--rsh", remoteShell, source + "/", "peer:data/"]
    try run(pass, withSocketAs3 + command, input: STDIN_FILENO)
  }

  /// `announcement` is the sender's first line. Only its list of protocol features is used, so the other node chooses
  /// neither options nor paths.
  func receive(_ pass: VolumeOrder.Pass, announcement: String, into destination: String) throws {
    // The features are the letters after "e." in a word such as `-logDtprze.iLsfxCIvu`.
    let flags = announcement.split(separator: " ").first { $0.hasPrefix("-") && $0.contains("e.") }
    guard let features = flags?.split(separator: ".").last, features.allSatisfy({ $0.isASCII && $0.isLetter }) else {
      throw VolumeFailure("the other host's rsync is not understood; install version 3.2 or later")
    }
    let command =
      ["rsync", "--server"] + Self.options(pass) + ["--compress", "-e.\(features)", ".", destination + "/"]
    try run(pass, command, input: STDIN_FILENO, output: STDIN_FILENO)
  }

  // MARK: Passes

  private static func options(_ pass: VolumeOrder.Pass) -> [String] {
    let preserved = [
      "--links", "--perms", "--times", "--group", "--owner", "--devices", "--specials", "--hard-links", "--acls",
      "--xattrs", "--sparse", "--numeric-ids",
    ]
    // Without the window, rsync compares whole seconds.
    let common = preserved + ["--modify-window=-1", "--force", "--timeout=1800"]
    switch pass {
    // The files of an interrupted move are compared by content, because their times prove nothing.
    case .live: return common + ["--recursive", "--ignore-times", "--delete", "--partial"]
    case .changed: return common + ["--relative", "--dirs", "--ignore-times", "--inplace"]
    case .rest: return common + ["--recursive", "--delete"]
    }
  }

  /// A file of relative paths, each ended by a NUL.
  private var changeList: String { scratch + "/changed" }

  /// Writes `changeList` if the pass copies only changes, and returns the options that make rsync read it.
  private func selectFiles(for pass: VolumeOrder.Pass, in source: String, since: WallTime) throws -> [String] {
    guard pass == .changed else { return [] }
    // The margin allows for file systems with coarse times.
    let isChanged = ["-type", "f", "-newerct", "@\(since.unixSeconds - 2)"]
    let find = try ProgramCall(
      tool: ["find", source, "-ignore_readdir_race"] + isChanged + ["-fprintf", changeList, #"./%P\0"#], check: check)
    guard find.isSuccess else { throw VolumeFailure("cannot list the changed files (\(find.reason.prefix(300)))") }
    return ["--from0", "--files-from", changeList]
  }

  private func run(_ pass: VolumeOrder.Pass, _ command: [String], input: Int32 = -1, output: Int32? = nil) throws {
    let rsync = try ProgramCall(tool: command, input: input, output: output, check: check)
    // Files may change or vanish during the live pass. A later pass gets them, or fails.
    let hasSkippedFiles = rsync.exitCode == 23 || rsync.exitCode == 24
    if rsync.isSuccess || (pass == .live && hasSkippedFiles) { return }
    throw VolumeFailure("rsync has failed (\(rsync.reason.prefix(300))); check the disk, and try again")
  }
}
