import Base
import Glibc
import Reactor
import Workload

/// The `FormerCopy`s in a `host_volumes_dir`. Beside each lies a note with its `entry`. All methods block.
public struct FormerCopies: Sendable {
  let directory: String

  public init(in directory: String) { self.directory = directory }

  func path(of copy: FormerCopy) -> String { "\(directory)/\(copy.name)" }

  var all: [FormerCopy] {
    FileTree.names(in: directory).sorted().compactMap(FormerCopy.init(name:)).map { copy in
      FileBytes.read(path(of: copy) + ".note").flatMap { FormerCopy(entry: $0) }.flatMap {
        $0.name == copy.name ? $0 : nil
      } ?? copy
    }
  }

  /// The value of `FormerCopy.attribute`. Each copy is measured once.
  public func survey() -> String {
    all.prefix(FormerCopy.listedMax).map { known in
      guard known.bytes == nil else { return known.entry }
      var copy: FormerCopy = known
      // The rename has set this time.
      let renamedAt: Int? = FileTree.status(path(of: copy))?.st_ctim.tv_sec
      copy.since = copy.since ?? renamedAt.map { WallTime(unixNanoseconds: Interval.seconds(Int64($0)).nanoseconds) }
      copy.bytes = Int64(FileTree.occupiedBytes(BytePath(path(of: copy)), without: []))
      if all.contains(known) { save(copy) }
      return copy.entry
    }.joined(separator: ",")
  }

  /// Records why the copy at this path has just been set aside.
  func note(_ path: String, _ reason: FormerCopy.Reason) {
    guard var copy: FormerCopy = FormerCopy(name: String(path.pathParts.last ?? "")) else { return }
    (copy.reason, copy.since) = (reason, Loop.wallNow())
    save(copy)
  }

  /// Without its note, as on a full disk, a copy only shows no reason, and stays until somebody deletes it.
  private func save(_ copy: FormerCopy) {
    _ = FileBytes.replaceAtomically(path(of: copy) + ".note", with: Array(copy.entry.utf8))
  }

  /// Also removes the note of a copy that has become a volume again.
  func erase(_ copy: FormerCopy) {
    HostSystem.removeTree(path(of: copy))
    if FileTree.status(path(of: copy)) == nil { unsafe unlink(path(of: copy) + ".note") }
  }

  func eraseExpired(at now: WallTime) {
    for copy in all where copy.expiry.map({ $0 <= now }) == true {
      // Under a name that is no copy's, it cannot become a volume again while it is half erased.
      unsafe rename(path(of: copy), path(of: copy) + ".expired")
      erase(copy)
    }
    for name in FileTree.names(in: directory)
    where name.hasSuffix(".expired") && FormerCopy(name: String(name.dropLast(8))) != nil {
      HostSystem.removeTree("\(directory)/\(name)")
    }
  }
}
