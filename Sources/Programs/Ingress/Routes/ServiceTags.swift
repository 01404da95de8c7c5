import Base
import IngressRecords

/// The Traefik tags of a service, limited to the options that cannot affect another service or read the proxy's files.
struct ServiceTags: Hashable {
  /// The values of one router, service or middleware, by the rest of the tag's key in lower case.
  typealias Options = [String: String]

  static let portOption = "loadbalancer.server.port"

  private(set) var routers: [String: Options] = [:]
  private(set) var services: [String: Options] = [:]
  private(set) var middlewares: [String: Options] = [:]

  /// A service may be enabled only to define middlewares for others.
  var onlyDefinesMiddlewares: Bool { routers.isEmpty && !middlewares.isEmpty }

  static func marksCanary(_ tags: [String]) -> Bool {
    tags.contains("traefik.nomad.canary=true") || tags.contains("traefik.consulcatalog.canary=true")
  }

  /// Returns the Traefik service and the port that a tag sets; `nil` for any other tag.
  static func port(in tag: String) -> (service: String, port: String)? {
    let (key, value) = TraefikTags.split(tag)
    let parts = key.split(separator: ".", maxSplits: 4)
    guard parts.count == 5, parts[..<3].joined(separator: ".").lowercased() == "traefik.http.services",
      parts[4].lowercased() == portOption, TagSection.ValueType.port.accepts(value)
    else { return nil }
    return (String(parts[3]), value)
  }

  /// Throws for the first tag that is not allowed. Leaving only that tag out could drop an access check.
  init(_ tags: [String]) throws(IngressProblem) {
    let own = tags.filter(TraefikTags.isForTraefik)
    guard own.byteCount <= TraefikTags.bytesMax else { throw Self.tooLarge }
    for (key, value) in own.map(TraefikTags.split) where !Self.isIgnored(key.lowercased(), value) {
      try add(key, value)
    }
  }

  static let tooLarge = IngressProblem(
    "The Traefik tags of the service, or those of its middlewares, exceed \(TraefikTags.bytesMax >> 10) KiB.",
    remedy: "Divide them among several services.")

  /// Splits a comma-separated list by bytes, as Traefik does. Splitting by `Character` would miss a comma that is
  /// followed by a combining mark.
  static func list(_ text: String?, maxSplits: Int = .max) -> [String] {
    (text ?? "").utf8.split(separator: UInt8(ascii: ","), maxSplits: maxSplits)
      .map { String(decoding: $0, as: UTF8.self).trimmed() }
  }

  private mutating func add(_ key: String, _ value: String) throws(IngressProblem) {
    // The errors leave the value out, because it may be a password.
    var tag: String { "The tag \(String(key.prefix(120)).quoted)" }
    let parts = key.split(separator: ".", maxSplits: 4, omittingEmptySubsequences: false).map(String.init)
    guard parts.count == 5, parts[1].lowercased() == "http", let section = TagSection(rawValue: parts[2].lowercased()),
      case let name = parts[3], name.isAlphanumeric(or: "-_"), parts[4].isAlphanumeric(or: "-_.[]"),
      case let option = parts[4].lowercased(), let type = section.type(of: option)
    else {
      throw IngressProblem(
        "\(tag) is unknown or not allowed.",
        remedy: "Correct or remove it; docs/reference/ingress.md lists the allowed tags.")
    }
    guard type.accepts(value) else {
      throw IngressProblem("\(tag) has an invalid value.", remedy: "Give it \(type.rawValue).")
    }
    // Traefik takes the last of several values, which for these options could drop an access check.
    if section == .middlewares || option == "middlewares",
      let earlier = (section == .routers ? routers : middlewares)[name]?[option], earlier != value
    {
      throw IngressProblem("\(tag) has two values.", remedy: "Write it once, with commas between the items of a list.")
    }
    switch section {
    case .routers: routers[name, default: [:]][option] = value
    case .services: services[name, default: [:]][option] = value
    case .middlewares: middlewares[name, default: [:]][option] = value
    }
  }

  /// Whether a tag asks for what the ingress does anyway, or means nothing to Traefik 3 outside Docker. The other tags
  /// of Traefik 1 are refused, because some of them ask for an access check.
  private static func isIgnored(_ key: String, _ value: String) -> Bool {
    let name = key.trimmingPrefix("traefik.")
    if name == "consulcatalog.connect" { return Bool(word: value) == false }
    return name.hasPrefix("docker.")
      || ["enable", "nomad.canary", "consulcatalog.canary", "expose", "port", "tags"].contains(name)
  }
}

extension IngressProblem {
  /// Why no service may have this tag; nil if it is allowed.
  package init?(ofTag tag: String) {
    do throws(IngressProblem) {
      _ = try ServiceTags([tag])
      return nil
    } catch {
      self = error
    }
  }
}
