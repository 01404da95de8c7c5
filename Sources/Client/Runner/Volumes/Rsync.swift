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

  /// Stands in for ssh. It announces rsync's arguments on descriptor 3, and connects rsync to that.
  private static let remoteShell = #"sh -c 'echo "$*" >&3; exec 4<&0; cat <&4 >&3 & exec cat <&3' sh"#

  private static func options(_ pass: VolumeOrder.Pass) -> [String] {
    // Without the window, rsync compares whole seconds.
    let common = ["-lptgoDHAXS", "--numeric-ids", "--modify-window=-1", "--force", "--timeout=1800"]
    switch pass {
    // The files of an interrupted move are compared by content, because their times prove nothing.
    case .live: return common + ["-rI", "--delete", "--partial"]
    case .changed: return common + ["-RdI", "--inplace"]
    case .rest: return common + ["-r", "--delete"]
    }
  }

  /// Returns the time to pass to `copy`. A write through `mmap` changes a file's times only if its page was clean, so
  /// all pages are written first.
  func markTime(in source: String) throws -> WallTime {
    let now = Loop.wallNow()
    try flush(source)
    return now
  }

  func flush(_ path: String) throws {
    let run = try ToolRun(["sync", "-f", path], check: check)
    guard run.code == 0 else { throw VolumeFailure("cannot write to the disk (\(run.reason)); check it") }
  }

  /// Without a `destination`, the receiver is at the other end of the standard input. Files may change or vanish
  /// meanwhile only if `isLive`.
  func copy(_ pass: VolumeOrder.Pass, from source: String, to destination: String?, since: WallTime, isLive: Bool)
    throws
  {
    var command = ["rsync"] + Self.options(pass)
    if pass == .changed {
      let list = try listChanges(in: source, since: since)
      if let destination, try copyInKernel(list, from: source, to: destination) { return }
      command += ["--from0", "--files-from", list]
    }
    if destination == nil {
      command += ["-z", "--blocking-io", "--rsh", Self.remoteShell]
      command = ["sh", "-c", #"exec "$@" 3<&0 </dev/null"#, "sh"] + command
    }
    command += [source + "/", (destination ?? "peer:data") + "/"]
    try Self.judge(ToolRun(command, input: destination == nil ? STDIN_FILENO : -1, check: check), isLive: isLive)
  }

  /// `announcement` is the sender's first line. Only its list of protocol features is used, so the other node chooses
  /// neither options nor paths.
  func receive(_ pass: VolumeOrder.Pass, announcement: String, into destination: String) throws {
    let flags = announcement.split(separator: " ").first { $0.hasPrefix("-") && $0.contains("e.") }
    guard let features = flags?.split(separator: ".").last, features.allSatisfy({ $0.isASCII && $0.isLetter }) else {
      throw VolumeFailure("the other node's rsync is not understood; install version 3.2 or later")
    }
    let command = ["rsync", "--server"] + Self.options(pass) + ["-ze.\(features)", ".", destination + "/"]
    try Self.judge(ToolRun(command, input: STDIN_FILENO, output: STDIN_FILENO, check: check), isLive: pass == .live)
  }

  /// Takes less than half the time of rsync, which pipes each byte between two processes. Returns false if rsync is
  /// needed after all, as when a file has replaced a directory.
  private func copyInKernel(_ list: String, from source: String, to destination: String) throws -> Bool {
    let copy = ["cp", "-a", "--parents", "--remove-destination", "--reflink=auto", "-t", destination]
    return try ToolRun(["env", "-C", source, "xargs", "-0", "-r", "-a", list] + copy, check: check).code == 0
  }

  /// 23 and 24 mean that some files were not copied. A later pass gets them, or fails.
  private static func judge(_ run: ToolRun, isLive: Bool) throws {
    if run.code == 0 || (isLive && [23, 24].contains(run.code)) { return }
    throw VolumeFailure("rsync has failed (\(run.reason.prefix(300))); check the disk, and try again")
  }

  /// Returns the path of the list. The margin allows for file systems with coarse times.
  private func listChanges(in source: String, since: WallTime) throws -> String {
    let list = scratch + "/changed"
    let run = try ToolRun(
      ["find", source, "-ignore_readdir_race", "-type", "f", "-newerct", "@\(since.unixSeconds - 2)"]
        + ["-fprintf", list, #"./%P\0"#], check: check)
    guard run.code == 0 else { throw VolumeFailure("cannot list the changed files (\(run.reason.prefix(300)))") }
    return list
  }
}
