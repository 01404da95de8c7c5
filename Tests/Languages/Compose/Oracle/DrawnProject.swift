import Base
import Foundation

@testable import Compose

/// The files of an application, and the shell's variables.
struct SampleProject: CustomStringConvertible {
  var files: [String: String]
  var environment: [String: String] = [:]

  var description: String {
    files.sorted { $0.key < $1.key }.map { "--- \($0.key)\n\($0.value)" }.joined(separator: "\n") + "\n\(environment)"
  }

  /// A machine on which the files are in `folder`.
  func host(in folder: String) -> ComposeHost {
    let all = Dictionary(uniqueKeysWithValues: files.map { (folder + "/" + $0, Array($1.utf8)) })
    func entry(_ path: String) -> ComposeHost.Entry {
      if let bytes = all[path] { return .file(bytes: bytes.count, isExecutable: false) }
      let names = all.keys.filter { $0.hasPrefix(path + "/") }.map { String($0.dropFirst(path.count + 1)) }
      return names.isEmpty ? .missing : .folder(names: names)
    }
    return ComposeHost(directory: folder, environment: environment, entry: entry) { all[$0] }
  }
}

extension ComposeHost {
  /// What the reader makes of the files in the host's directory.
  func project() throws -> ComposeProject {
    try ComposeFence.around(self) { fence in
      var loader = ComposeLoader(fence)
      return try loader.project(["."], named: nil)
    }
  }
}

/// Draws a project from a seed: any key of a service, in short and long forms, spread over overrides, documents,
/// includes and parents. Two projects in five have one of the slips that people make.
struct DrawnProject {
  private var random: RandomSource
  private var files: [String: String] = [:]

  private static let forms: [String: [String]] = {
    let file = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../Corpus/forms.txt")
    guard let text = try? String(contentsOf: file, encoding: .utf8) else { preconditionFailure("\(file) is missing") }
    return text.components(separatedBy: "\n\n[").dropFirst().reduce(into: [:]) { sections, section in
      let lines = section.split(separator: "\n").map { $0.replacing("⏎", with: "\n") }
      sections[String(lines[0].dropLast())] = lines.dropFirst().map(String.init)
    }
  }()

  private static let anchors = """
    x-variables: &variables {A: shared, DOT: $DOT}
    x-first: &my.defaults {user: first, labels: [z=1]}
    x-second: &my.defaults {hostname: second, restart: always, environment: {Z: z}}

    """
  private static let declarations = """
    volumes: {data: , logs: {name: fixed, external: true}}
    networks: {back: {}}
    secrets: {token: {file: token.txt}, key: {environment: SHELL_SET}}
    configs: {site: {file: ./site.conf}, inline: {content: "a $DOT"}}

    """

  static func project(seed: Int) -> SampleProject {
    var drawing = Self(random: RandomSource(seed: UInt64(seed)))
    return drawing.project()
  }

  private mutating func pick<Element>(_ choices: [Element]) -> Element { choices[random.below(choices.count)] }

  private mutating func form(_ section: String) -> String {
    var text = pick(Self.forms[section] ?? [])
    for (mark, section) in [("SCALAR", "scalars"), ("TEMPLATE", "templates")] {
      while let range = text.firstRange(of: mark) { text.replaceSubrange(range, with: form(section)) }
    }
    return text
  }

  private mutating func project() -> SampleProject {
    for folder in ["", "part/"] {
      for name in [".env", "one.env", "two.env"] {
        files[folder + name] = (0..<random.below(6)).map { _ in form("lines") + "\n" }.joined()
      }
      files[folder + "raw.env"] = "A=\"raw\" # $DOT\n# comment\nSHELL_SET\n"
    }
    var head =
      random.chance(0.2)
      ? pick(["name: shop\n", "name: My.Shop\n", "name: $DOT\n", "name: ${DOT:-x}\n", "version: '3'\n"]) : ""
    var web = ["image: a"]
    if random.chance(0.25) {
      files["part/base.yaml"] = document(["base": service(["image: base"])])
      web.append("extends: " + pick(["job", "{service: job}", "{file: part/base.yaml, service: base}"]))
    }
    if random.chance(0.25) {
      files["part/compose.yaml"] = document([pick(["extra", "job"]): service(["image: part"])])
      head += "include: [" + pick(["part/compose.yaml", "{path: part/compose.yaml, env_file: [two.env]}"]) + "]\n"
    }
    var main = head + document(["web": service(web), "db": "    image: b\n", "job": service(["image: c"])])
    main += Self.declarations
    if random.chance(0.15) { main += "---\n" + document(["web": service([], hasTags: true)]) }
    files[pick(ComposeOutline.usualFiles)] = main
    if random.chance(0.5) {
      let name = pick(["compose.override.yaml", "compose.override.yml", "docker-compose.override.yml"])
      files[name] = document([pick(["web", "web", "job"]): service([], hasTags: true)])
    }
    if random.chance(0.4) { slip() }
    // As an editor on Windows saves them.
    for name in files.keys.sorted() where random.chance(0.1) {
      files[name] = "\u{FEFF}" + (files[name] ?? "").replacing("\n", with: "\r\n")
    }
    var environment = ["HOME": "/home/a", "SHELL_SET": "shell", "EMPTY": ""]
    if random.chance(0.3) { environment["COMPOSE_PROFILES"] = pick(["debug", "tools,other", "*"]) }
    if random.chance(0.05) { environment["COMPOSE_ENV_FILES"] = "one.env,two.env" }
    return SampleProject(files: files, environment: environment)
  }

