import Base
import JobFile
import Workload

/// Replaces `${name}` in a job's strings: the client's part of interpolation.
struct Interpolation {
  let variables: [String: String]
  let host: TaskHost
  /// `secret.NAME.KEY`, where the job may use them.
  var secrets: [String: String] = [:]
  /// Limits the CPU time and memory that a job can use here. The arguments of `admits` are estimated costs. Once the
  /// limit is exceeded, results are incomplete.
  var meter = WorkMeter()

  /// The cost of each byte that is parsed as HCL. `stepCost` is the cost of each evaluation step.
  private static let parsingCost = 32
  private static let stepCost = 256

  /// Nil: there is no such variable.
  func value(_ name: Substring) -> String? {
    let name = String(name)
    if let value = variables[name] ?? secrets[name] { return value }
    // Jobs use labels and keys verbatim, as in `NOMAD_PORT_admin-ui`.
    if name.hasPrefix("NOMAD_") {
      return meter.admits(32 * name.utf8.count) ? variables[TaskPreparation.environmentName(name)] : nil
    }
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
      return host.attributes[String(name.dropFirst("attr.".count))] ?? (host.isFingerprinted ? nil : "")
    }
    if name.hasPrefix("meta.") { return host.meta[String(name.dropFirst("meta.".count))] }
    return nil
  }

  /// Replaces known variables and leaves everything else unchanged.
  func replacing(_ text: String) -> String {
    guard meter.admits(64 + text.utf8.count / 2), text.utf8.contains(UInt8(ascii: "$")) else { return text }
    var result = ""
    var rest = text[...]
    while let (before, name, after) = Self.next(in: rest) {
      let replacement = value(name) ?? "${\(name)}"
      guard meter.admits(128 + before.utf8.count + 4 * replacement.utf8.count) else { return "" }
      result += before
      result += replacement
      rest = after
    }
    return (result + rest).streamSafe
  }

  /// Whether the text contains `${` or `%{`, so that `evaluating` may change it.
  static func isTemplate(_ text: String) -> Bool {
    zip(text.utf8, text.utf8.dropFirst()).contains {
      $1 == UInt8(ascii: "{") && ($0 == UInt8(ascii: "$") || $0 == UInt8(ascii: "%"))
    }
  }

  /// The strings of a driver's `config` are HCL templates: an unknown name is an error, and `$${` stands for `${`.
  func evaluating(_ text: String) throws(TaskFailure) -> String {
    let isTemplate = Self.isTemplate(text)
    if !meter.admits(64 + text.utf8.count * (isTemplate ? Self.parsingCost : 1)) { try meter.check() }
    guard isTemplate else { return text }
    let allowed = meter.left / Self.stepCost
    var steps = allowed
    let result = DriverText.evaluate(text, steps: &steps) { value($0[...]) }
    if !meter.admits((allowed - steps) * Self.stepCost) { try meter.check() }
    return try result.mapError { error in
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
    var pairs: [(name: String, value: DriverValue)] = []
    for (name, value) in map { try pairs.append((name: evaluating(name), value: evaluating(value))) }
    return NameMap(pairs)
  }

  private static func next(in text: Substring) -> (before: Substring, name: Substring, after: Substring)? {
    let bytes = text.utf8
    var start = bytes.startIndex
    while let dollar = bytes[start...].firstIndex(of: UInt8(ascii: "$")) {
      start = bytes.index(after: dollar)
      guard bytes[start...].first == UInt8(ascii: "{") else { continue }
      let name = bytes.index(after: start)
      guard let end = bytes[name...].firstIndex(of: UInt8(ascii: "}")) else { return nil }
      return (Substring(bytes[..<dollar]), Substring(bytes[name..<end]), Substring(bytes[bytes.index(after: end)...]))
    }
    return nil
  }
}
