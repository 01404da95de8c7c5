import Base
import JSON

@testable import Compose

/// An application as lines such as `web.environment.A = 1`, from our reader or from `docker-compose config`.
///
/// Compose prints long forms, absolute paths and its defaults, and omits what is empty, false or 0. Both sides are
/// brought to that, each by its own code, so that a mistake of the reader cannot hide in both.
struct ComposeModel {
  private(set) var lines: Set<String> = []

  /// The job makes no use of these keys, so only whether their values are accepted is compared.
  private static let uncompared = """
    blkio_config credential_spec develop devices env_file label_file logging models post_start pre_start pre_stop
    provider pull_refresh_after ssh generic_resources
    """
  /// Below these, a value may be empty.
  private static let pairs = "environment labels args sysctls annotations additional_contexts options storage_opt"

  private mutating func add(_ path: String, _ text: String, keepsZero: Bool = false) {
    let path = path.replacing(".deploy.replicas", with: ".scale")
    let isCount = path.hasSuffix(".scale")
    guard keepsZero || isCount || !["", "false", "0", "0.0"].contains(text) else { return }
    // Swift takes texts for equal that Unicode does, so the bytes are compared.
    lines.insert("\(path) = \(text.debugDescription)" + (text.allSatisfy(\.isASCII) ? "" : " \(Array(text.utf8))"))
  }

  private static func isNumber(_ shape: ComposeShape?) -> Bool { shape?.scalar?.phrase.hasPrefix("a number") == true }
  private static func takes(_ shape: ComposeShape?, _ start: String) -> Bool {
    shape?.scalar?.phrase.hasPrefix(start) == true
  }

  // MARK: Ours

  init(_ project: ComposeProject, on host: ComposeHost) throws {
    add("name", project.name)
    for (name, service) in project.services {
      add(name, "is there")
      for (key, value) in service.members where !key.hasPrefix("x-") {
        try add(value, key: key, at: name + "." + key, ComposeShape.service.member(key), project, host)
      }
      for (kind, owner) in [("secrets", service), ("configs", service), ("secrets", service.peek("build"))] {
        for source in (owner?.peek(kind)?.elements ?? []).compactMap({ ($0.peek("source") ?? $0).text }) {
          let declared = project.root.peek(kind)?.peek(source)
          add("\(kind).\(source).file", declared?.peek("file").map { Self.path($0.text, $0, host) } ?? "")
          add("\(kind).\(source).content", declared?.peek("content")?.text ?? "")
        }
      }
    }
  }

  private static func path(_ text: String?, _ value: ComposeValue, _ host: ComposeHost) -> String {
    host.absolute(text ?? "", from: value.place.base)
  }

