import Base

/// Reads the tags with which a service asks the ingress for routes. `ServiceTags` decides which of them are allowed.
public enum TraefikTags {
  /// The limit for the Traefik tags of one service.
  public static let bytesMax = 16 << 10
  /// A service with this tag is left to another Traefik.
  public static let optOutTag = "nomadd.ingress=false"

  /// Whether a tag is meant for Traefik. Case and leading spaces are ignored, because a tag with such a typo may
  /// configure an access check, which must not be dropped silently.
  public static func isForTraefik(_ tag: String) -> Bool {
    tag.drop(while: \.isWhitespace).prefix(8).lowercased() == "traefik."
  }

  /// As in Traefik, the last of several values counts.
  public static func asksForRoutes(_ tags: [String]) -> Bool {
    let last = tags.filter { $0.hasPrefix("traefik.enable") }.map(split).last { $0.key == "traefik.enable" }
    return Bool(word: last?.value ?? "") == true && !tags.contains(optOutTag)
  }

  /// Splits a tag at its first `=`, and trims both halves.
  public static func split(_ tag: String) -> (key: String, value: String) {
    let key = tag.prefix { $0 != "=" }
    return (String(key).trimmed(), String(tag[key.endIndex...].dropFirst()).trimmed())
  }

  /// The host names in the valid rules of a service that asks for routes, in lower case, whether or not the service
  /// may use them. None if the tags exceed `bytesMax`.
  public static func hostNames(in tags: [String]) -> [String] {
    let own = tags.filter(isForTraefik)
    guard own.reduce(0, { $0 + $1.utf8.count }) <= bytesMax, asksForRoutes(tags) else { return [] }
    return own.map(split).flatMap { key, value -> [String] in
      let path = key.lowercased()
      return path.hasPrefix("traefik.http.routers.") && path.hasSuffix(".rule") ? RouterRule(value)?.hosts ?? [] : []
    }
  }
}
