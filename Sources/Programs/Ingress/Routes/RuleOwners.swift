import APIClient

/// Records which service of a namespace owns each rule and defines each middleware. The issuer stores this in a
/// variable, because the catalog cannot preserve it: a registration disappears during an update and, with the Consul
/// provider, while a check fails.
struct RuleOwners: Equatable {
  enum Kind: String {
    case http, https, middleware
  }

  struct Owner: Hashable {
    var kind: Kind
    /// The host name of the rule, or the name of the middleware.
    var name: String
    /// A digest of the middleware's options; a hyphen for a rule.
    var digest = "-"
    /// The index at which the job has last registered the service.
    var index: Int64
    var service: String
    var job: String
    /// Whether another service would take the owner's place. This is not stored.
    var isContested = false

    /// Whether an owner without a registration is not expected back. `listed` is its entry in the list of jobs.
    func hasLeft(_ listed: JobView?, definition: () throws -> JobView?) rethrows -> Bool {
      guard let listed, !listed.stop else { return true }
      if listed.hasCompleted { return true }
      guard !isContested, listed.runsVersion(after: index) else { return false }
      return try definition()?.asksForRoutes(to: service) != true
    }
  }

  /// These two limits keep the owners within one variable.
  private static let bytesMax = 56 << 10
  private static let ownerBytesMax = 768

  /// The key of a rule is that of its `TagRewriter.Match`.
  var byKey: [String: Owner] = [:]

  static func path(of namespace: String) -> String { IngressClient.Path.owners + namespace.prefix(120) }

  func names(of kind: Kind) -> [String] { byKey.values.filter { $0.kind == kind }.map(\.name) }
}

extension RuleOwners {
  init(items: [String: String]) {
    byKey = items.compactMapValues { text in
      let words = text.split(separator: " ", maxSplits: 5).map(String.init)
      guard words.count == 6, let kind = Kind(rawValue: words[0]), let index = Int64(words[3]) else { return nil }
      return Owner(kind: kind, name: words[1], digest: words[2], index: index, service: words[4], job: words[5])
    }
  }

  /// The items of the variable. If not all owners fit, the contested ones are kept in preference to the others.
  var items: [String: String] {
    let sorted = byKey.sortedByKey
    var items: [String: String] = [:]
    var bytesLeft = Self.bytesMax
    for (key, owner) in sorted.filter(\.value.isContested) + sorted.filter({ !$0.value.isContested }) {
      let text = "\(owner.kind.rawValue) \(owner.name) \(owner.digest) \(owner.index) \(owner.service) \(owner.job)"
      let bytes = [key, text].byteCount
      guard bytes <= min(Self.ownerBytesMax, bytesLeft) else { continue }
      bytesLeft -= bytes
      items[key] = text
    }
    return items
  }
}