  private mutating func add(
    _ value: ComposeValue, key: String, at path: String, _ shape: ComposeShape?, _ project: ComposeProject,
    _ host: ComposeHost
  ) throws {
    switch (key, value.content) {
    case _ where key.isOne(of: Self.uncompared), (_, .null): break
    case ("command", _), ("entrypoint", _):
      add(path, "is given")
      for (index, word) in try value.tracedWords().enumerated() { add("\(path).\(index)", word.text, keepsZero: true) }
    case ("test", .text(let line)):
      add(path + ".0", "CMD-SHELL")
      add(path + ".1", line)
    case ("context", .text(let text)): add(path, text.isEmpty ? "" : Self.path(text, value, host))
    case ("dockerfile", .text("Dockerfile")), ("required", .text("true")), ("count", _): break
    case ("required", _): add(path, "not")
    case ("gpus", .text): break
    case ("ports", .list(let entries)): for entry in entries { add(port: entry, at: path) }
    case ("volumes", .list(let entries)): for entry in entries { add(mount: entry, at: path, host) }
    case ("secrets", .list(let entries)), ("configs", .list(let entries)):
      for entry in entries {
        let source = (entry.peek("source") ?? entry).text ?? ""
        add(path, Self.file(source, at: entry.peek("target")?.text, mode: entry.peek("mode")?.text, of: key))
      }
    case ("extra_hosts", .list(let entries)):
      for text in entries.compactMap(\.text) {
        let (name, address) = text.cut(at: text.contains("=") ? "=" : ":")
        add(path, name + "=" + (address ?? ""))
      }
    case (_, .map(let members)) where key.isOne(of: Self.pairs):
      for (name, member) in members {
        let text = key == "args" ? member.text ?? project.variables.values[name] : member.text ?? ""
        if let text, key != "additional_contexts" { add(path + "." + name, text, keepsZero: true) }
      }
    case (_, .map(let members)):
      for (name, member) in members where !name.hasPrefix("x-") {
        if key == "networks", name != "default" { add(path + "." + name, "is joined") }
        try add(member, key: name, at: path + "." + name, shape?.member(name), project, host)
      }
    case (_, .list(let elements)):
      for (index, element) in elements.enumerated() {
        try add(element, key: "", at: "\(path).\(index)", shape?.entry.first, project, host)
      }
    case _ where Self.takes(shape, "true or"): add(path, "\(value.isTrue)")
    case (_, .text(let text)) where Self.takes(shape, "a size"):
      add(path, text == "-1" ? text : "\(try value.byteCount())")
    case (_, .text(let text)) where Self.takes(shape, "a duration"): add(path, "\(text.secondsOfDuration ?? -1)")
    case (_, .text(let text)) where Self.isNumber(shape): add(path, "\(Float(text) ?? -1)")
    case (_, .text(let text)): add(path, text)
    }
  }

  private mutating func add(port entry: ComposeValue, at path: String) {
    let (address, published, target, kind) = ComposeShape.parts(ofPort: entry)
    func numbers(_ range: String) -> [String] {
      let ends = range.fields("-").compactMap { Int($0) }
      return ends.isEmpty ? [] : (ends[0]...ends[ends.count - 1]).map(String.init)
    }
    let (inner, outer) = (numbers(target), numbers(published))
    for (index, port) in inner.enumerated() {
      add(path, Self.port(address, inner.count == outer.count ? outer[index] : published, port, kind))
    }
  }

  private static func port(_ address: String, _ published: String, _ target: String, _ kind: String) -> String {
    "\(address == "0.0.0.0" ? "" : address) \(published) \(target) \(kind == "tcp" ? "" : kind)"
  }

  private mutating func add(mount entry: ComposeValue, at path: String, _ host: ComposeHost) {
    let parts = entry.text?.fields(":") ?? []
    let source = entry.peek("source")?.text ?? (parts.count > 1 ? parts[0] : "")
    let kind = entry.peek("type")?.text ?? (source.first.map("./~".contains) == true ? "bind" : "volume")
    let isReadOnly = entry.peek("read_only")?.isTrue ?? parts.dropFirst(2).contains { $0.fields(",").contains("ro") }
    let shown = kind == "bind" ? Self.path(source, entry, host) : source
    add(path, "\(kind) \(shown) \(ComposeShape.target(ofMount: entry)) \(isReadOnly)")
  }

  private static func file(_ source: String, at target: String?, mode: String?, of kind: String) -> String {
    let usual = [nil, "", (kind == "secrets" ? "/run/secrets/" : "/") + source].contains(target)
    return "\(source) \(usual ? "" : target ?? "") \(mode.flatMap { Int($0, radix: 8) } ?? 0)"
  }

  // MARK: Compose's

  /// `json` is the output of `docker-compose config --format json`.
  init(_ json: JSONValue) {
    add("name", Self.text(json["name"]))
    for kind in ["secrets", "configs"] {
      for (name, declared) in Self.members(json[kind]) {
        for key in ["file", "content"] { add("\(kind).\(name).\(key)", Self.text(declared[key])) }
      }
    }
    for (name, service) in Self.members(json["services"]) {
      add(name, "is there")
      for (key, value) in Self.members(service) {
        add(value, key: key, at: name + "." + key, ComposeShape.service.member(key))
      }
    }
  }

