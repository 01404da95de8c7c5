import APIClient
import Base

/// The middlewares that the services of a namespace define, and that the others may use.
struct SharedMiddlewares {
  /// The oldest registered definition of each name.
  private(set) var options: [String: ServiceTags.Options] = [:]
  private var definers: [String: [RuleOwners.Owner]] = [:]
  /// The services of `definers`, by middleware and job.
  private var services: [String: [String: Set<String>]] = [:]
  /// The first definer of each name that disagrees with the oldest.
  private var rivals: [String: RuleOwners.Owner] = [:]

  /// The services that define each middleware, by their keys in `RuleOwners`.
  var owners: [String: RuleOwners.Owner] {
    var owners: [String: RuleOwners.Owner] = [:]
    for (name, all) in definers {
      let isContested = conflict(over: name) != nil
      for var owner in all {
        owner.isContested = isContested
        owners[String("\(name) \(owner.service) \(owner.job)".sha256.prefix(24))] = owner
      }
    }
    return owners
  }

  /// Adds the definitions of instances with equal tags. During an update, the version that was added first counts.
  mutating func add(_ tags: ServiceTags, of group: [ServiceRegistrationView]) {
    options.merge(tags.middlewares) { older, _ in older }
    guard let newest = group.last else { return }
    for (name, definition) in tags.middlewares {
      let isUpdate = services[name]?[newest.jobID]?.contains(newest.serviceName) == true
      guard !isUpdate else { continue }
      let digest = TagSection.middlewares.tags(name, definition).joined(separator: "\n").sha256
      let owner = RuleOwners.Owner(
        kind: .middleware, name: name, digest: String(digest.prefix(16)), index: newest.createIndex,
        service: newest.serviceName, job: newest.jobID)
      append(owner)
    }
  }

  /// Adds a stored owner whose service is now unregistered or refused. A different definition from another job then
  /// counts as a conflict, instead of silently replacing the owner's.
  mutating func remember(_ owner: RuleOwners.Owner) {
    guard services[owner.name]?[owner.job] == nil else { return }
    append(owner)
  }

  private mutating func append(_ owner: RuleOwners.Owner) {
    if rivals[owner.name] == nil, let first = definers[owner.name]?.first, first.digest != owner.digest {
      rivals[owner.name] = owner
    }
    services[owner.name, default: [:]][owner.job, default: []].insert(owner.service)
    definers[owner.name, default: []].append(owner)
  }

  /// Returns the definition for a service that has none of its own.
  func definition(of name: String) throws(IngressProblem) -> ServiceTags.Options {
    if let problem = conflict(over: name) { throw problem }
    if let definition = options[name] { return definition }
    guard let owner = definers[name]?.first else {
      throw IngressProblem(
        "No service of the namespace defines the middleware \(name.quoted).", remedy: "Define it in a tag.")
    }
    throw IngressProblem(
      "The middleware \(name.quoted) belongs to \(Self.text(owner)), which is refused or has no instance now.",
      remedy: "Repair that service, or define the middleware in this one.")
  }

  func conflict(over name: String) -> IngressProblem? {
    guard let first = definers[name]?.first, let other = rivals[name] else { return nil }
    return IngressProblem(
      "The middleware \(name.quoted) is defined differently by \(Self.text(first)) and by \(Self.text(other)).",
      remedy: "Rename one of the two middlewares.")
  }

  private static func text(_ owner: RuleOwners.Owner) -> String {
    "the service \(owner.service) of the job \(owner.job.clipped(to: 128))"
  }
}
