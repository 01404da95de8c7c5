import JobFile
import Workload

/// Replaces `${name}` in a job's strings: the client's part of interpolation.
struct Interpolation {
  let variables: NameMap<String>
  let host: TaskHost

  /// Nil: there is no such variable.
  func value(_ name: Substring) -> String? {
    let name = String(name)
    if let value = variables[name] { return value }
    // Jobs use labels and keys verbatim, as in `NOMAD_PORT_admin-ui`.
    if name.hasPrefix("NOMAD_") { return variables[TaskPreparation.word(name)] }
    switch name {
    case "node.unique.id": return host.nodeID
    case "node.unique.name": return host.nodeName
    case "node.datacenter": return host.datacenter
    case "node.region": return host.region
    case "node.class": return host.nodeClass
    case "node.pool": return host.nodePool
    default: break
    }
    if name.hasPrefix("attr.") {
      return host.attributes[String(name.dropFirst(5))] ?? (host.isFingerprinted ? nil : "")
    }
    if name.hasPrefix("meta.") { return host.meta[String(name.dropFirst(5))] }
    return nil
  }

  /// Replaces known variables and leaves everything else unchanged.
  func replacing(_ text: String) -> String {
    guard text.contains("$") else { return text }
    var result = ""
    var rest = text[...]
    while let (before, name, after) = Self.next(in: rest) {
      result += before
      result += value(name) ?? "${\(name)}"
      rest = after
    }
    return result + rest
  }

  /// The strings of a driver's `config` are HCL templates: an unknown name is an error, and `$${` stands for `${`.
  func evaluating(_ text: String) throws(TaskFailure) -> String {
    guard text.utf8.contains(UInt8(ascii: "{")) else { return text }
    return try DriverText.evaluate(text) { value($0[...]) }.mapError { error in
      TaskFailure.config(error.diagnostics.first.map { "\($0.summary): \($0.detail)" } ?? error.text)
    }.get()
  }

  func evaluating(_ value: DriverValue) throws(TaskFailure) -> DriverValue {
    switch value {
    case .text(let text): return .text(try evaluating(text))
    case .list(let list): return .list(try list.map { value throws(TaskFailure) in try evaluating(value) })
    case .map(let map): return .map(try evaluating(map))
    case .null, .bool, .integer, .number: return value
    }
  }

  func evaluating(_ map: NameMap<DriverValue>) throws(TaskFailure) -> NameMap<DriverValue> {
    var result: NameMap<DriverValue> = [:]
    for (name, value) in map { result[try evaluating(name)] = try evaluating(value) }
    return result
  }

  private static func next(in text: Substring) -> (before: Substring, name: Substring, after: Substring)? {
    var start = text.startIndex
    while let dollar = text[start...].firstIndex(of: "$") {
      let brace = text.index(after: dollar)
      guard brace < text.endIndex else { return nil }
      guard text[brace] == "{" else {
        start = brace
        continue
      }
      let name = text.index(after: brace)
      guard let end = text[name...].firstIndex(of: "}") else { return nil }
      return (text[..<dollar], text[name..<end], text[text.index(after: end)...])
    }
    return nil
  }
}