  private func document(_ services: KeyValuePairs<String, String>) -> String {
    Self.anchors + "services:\n" + services.map { "  \($0):\n\($1)" }.joined()
  }

  /// The keys that have been drawn so far. Drawing one again makes files meet in it.
  private var drawn: [String] = []

  private mutating func service(_ given: [String], hasTags: Bool = false) -> String {
    var lines = given
    func key(_ line: String) -> String { line.cut(at: ":").head }
    for _ in 0...random.below(4) {
      var line = random.chance(0.2) ? anyKey(isWrong: false) : form("keys")
      if !drawn.isEmpty, random.chance(0.5) {
        let again = pick(drawn)
        for _ in 0..<200 where key(line) != again { line = form("keys") }
      }
      guard !lines.contains(where: { key($0) == key(line) }) else { continue }
      drawn.append(key(line))
      if hasTags, random.chance(0.2) {
        let tagged = line.contains("*") || line.hasSuffix(":") ? "" : " !override" + (line.cut(at: ":").tail ?? "")
        line = key(line) + ":" + pick([" !reset null", " !reset []", tagged])
      }
      lines.append(line)
    }
    if random.chance(0.15) { lines.insert("<<: *my.defaults", at: random.below(lines.count + 1)) }
    return lines.map { "    \($0)\n" }.joined()
  }

  /// Any key of a service. If it `isWrong`, one value in it is drawn without regard to its type.
  private mutating func anyKey(isWrong: Bool) -> String {
    // The files and services that these name would be missing.
    let keys = (ComposeShape.service.keys ?? [:]).filter { !$0.key.isOne(of: "extends env_file label_file pid") }
    // Keys with many keys of their own are drawn more often.
    func weight(_ shape: ComposeShape) -> Int {
      (Array((shape.keys ?? [:]).values) + shape.entry + shape.named).reduce(shape.keys == nil ? 1 : 0) {
        $0 + weight($1)
      }
    }
    let name = pick(keys.sorted { $0.key < $1.key }.flatMap { Array(repeating: $0.key, count: weight($0.value)) })
    return "\(name): " + value(keys[name] ?? ComposeShape(), isWrong: isWrong)
  }

  private mutating func value(_ shape: ComposeShape, isWrong: Bool) -> String {
    let isNested = !shape.entry.isEmpty || !shape.named.isEmpty || shape.keys != nil
    if isWrong, !isNested || random.chance(0.25) {
      return random.chance(0.7) ? form("scalars") : pick(["[]", "{}", "[text]", "{text: text}", "[7]"])
    }
    if let scalar = shape.scalar, !isNested || !isWrong && random.chance(0.3) {
      let fitting = (Self.forms["scalars"] ?? []).filter { text in
        let value = ComposeValue(.text(text), at: ComposePlace(file: "", base: ""))
        guard text.first != "\"" else {
          return scalar.kinds.contains(.text) && scalar.accepts(text.filter { $0 != "\"" })
        }
        return (try? value.resolvePlainScalar()) != nil && scalar.kinds.contains(value.kind)
          && value.text.map(scalar.accepts) == true
      }
      return pick(fitting)
    }
    if let entry = shape.entry.first { return "[\(value(entry, isWrong: isWrong))]" }
    if let member = shape.named.first { return "{\(pick(["back", "db"])): \(value(member, isWrong: isWrong))}" }
    let keys = shape.keys ?? [:]
    // Compose cannot print every value of these keys of a build.
    let chosen = pick(keys.keys.sorted().filter { !$0.isOne(of: "ssh ulimits additional_contexts") })
    let members = (shape.required + [chosen]).distinct.map {
      "\($0): " + value(keys[$0] ?? ComposeShape(), isWrong: isWrong && $0 == chosen)
    }
    return "{" + members.joined(separator: ", ") + "}"
  }

  private mutating func slip() {
    let name = pick(files.keys.sorted().filter { $0.hasSuffix("ml") })
    var lines = (files[name] ?? "").fields("\n")
    let keys = lines.indices.filter { lines[$0].hasPrefix("    ") && !lines[$0].hasPrefix("     ") }
    let at = pick(keys)
    /// Puts a key in the place of those that have its name.
    func put(_ line: String) {
      let start = "    " + line.cut(at: ":").head + ":"
      for index in keys where lines[index].hasPrefix(start) {
        lines[index] = "    x-\(index)" + lines[index].dropFirst(4)
      }
      lines.insert("    " + line, at: at)
    }
    switch random.below(12) {
    case 0: lines.insert(lines[pick([at, random.below(lines.count)])], at: at)
    case 1:
      let position = lines[at].index(lines[at].startIndex, offsetBy: 4 + random.below(lines[at].count - 3))
      lines[at].insert(pick(["\"", "'"]), at: position)
    case 2: lines[at] = pick([" ", "\t", "  "]) + lines[at].dropFirst(pick([0, 2, 4]))
    case 3: put("working_dir: '\(form("bad templates"))'")
    case 4, 5: put(form("bad keys"))
    case 6: files[pick([".env", "one.env"]), default: ""] += form("bad lines") + "\n"
    case 7: lines.append(pick(["---", "version: 3", "volumes:", "service: {}", "services: {more: {image: a}}"]))
    default: put(anyKey(isWrong: true))
    }
    files[name] = lines.joined(separator: "\n") + "\n"
  }
}
