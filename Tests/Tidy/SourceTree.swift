import Foundation

/// The files of this package as text, found relative to this file.
struct SourceTree {
  struct File {
    /// Path from the root of the package, with `/`.
    let path: String
    let lines: [String]

    /// The layer of the file: the folder after `Sources`, or else `Tools` or `Tests`.
    var group: String { folder(path.hasPrefix("Sources/") ? 1 : 0) }

    /// The module of the file: the folder after its layer, or after its folder of `Tools`.
    var module: String { folder(2) }

    private func folder(_ depth: Int) -> String {
      path.split(separator: "/").dropFirst(depth).first.map(String.init) ?? ""
    }

    /// The lines as code only: string literals are emptied and comments removed.
    let code: [String]

    init(path: String, lines: [String]) {
      self.path = path
      self.lines = lines
      code = lines.map { line in
        guard line.has("\"") || line.has("//"), path.hasSuffix(".swift") else { return line }
        return Self.code(of: line)
      }
      imports = Self.imports(in: code)
    }

    private static func code(of line: String) -> String {
      let (quote, slash, backslash) = (UInt8(ascii: "\""), UInt8(ascii: "/"), UInt8(ascii: "\\"))
      let bytes = Array(line.utf8)
      var (kept, start, index, isQuoted) = ([UInt8](), 0, 0, false)
      while index < bytes.count {
        let byte = bytes[index]
        if !isQuoted, byte == slash, index + 1 < bytes.count, bytes[index + 1] == slash { break }
        index += isQuoted && byte == backslash ? 2 : 1
        guard byte == quote else { continue }
        kept += isQuoted ? [quote] : bytes[start..<index]
        start = index
        isQuoted.toggle()
      }
      return String(decoding: kept + bytes[start..<min(index, bytes.count)], as: UTF8.self)
    }

    /// The modules this file imports.
    let imports: [String]

    private static func imports(in code: [String]) -> [String] {
      code.compactMap { line in
        guard line.has("import") else { return nil }
        var words = line.split(whereSeparator: \.isWhitespace)[...]
        while let first = words.first, first.hasPrefix("@") || Self.accessLevels.contains(String(first)) {
          words = words.dropFirst()
        }
        guard words.first == "import" else { return nil }
        words = words.dropFirst()
        if let kind = words.first, Self.importKinds.contains(String(kind)) { words = words.dropFirst() }
        return words.first.map { String($0.prefix { $0 != "." }) }
      }
    }

    private static let accessLevels: Set<String> = ["public", "package", "internal", "fileprivate", "private"]
    private static let importKinds: Set<String> = [
      "struct", "class", "enum", "protocol", "func", "var", "let", "typealias",
    ]
  }

  static let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
    .deletingLastPathComponent()

  /// Returns all text files below `folder` with one of `extensions` (any if empty), except hidden ones.
  static func files(in folder: String, extensions: Set<String> = []) -> [File] {
    let base = root.appending(path: folder)
    let enumerator = FileManager.default.enumerator(
      at: base, includingPropertiesForKeys: [.isRegularFileKey], options: [.skipsHiddenFiles])
    var files: [File] = []
    while let url = enumerator?.nextObject() as? URL {
      guard (try? url.resourceValues(forKeys: [.isRegularFileKey]).isRegularFile) == true,
        extensions.isEmpty || extensions.contains(url.pathExtension),
        let text = try? String(contentsOf: url, encoding: .utf8)
      else { continue }
      let path = String(url.path.dropFirst(root.path.count).drop { $0 == "/" })
      files.append(File(path: path, lines: text.components(separatedBy: "\n")))
    }
    return files.sorted { $0.path < $1.path }
  }

  static let sources = ["Sources", "Tools"].flatMap { files(in: $0, extensions: ["swift"]) }
  static let tests = files(in: "Tests", extensions: ["swift"])

  /// Returns `path:line: text` for every line of code in `files` that `matches`.
  static func offences(_ files: [File], where matches: (String) -> Bool) -> [String] {
    files.flatMap { file in
      file.code.enumerated().compactMap { number, line in
        matches(line) ? "\(file.path):\(number + 1): \(line.trimmingCharacters(in: .whitespaces))" : nil
      }
    }
  }
}

extension String {
  /// Like `contains`, which takes minutes over all lines of the package.
  func has(_ part: String) -> Bool { unsafe strstr(self, part) != nil }
}
