import Base
import Client
import Descriptors
import Glibc

/// A container's part of the `/etc/hosts` that all containers in a group's network share.
struct GroupHosts {
  /// The line with the group's address and host name.
  var own: String
  /// The lines for the task's `hostname` and `extra_hosts`.
  var extra: [String] = []

  /// The file is directly in the allocation's directory, where no task can replace it.
  static let name = ".hosts"

  fileprivate static let standard = [
    "127.0.0.1 localhost", "::1 localhost", "::1 ip6-localhost ip6-loopback", "fe00::0 ip6-localnet",
    "ff00::0 ip6-mcastprefix", "ff02::1 ip6-allnodes", "ff02::2 ip6-allrouters", "ff02::3 ip6-allhosts", "",
  ]
}

/// Single files that containers mount. A bind mount stays with its original inode, so these files are never replaced.
extension TaskDirectory {
  /// The path of a file that lists the allocation's individually bind-mounted files, with a NUL after each path.
  private var mountedFiles: String { allocation + "/.mounted-files" }

  /// Records which of `sources` are regular files, so that `write` updates them in place from now on. Relative paths
  /// start in the task's directory.
  func recordMounts(of sources: [String]) {
    let known = mountedPaths
    var paths = known
    for source in sources.prefix(PinnedMounts.sourcesMax) {
      let full = (source.isAbsolutePath ? source : "\(task)/\(source)").canonicalPath
      guard let path = AllocationPath(host: full, allocation: allocation),
        let file = try? tree.resolve(path, links: .confined), file.kind == S_IFREG,
        !paths.contains(ArraySlice(file.path.description.utf8))
      else { continue }
      paths.append(ArraySlice(file.path.description.utf8))
    }
    // The list only grows, so overwriting it in place never loses an entry. A file that it lacks is replaced like
    // any other, so its container keeps the old content.
    if paths != known { _ = FileBytes.overwriteInPlace(mountedFiles, with: paths.flatMap { Array($0) + [0] }) }
  }

  func isMounted(_ path: AllocationPath) -> Bool { mountedPaths.contains(ArraySlice(path.description.utf8)) }

  /// These are read for each file that is written, so they are not decoded.
  private var mountedPaths: [ArraySlice<UInt8>] {
    guard FileTree.status(mountedFiles) != nil else { return [] }
    return (FileBytes.readAll(mountedFiles, maximum: 4 << 20) ?? []).split(separator: 0)
  }

  /// Adds the lines that the group's `/etc/hosts` lacks. Lines that containers have written are kept, unless the
  /// group's address has changed.
  func share(_ hosts: GroupHosts) throws(TaskFailure) {
    let path = "\(allocation)/\(GroupHosts.name)"
    // Containers can write this file, so its lines are looked up in a set, and as bytes.
    let present = Array((FileBytes.read(path, maximum: 1 << 20) ?? "").utf8)
    let lines = Set<ArraySlice<UInt8>>(present.split(separator: UInt8(ascii: "\n")))
    let isMissing = { (line: String) in !lines.contains(ArraySlice(line.utf8)) }
    let isCurrent = !isMissing(hosts.own)
    var added = isCurrent ? hosts.extra.filter(isMissing) : GroupHosts.standard + [hosts.own] + hosts.extra
    if isCurrent, !added.isEmpty, present.last != UInt8(ascii: "\n") { added.insert("", at: 0) }
    let flags = O_WRONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC | (isCurrent ? O_APPEND : O_TRUNC)
    let descriptor = unsafe Glibc.open(path, flags, 0o644)
    guard descriptor >= 0 else { throw Self.failure("write \(path)") }
    defer { close(descriptor) }
    guard fchmod(descriptor, 0o644) == 0, Descriptor.writeAll(added.flatMap { Array($0.utf8) + [0x0A] }, to: descriptor)
    else { throw Self.failure("write \(path)") }
  }
}
