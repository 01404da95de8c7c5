import Client
import Glibc
import Workload

/// Opens the files of an allocation. Its tasks can put a link anywhere at any moment, so every part of a path is opened
/// from the part before it, and the kernel never follows a link.
struct AllocationTree: Sendable {
  enum Links {
    case refused
    /// Links that stay inside the allocation are resolved by this type, not by the kernel.
    case followed
    /// Like `followed`, but a link leads only to what the task that made it could reach anyway: `alloc/`, and the rest
    /// of the task directory that holds the link, except into `secrets/` and `private/`.
    case confined
  }

  enum Failure: Error, Hashable {
    case escapes
    case forbiddenLink
    case system(Int32)

    var reason: String {
      switch self {
      case .escapes: "it escapes the allocation directory"
      case .forbiddenLink: "a link leads to secrets or into another task's directory; name the link's target"
      case .system(let code): unsafe String(cString: strerror(code))
      }
    }
  }

  typealias Owner = (user: uid_t, group: gid_t)

  let root: String

  /// The limit on the components opened for one path, including the components of link targets.
  private static let stepsMax = 255
  /// The limit on the link targets in one path. They are split on the event loop, and a `.` in them takes no step.
  static let linkBytesMax = 8 << 10

  init(_ allocations: String, _ id: AllocationID) { root = "\(allocations)/\(id)" }

  /// `root` is the allocation's directory on the host.
  init(root: String) { self.root = root }

  /// Opens a file or directory without reading it. With `creates`, missing parts become directories, which
  /// belong to `owner`, or else to the agent.
  func resolve(_ path: AllocationPath, links: Links, creates: Bool = false, owner: Owner? = nil) throws(Failure)
    -> OpenedFile
  {
    guard let top = OpenedFile(root, in: AT_FDCWD) else { throw .system(errno) }
    var current = top
    var rest = path.parts[...]
    var linkBytes = 0
    var confinedLinks: [AllocationPath] = []
    func isAllowed(_ place: AllocationPath) -> Bool { confinedLinks.allSatisfy { Self.link(at: $0, mayLeadTo: place) } }
    for _ in 0...Self.stepsMax {
      guard let part = rest.popFirst() else {
        guard isAllowed(current.path) else { throw .forbiddenLink }
        return current
      }
      guard let place = current.path.appending(part) else { throw .escapes }
      // `..` can only come from a link target. Restart from the root, since a task may have moved this directory.
      if part == ".." {
        current = top
        rest = (place.parts + Array(rest))[...]
        continue
      }
      let mayCreate = creates && isAllowed(place)
      let isNew = unsafe mayCreate && mkdirat(current.descriptor, part, 0o755) == 0
      if mayCreate, !isNew, errno != EEXIST { throw .system(errno) }
      guard let next = OpenedFile(part, in: current.descriptor, path: place) else {
        let code = errno
        throw isAllowed(place) ? .system(code) : .forbiddenLink
      }
      guard next.kind == S_IFLNK else {
        // Restore the bits that the umask cleared.
        if isNew, next.kind == S_IFDIR, unsafe chmod(next.descriptorPath, 0o755) != 0 { throw .system(errno) }
        if isNew, next.kind == S_IFDIR, let owner, unsafe chown(next.descriptorPath, owner.user, owner.group) != 0 {
          throw .system(errno)
        }
        current = next
        continue
      }
      guard links != .refused, var target = next.target else { throw .escapes }
      linkBytes += target.utf8.count
      guard linkBytes <= Self.linkBytesMax else { break }
      if links == .confined { confinedLinks.append(place) }
      if target.isAbsolutePath {
        guard let inside = target.path(below: root) ?? top.resolvedPath.flatMap({ target.path(below: $0) }),
          !target.pathParts.contains("..")
        else { throw .escapes }
        current = top
        target = inside
      }
      rest = (target.pathParts + Array(rest))[...]
      guard rest.count <= Self.stepsMax else { break }
    }
    throw .system(ELOOP)
  }

  private static func link(at link: AllocationPath, mayLeadTo place: AllocationPath) -> Bool {
    let parts = place.parts
    if parts.first == "alloc" { return true }
    guard parts.count > 1, link.parts.count > 1, link.parts[0].utf8.elementsEqual(parts[0].utf8) else { return false }
    return !["secrets", "private"].contains(parts[1]) || link.parts[1] == parts[1]
  }

  // MARK: Access through the API, which excludes secrets and paths outside the allocation

  private static let escape = FileFailure(500, "Path escapes the alloc directory")

  /// Opens a file or directory for its metadata. `purpose` is the operation that errors name, such as `stat`.
  func find(_ text: String, for purpose: String, links: Links = .followed) throws(FileFailure) -> OpenedFile {
    guard let path = AllocationPath.root.appending(text) else { throw Self.escape }
    do throws(Failure) { return try resolve(path, links: links) } catch {
      if error == .forbiddenLink { throw FileFailure(403, "\(purpose) \(text): \(error.reason)") }
      guard case .system(let code) = error else { throw Self.escape }
      let full = ([root] + path.parts).joined(separator: "/")
      throw FileFailure(code == ENOENT ? 404 : 500, "\(purpose) \(full): \(error.reason.lowercased())")
    }
  }

  /// Opens a file for reading.
  func open(_ path: String, links: Links = .followed) throws(FileFailure) -> OpenedFile {
    let found = try find(path, for: "stat", links: links)
    if found.kind == S_IFDIR { throw FileFailure(400, "file \"\(path)\" is a directory") }
    guard found.kind == S_IFREG else { throw FileFailure(400, "file \"\(path)\" is not a regular file") }
    let parts = found.path.parts
    if parts.count > 1, parts[1] == "secrets" || parts[1] == "private" {
      throw FileFailure(500, "Reading \(parts[1] == "secrets" ? "secret" : "private") file prohibited: \(path)")
    }
    guard let file = found.readable() else { throw FileFailure(500, "open \(path): \(TaskDirectory.reason)") }
    return file
  }
}
