import Base
import IngressRecords

/// The passwords and address filters in front of an application's routes, which a copy of it inherits.
public struct AccessChecks: Sendable {
  /// By the kind of a middleware, its settings, as in `users=HASH`.
  private typealias Checks = [String: Set<String>]

  /// By service and router.
  private var routers: [String: [String: Checks]] = [:]

  /// The value of `-lose` that drops the inherited ones.
  public static let lossName: String = "protection"
  private static let kinds: String = "basicauth digestauth forwardauth ipallowlist ipwhitelist"
  private static let inheritedPrefix: String = "inherited-"
  private static let middlewarePrefix: String = "traefik.http.middlewares."

  public init() {}

  /// `tags` has those of each service. With `onlyInherited`, the checks of the application's own files are left out.
  public init(tags: [String: [String]], onlyInherited: Bool = false) {
    let definitions = tags.values.joined().filter { $0.lowercased().hasPrefix(Self.middlewarePrefix) }.map { tag in
      let (name, rest) = String(tag.dropFirst(Self.middlewarePrefix.count)).cut(at: ".")
      let (kind, setting) = (rest ?? "").cut(at: ".")
      return (name: name, kind: kind.lowercased(), setting: setting ?? "")
    }
    for (service, own) in tags {
      for router in Self.routers(in: own) {
        var names = Self.middlewares(of: router, in: own).filter {
          !onlyInherited || $0.hasPrefix(Self.inheritedPrefix)
        }
        var (checks, seen): (Checks, Set<String>) = ([:], [])
        while let name = names.popLast() {
          guard seen.insert(name).inserted else { continue }
          for (_, kind, setting) in definitions.filter({ $0.name == name }) {
            if kind == "chain" { names += (setting.cut(at: "=").tail ?? "").fields(",").map { $0.trimmed() } }
            if kind.isOne(of: Self.kinds) { checks[kind, default: []].insert(setting) }
          }
        }
        routers[service, default: [:]][router] = checks
      }
    }
  }

  /// The tags of a service of the copy, in which each router has the kinds of checks that it lacks in `own`.
  func protect(_ tags: [String], of service: String, having own: AccessChecks) -> [String] {
    var tags = tags
    for router in Self.routers(in: tags) {
      let wanted = checks(for: router, of: service).filter { own.routers[service]?[router]?[$0.key] == nil }
      guard !wanted.isEmpty else { continue }
      let added = wanted.keys.sorted().map { (kind: $0, name: "\(Self.inheritedPrefix)\(router.fields(".")[3])-\($0)") }
      let all = added.map(\.name) + Self.middlewares(of: router, in: tags)
      tags.removeAll { TraefikTags.split($0).key.lowercased() == router.lowercased() + ".middlewares" }
      tags.append("\(router).middlewares=\(all.joined(separator: ","))")
      for (kind, name) in added {
        tags += wanted[kind, default: []].sorted().map { "\(Self.middlewarePrefix)\(name).\(kind).\($0)" }
      }
    }
    return tags
  }

  /// A new router gets what stands before all routers of its service, or else before all of the application.
  private func checks(for router: String, of service: String) -> Checks {
    if let same = routers[service]?[router] { return same }
    let services = routers[service] == nil ? routers.keys.sorted() : [service]
    let all = services.flatMap { routers[$0, default: [:]].sorted { $0.key < $1.key }.map(\.value) }
    return (all.first ?? [:]).filter { kind, _ in all.allSatisfy { $0[kind] != nil } }
  }

  private static func routers(in tags: [String]) -> [String] {
    tags.map { TraefikTags.split($0).key.fields(".") }.filter { $0.count == 5 && $0[2] == "routers" && $0[4] == "rule" }
      .map { $0.dropLast().joined(separator: ".") }.distinct
  }

  private static func middlewares(of router: String, in tags: [String]) -> [String] {
    let list = tags.map(TraefikTags.split).last { $0.key.lowercased() == router.lowercased() + ".middlewares" }
    return (list?.value ?? "").fields(",").map { $0.trimmed() }.filter { !$0.isEmpty }
  }
}
