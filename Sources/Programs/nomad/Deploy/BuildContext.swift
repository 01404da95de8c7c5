import Base
import Glibc
import HTTP

/// A folder that a build reads, and the secrets in it that the engine must not get.
///
/// No option of the engines leaves a file out, and each reads other lists of ignored files. So if the folder has such
/// secrets, the engine gets a copy without them.
struct BuildContext {
  /// Absolute, with its links resolved.
  let folder: String
  /// The secrets that `.dockerignore` neither leaves out nor asks for, by their paths in the folder.
  private(set) var withheld: [String] = []
  /// `.dockerignore`, and the lists that some engines prefer to it.
  private let lists: [IgnoreList]
  /// The engine reads these even if they are ignored.
  private let essentials: [String]

  /// All paths are absolute. `dockerfile` is nil for the usual one. `ignoredByGit` picks from paths in a folder.
  init(
    _ path: String, dockerfile: String?, secretFiles: [String],
    ignoredByGit: (_ paths: [String], _ folder: String) throws -> [String] = { _, _ in [] }
  ) throws {
    let folder = LocalSystem.resolve(path)
    func inside(_ path: String) -> String? { Self.path(path, in: folder) }
    let recipes = dockerfile.map { [$0] } ?? ["Dockerfile", "dockerfile", "Containerfile"].map { folder + "/" + $0 }
    let others = (recipes.map { $0 + ".dockerignore" } + [folder + "/.containerignore"]).filter(fileExists)
    let names = [folder + "/.dockerignore"] + others
    let lists = try names.map { IgnoreList(fileExists($0) ? try savedText(readFile($0), of: $0) : "") }
    essentials = (recipes + names).flatMap { [$0, LocalSystem.resolve($0)] }.compactMap(inside)
    (self.folder, self.lists) = (folder, lists)
    let all: [String] = entries()
    let variables: [String] = all.filter { path in
      let name: Substring = path.split(separator: "/").last ?? ""
      return (name.hasPrefix(".env") || name.hasSuffix(".env")) && !Self.isFolder(folder + "/" + path)
    }
    // By a wide convention, `.env.local` has the secrets of one developer, also outside Git.
    let personal: [String] =
      try variables.filter { $0.hasSuffix(".local") } + (variables.isEmpty ? [] : ignoredByGit(variables, folder))
      + all.filter { FilesOnDisk().isClusterSecret(at: folder + "/" + $0) }
    let secrets = secretFiles.filter(fileExists).map(LocalSystem.resolve).compactMap(inside) + personal
    withheld = Set(secrets).sorted().filter { path in
      !asks(for: folder + "/" + path) && !Self.isIgnored(path, in: folder, by: lists)
    }
  }

  /// Whether the engine gets the file with this absolute path.
  func sends(_ file: String) -> Bool {
    Self.path(file, in: folder).map { !withheld.contains($0) && !Self.isIgnored($0, in: folder, by: lists) } ?? false
  }

  /// Whether `.dockerignore` names the file with this absolute path as an exception, so that it cannot be withheld.
  func asks(for file: String) -> Bool {
    Self.path(file, in: folder).map { path in lists.contains { $0.asks(for: path) } } ?? false
  }

  /// Nil unless the absolute path lies below the folder.
  static func path(_ path: String, in folder: String) -> String? {
    path.hasPrefix(folder + "/") ? String(path.dropFirst(folder.count + 1)) : nil
  }

  /// Whether every engine would leave out the path, with all below it.
  private static func isIgnored(_ path: String, in folder: String, by lists: [IgnoreList]) -> Bool {
    let hasContent = isFolder(folder + "/" + path)
    return lists.allSatisfy { hasContent ? $0.ignoresAll(at: path) : $0.ignores(path) }
  }

  /// A link is none, since the engine does not follow it.
  private static func isFolder(_ path: String) -> Bool {
    var status = stat()
    return unsafe lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
  }

