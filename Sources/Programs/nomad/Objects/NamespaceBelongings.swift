import Base
import HTTP
import Workload

/// What `namespace delete` names. The servers remove it, or keep it from a later namespace of that name. Only the
/// built-in policies and their tokens are this command's work.
struct NamespaceBelongings {
  private let name: String
  private var client: APIClient
  /// One line for each kind that goes, and for each that stays.
  private var lost: [String] = [], kept: [String] = []
  private var policies: [String] = [], tokens: [String] = []
  /// Whether the namespace has been deleted already, and only access to it is left.
  private(set) var isRemnant = false

  /// Finds nothing without ACLs, for a caller who may not delete it, and with Nomad's servers. Throws if the servers
  /// would refuse the deletion.
  init(of name: String, _ client: APIClient) throws {
    self.name = name
    self.client = client
    self.client.namespace = name
    guard name != "default", !client.token.isEmpty, let allTokens = try find("/v1/acl/tokens")?.array,
      let images = try find("/v1/images", in: "*")
    else { return }
    guard try find("/v1/namespace/" + name.percentEncoded()) != nil else {
      try findAccess(allTokens)
      isRemnant = !lost.isEmpty
      return
    }
    let jobs = try find("/v1/jobs")?.array ?? []
    try requireUnused(jobs)
    lose("stopped jobs", jobs.map { $0.text("ID") })
    lose("images", images.rows("Images").filter { $0.text("Namespace") == name }.map { $0.text("Name") })
    lose("network grants of", try NetworkCommands.read(client).settings.jobs.filter { $0.namespace == name }.map(\.id))
    let grants = try find("/v1/var/settings", in: "ingress")?["Items"]?.text("domains").split(separator: " ") ?? []
    lose("domains", grants.filter { $0.hasSuffix("=" + name) }.map { String($0.prefix { $0 != "=" }) })
    try findAccess(allTokens)
    let backups = try find("/v1/volumes/backups")?.rows("Volumes").filter { !$0.rows("Snapshots").isEmpty } ?? []
    keep("backups, for management tokens only", backups.compactMap { $0["Volume"]?.text("Name") })
    kept.append("logs, usage and timeline, until they expire; a later namespace of this name cannot read them")
    let services = try find("/v1/services", in: "*")?.array?.flatMap { $0.rows("Services") } ?? []
    let opened = services.filter { $0.texts("Tags").contains { $0.hasPrefix(JobAccess.tagPrefix + name + "/") } }
    keep("services whose tags would admit a later namespace of this name", opened.map { $0.text("ServiceName") })
  }

  /// Names it all. Nomad has this command too, so a script that gives no answer goes on.
  func confirm(_ call: Invocation) -> Bool {
    for (title, lines) in [("These go with the namespace:", lost), ("These stay:", kept)] where !lines.isEmpty {
      call.console.print(title + lines.map { "\n    " + $0.withoutControls() }.joined())
    }
    return lost.isEmpty || !call.expectsAnswer || call.confirm()
  }

  /// A token names its policies, so it would work again once a later customer is invited.
  func endAccess() throws {
    for token in tokens { try client.delete("/v1/acl/token/" + token, []) }
    for policy in policies { try client.delete("/v1/acl/policy/" + policy.percentEncoded(), []) }
  }

  /// Names all that `NamespaceService` refuses a deletion for, since access ends before the servers are asked.
  private func requireUnused(_ jobs: [JSONValue]) throws {
    let running = jobs.filter { $0.text("Status") != "dead" }.map { $0.text("ID") }
    let ending = try (find("/v1/allocations")?.array ?? []).filter {
      !["complete", "failed", "lost"].contains($0.text("ClientStatus")) && !running.contains($0.text("JobID"))
    }
    let volumes = try ["host", "csi"].flatMap { try find("/v1/volumes", [("type", $0)])?.array ?? [] }
    let variables = try find("/v1/vars")?.array ?? []
    let lines = [
      Self.line("running jobs (nomad remove)", running),
      Self.line("jobs whose tasks have not ended yet", ending.map { $0.text("JobID") }),
      Self.line("volumes (nomad volume delete)", volumes.map { $0.text($0.text("Name").isEmpty ? "ID" : "Name") }),
      Self.line("variables (nomad var purge)", variables.map { $0.text("Path") }),
    ].joined()
    guard !lines.isEmpty else { return }
    let list = lines.map { "\n    " + $0.withoutControls() }.joined()
    throw ClientError(text: "nothing was changed, because \(name) still has these:" + list)
  }

  private mutating func findAccess(_ allTokens: [JSONValue]) throws {
    let builtIn = Set(BuiltInPolicy.Kind.allCases.map { BuiltInPolicy(kind: $0, namespace: name).name })
    // Policies hold in all regions, and another may still have the namespace.
    let isAlone = try find("/v1/regions")?.array?.count == 1
    var others: Set<String> = []
    for listed in try find("/v1/acl/policies")?.array ?? [] {
      let policy = listed.text("Name")
      if isAlone, builtIn.contains(policy), listed.text("Description").hasPrefix(BuiltInPolicy.descriptionPrefix) {
        policies.append(policy)
      } else if !policy.hasPrefix("nomadd-ingress-"), let whole = try find("/v1/acl/policy/" + policy.percentEncoded()),
        whole.text("Rules").contains(name.quoted) || whole["JobACL"]?.text("Namespace") == name
      {
        others.insert(policy)
      }
    }
    let holders = allTokens.filter { !builtIn.union(others).isDisjoint(with: $0.texts("Policies")) }
    func isOnlyForIt(_ token: JSONValue) -> Bool {
      isAlone && token.rows("Roles").isEmpty && builtIn.subtracting(others).isSuperset(of: token.texts("Policies"))
    }
    func title(_ token: JSONValue) -> String { "\(token.text("Name")) (\(token.text("AccessorID")))" }
    tokens = holders.filter(isOnlyForIt).map { $0.text("AccessorID") }
    lose("policies", policies)
    lose("tokens", holders.filter(isOnlyForIt).map(title))
    keep("policies that would hold in a later namespace of this name", Array(others))
    keep("tokens that would hold there", holders.filter { !isOnlyForIt($0) }.map(title))
  }

  private mutating func lose(_ kind: String, _ names: [String]) { lost += Self.line(kind, names) }
  private mutating func keep(_ kind: String, _ names: [String]) { kept += Self.line(kind, names) }

  private static func line(_ kind: String, _ names: [String]) -> [String] {
    names.isEmpty ? [] : ["\(kind): " + Set(names).sorted().joined(separator: ", ")]
  }

  /// Nil if it is absent, forbidden or not supported.
  private func find(_ path: String, _ query: [Parameter] = [], in namespace: String? = nil) throws -> JSONValue? {
    var client = client
    client.namespace = namespace ?? name
    let response = try client.sendUnchecked("GET", path, query)
    guard ![400, 403, 404, 501].contains(response.status) else { return nil }
    guard response.status == 200 else { throw ClientError(response) }
    return try client.json(response)
  }
}
