import Base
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

  /// Evaluates a string of `config` that has nothing but known variables, such as `${attr.kernel.name}`, which needs no
  /// interpreter. Nil for any other string.
  func replacingPlainVariables(_ text: String) -> String? {
    guard meter.admits(64 + text.utf8.count), Self.isTemplate(text) else { return text }
    var result = ""
    var rest = text[...]
    while let (before, name, after) = Self.next(in: rest) {
      // After a dollar or percent sign, `${` may be literal text.
      guard !"$%".utf8.contains(before.utf8.last ?? 0), !Self.isTemplate(before), Self.isPlainName(name),
        let value = value(name), meter.admits(128 + 32 * name.utf8.count + 4 * value.utf8.count)
      else { return nil }
      result += before
      result += value
      rest = after
    }
    result += rest
    // HCL has rules of its own for other characters.
    let isPlain = result.utf8.allSatisfy { $0 < 0x80 && $0 != UInt8(ascii: "\r") }
    return isPlain && !Self.isTemplate(rest) ? result : nil
  }

  /// The strings of a driver's `config` are HCL templates: an unknown name is an error, and `$${` stands for `${`.
  func evaluating(_ text: String, with interpreter: any Interpreter) throws(TaskFailure) -> String {
    let isTemplate = Self.isTemplate(text)
    if !meter.admits(64 + text.utf8.count * (isTemplate ? Self.parsingCost : 1)) { try meter.check() }
    guard isTemplate else { return text }
    let allowed = meter.left / Self.stepCost
    var steps = allowed
    let result = Result { () throws(TaskFailure) in try interpreter.evaluate(text, steps: &steps) { value($0[...]) } }
    if !meter.admits((allowed - steps) * Self.stepCost) { try meter.check() }
    // The agent keeps the result, so its size counts whatever the interpreter has estimated.
    let evaluated = try result.get()
    if !meter.admits(evaluated.utf8.count) { try meter.check() }
    return evaluated
  }

  /// Whether the text contains `${` or `%{`, so that `evaluating` may change it.
  private static func isTemplate(_ text: some StringProtocol) -> Bool {
    zip(text.utf8, text.utf8.dropFirst()).contains {
      $1 == UInt8(ascii: "{") && ($0 == UInt8(ascii: "$") || $0 == UInt8(ascii: "%"))
    }
  }

  /// Whether HCL reads `name` as the variable with that name: identifiers with dots between them, and no keyword first.
  private static func isPlainName(_ name: Substring) -> Bool {
    guard name.utf8.count <= 256, name.utf8.allSatisfy({ $0 < 0x80 }) else { return false }
    let parts = name.split(separator: ".", omittingEmptySubsequences: false)
    guard !["env", "false", "null", "true"].contains(parts[0]) else { return false }
    return parts.allSatisfy { part in
      part.first?.isLetter == true && part.allSatisfy { $0.isLetter || $0.isNumber || $0 == "_" || $0 == "-" }
    }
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
