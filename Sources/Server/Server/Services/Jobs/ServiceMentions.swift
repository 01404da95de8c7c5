import Base
import JSON
import Workload

/// The services and Consul endpoints that a task seems to use, judging by its environment, arguments and templates.
struct ServiceMentions {
  /// A host name that may be that of a service.
  struct Name: Hashable {
    enum Domain { case plain, nomad, consul }

    let text: String
    let service: String
    let domain: Domain
    /// The namespace, if the name spells it out.
    var namespace: String?
    /// False where the task may be asking for SRV records, which have the port.
    var needsFixedPort: Bool
  }

  private(set) var names: [Name] = []
  /// The services that templates list without looking at the job of each instance.
  private(set) var listed: Set<String> = []
  /// The option or environment variable by which the task reads Consul's catalog.
  private(set) var catalogOption: String?
  /// Whether the task looks for Consul's port at an interpolated address, which is usually its node's.
  private(set) var usesNodeAddress = false

  private static let namesMax = 32

  init(of task: JobTask) {
    for (key, value) in task.environment {
      scan(key)
      if key == "CONSUL_HTTP_ADDR", ["localhost:8500", "127.0.0.1:8500", "}:8500"].contains(where: value.hasSuffix) {
        catalogOption = catalogOption ?? key
      }
      scan(value, isHostName: key.hasSuffix("HOST"))
    }
    for argument in task.config["args"]?.array ?? [] { scan(argument.string ?? "") }
    for template in task.templates {
      scan(template.data)
      scanCalls(template.data)
    }
  }

  /// Finds `nomadService "db"` and `service "tag.db"`.
  private mutating func scanCalls(_ template: String) {
    let parts = template.utf8.split(separator: UInt8(ascii: "\""))
    var found: Set<String> = []
    for (before, text) in zip(parts, parts.dropFirst()) where listed.count + found.count < Self.namesMax {
      let isCall = ["nomadService ", " service "].contains { call in
        before.reversed().starts(with: call.utf8.reversed())
      }
      guard isCall, let name = text.split(separator: UInt8(ascii: ".")).last else { continue }
      found.insert(String(decoding: name, as: UTF8.self))
    }
    if !found.isEmpty, template.utf8.firstRange(of: ".JobID".utf8) == nil { listed.formUnion(found) }
  }

  private mutating func scan(_ text: String, isHostName: Bool = false) {
    for bytes in text.utf8.split(whereSeparator: { byte in !Self.isPartOfAddress(byte) }) where bytes.count < 256 {
      let word = String(decoding: bytes, as: UTF8.self).lowercased()
      // 8500 is Consul's port. It stands alone after an interpolation, as in `${attr.unique.network.ip-address}:8500`.
      if word == ":8500" { usesNodeAddress = true }
      let parts = word.split(separator: ":")
      guard let host = parts.first else { continue }
      let labels = host.split(separator: ".").map(String.init)
      if host == "consul_sd_configs" { catalogOption = "consul_sd_configs" }
      if labels.contains("consulcatalog") || host.hasPrefix("traefik_providers_consulcatalog") {
        catalogOption = "consulcatalog"
      }
      let isInURL = Self.isHostOfURL(bytes, in: text)
      let needsFixedPort = isHostName || isInURL || (parts.count == 2 && UInt16(parts[1]) != nil)
      guard names.count < Self.namesMax, let name = Self.name(labels, needsFixedPort: needsFixedPort) else { continue }
      if !names.contains(name) { names.append(name) }
    }
  }

  /// Whether a word is the host of a URL that implies a port. Schemes such as `mongodb+srv` take it from DNS.
  private static func isHostOfURL(_ word: Substring.UTF8View, in text: String) -> Bool {
    let slash = UInt8(ascii: "/")
    let atSign = UInt8(ascii: "@")
    var before = text.utf8[..<word.startIndex].suffix(256)
    let next = text.utf8[word.endIndex...].first
    guard next != atSign, !word.contains(UInt8(ascii: ":")) else { return false }
    if before.last == atSign, let end = before.lastIndex(of: slash) { before = before[...end] }
    let scheme = String(decoding: before.suffix(6), as: UTF8.self)
    return scheme.hasSuffix("://") && scheme != "srv://"
  }

  /// Recognizes `NAME.service[.NAMESPACE].nomad`, `NAME.service[.DATACENTER].consul`, and a bare name used as a host.
  private static func name(_ labels: [String], needsFixedPort: Bool) -> Name? {
    if labels.count == 1, needsFixedPort {
      return Name(text: labels[0], service: labels[0], domain: .plain, needsFixedPort: true)
    }
    guard labels.last == "nomad" || labels.last == "consul", let mark = labels.lastIndex(of: "service"), mark > 0,
      labels.count - mark <= 3
    else { return nil }
    var name = Name(
      text: labels.joined(separator: "."), service: labels[mark - 1], domain: labels.last == "nomad" ? .nomad : .consul,
      needsFixedPort: needsFixedPort)
    if name.domain == .nomad, labels.count - mark == 3 { name.namespace = labels[mark + 1] }
    return name
  }

  private static func isPartOfAddress(_ byte: UInt8) -> Bool {
    switch Unicode.Scalar(byte) {
    case "a"..."z", "A"..."Z", "0"..."9", "-", "_", ".", ":": true
    default: false
    }
  }
}