  /// The paths that a copy has, each folder before its content. What every engine would ignore is left out, since it
  /// may be large or unreadable.
  func entries() -> [String] {
    var found: [String] = []
    var pending = listDirectory(folder).map(\.normalizedPath)
    while let path = pending.popLast() {
      let isEssential = essentials.contains { $0 == path || $0.hasPrefix(path + "/") }
      guard !withheld.contains(path), isEssential || !Self.isIgnored(path, in: folder, by: lists) else { continue }
      found.append(path)
      if Self.isFolder(folder + "/" + path) {
        pending += listDirectory(folder + "/" + path).map { path + "/" + $0.normalizedPath }
      }
    }
    return found
  }

  /// Makes the folder `copy`, and for a while two files beside it.
  func copy(to copy: String, _ call: Invocation) throws {
    try writeFile(copy + ".list", Array(entries().map { $0 + "\0" }.joined().utf8))
    let script = """
      mkdir "$2" && tar -cf "$2.tar" -C "$1" --null --no-recursion -T "$2.list" &&
      tar -xpf "$2.tar" --no-same-owner -C "$2" && rm "$2.tar"
      """
    guard try call.capture(["sh", "-c", script, "sh", folder, copy]).code == 0 else {
      throw ClientError(
        text:
          "\(folder) cannot be copied for its build; set TMPDIR, or list \(withheld.joined(separator: ", ")) in its "
          + ".dockerignore, so that no copy is needed")
    }
  }
}

/// The patterns of a `.dockerignore`. The last one that matches a path, or a folder above it, decides.
struct IgnoreList {
  private let rules: [(parts: [String], isException: Bool)]

  init(_ text: String) {
    let lines = text.split(whereSeparator: \.isNewline).filter { $0.first != "#" }.map { String($0).trimmed() }
    rules = lines.filter { !$0.isEmpty }.map { line in
      let pattern = String(line.trimmingPrefix("!")).trimmed().normalizedPath.split(separator: "/").map(String.init)
      // As in `**.log`, two stars also cross folders at the start of a name.
      return (pattern.flatMap { $0 != "**" && $0.hasPrefix("**") ? ["**", $0] : [$0] }, line.first == "!")
    }
  }

  func ignores(_ path: String) -> Bool { decision(on: path)?.isException == false }

  /// Whether no exception can bring back the path, or anything below it.
  func ignoresAll(at path: String) -> Bool {
    let names = path.split(separator: "/").map(String.init)
    guard let last = rules.lastIndex(where: { !$0.isException && Self.matches($0.parts[...], names[...]) }) else {
      return false
    }
    return !rules[last...].contains { rule in
      rule.isException && zip(rule.parts.prefix { $0 != "**" }, names).allSatisfy(Self.matches)
    }
  }

  /// Whether an exception names the file itself. One for its folder, or for all files, was not written for it.
  func asks(for path: String) -> Bool {
    guard let rule = decision(on: path), rule.isException, let pattern = rule.parts.last,
      let name = path.split(separator: "/").last
    else { return false }
    return !pattern.allSatisfy { $0 == "*" } && Self.matches(pattern, String(name))
  }

  private func decision(on path: String) -> (parts: [String], isException: Bool)? {
    let names = path.split(separator: "/").map(String.init)
    return rules.last { Self.matches($0.parts[...], names[...]) }
  }

  /// Whether the pattern matches the path or a folder above it.
  private static func matches(_ pattern: ArraySlice<String>, _ names: ArraySlice<String>) -> Bool {
    guard let first = pattern.first else { return true }
    if first == "**" { return names.indices.contains { matches(pattern.dropFirst(), names[$0...]) } }
    return names.first.map { matches(first, $0) } == true && matches(pattern.dropFirst(), names.dropFirst())
  }

  private static func matches(_ pattern: String, _ name: String) -> Bool { unsafe fnmatch(pattern, name, 0) == 0 }
}