  private static func members(_ value: JSONValue?) -> [(String, JSONValue)] {
    (value?.object?.members ?? []).map { ($0.name.replacing("$$", with: "$"), $0.value) }
  }

  /// Compose prints each dollar sign twice.
  private static func text(_ value: JSONValue?) -> String {
    guard let value, !value.isNull else { return "" }
    return value.string?.replacing("$$", with: "$") ?? value.text()
  }

  private mutating func add(_ value: JSONValue, key: String, at path: String, _ shape: ComposeShape?) {
    let (entries, text) = (value.array ?? [], Self.text(value))
    switch key {
    case _ where key.isOne(of: Self.uncompared) || value.isNull, "count": break
    case "command", "entrypoint":
      add(path, "is given")
      for (index, word) in entries.enumerated() { add("\(path).\(index)", Self.text(word), keepsZero: true) }
    case "dockerfile" where text == "Dockerfile": break
    case "required": add(path, text == "true" ? "" : "not")
    case "ports":
      for entry in entries {
        let parts = ["host_ip", "published", "target", "protocol"].map { Self.text(entry[$0]) }
        add(path, Self.port(parts[0], parts[1], parts[2], parts[3]))
      }
    case "volumes":
      for entry in entries {
        let parts = ["type", "source", "target"].map { Self.text(entry[$0]) }
        add(path, parts.joined(separator: " ") + " \(Self.text(entry["read_only"]) == "true")")
      }
    case "secrets", "configs":
      for entry in entries {
        let parts = ["source", "target", "mode"].map { Self.text(entry[$0]) }
        add(path, Self.file(parts[0], at: parts[1], mode: parts[2], of: key))
      }
    case "extra_hosts": for entry in entries { add(path, Self.text(entry)) }
    case _ where key.isOne(of: Self.pairs):
      for (name, member) in Self.members(value) where !member.isNull && key != "additional_contexts" {
        add(path + "." + name, Self.text(member), keepsZero: true)
      }
    case _ where value.object != nil:
      for (name, member) in Self.members(value) {
        if key == "networks", name != "default" { add(path + "." + name, "is joined") }
        add(member, key: name, at: path + "." + name, shape?.member(name))
      }
    case _ where value.array != nil:
      for (index, entry) in entries.enumerated() { add(entry, key: "", at: "\(path).\(index)", shape?.entry.first) }
    case _ where Self.takes(shape, "a duration"):
      let units: [Substring: Double] = ["h": 3600, "m": 60, "s": 1, "ms": 1e-3]
      add(path, "\(text.matches(of: /([\d.]+)([a-z]+)/).reduce(0) { $0 + (Double($1.1) ?? 0) * (units[$1.2] ?? 0) })")
    case _ where Self.isNumber(shape): add(path, "\(Float(text) ?? -1)")
    default: add(path, text)
    }
  }

  /// The lines that only one side has; empty if the two mean the same.
  func differences(from compose: Self) -> [String] {
    // Compose spells out what `links` and the like imply, which the converter does by itself.
    func isImplied(_ line: String) -> Bool {
      let parts = line.cut(at: " ").head.fields(".")
      guard parts.count == 4, parts[1] == "depends_on" else { return false }
      let own = lines.filter { $0.hasPrefix(parts[0] + ".") }
      return !own.contains { $0.hasPrefix("\(parts[0]).depends_on.\(parts[2]).") }
        && own.contains { $0.contains("\"service:\(parts[2])") || $0.contains(".links.") }
    }
    return lines.subtracting(compose.lines).sorted().map { "nomadd:  " + $0 }
      + compose.lines.subtracting(lines).filter { !isImplied($0) }.sorted().map { "Compose: " + $0 }
  }
}
