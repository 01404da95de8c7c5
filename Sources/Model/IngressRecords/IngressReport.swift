import JSON

/// What the issuer of `nomad ingress` last reported about the host names that services ask for. It holds no secret.
///
/// The issuer is a job, and it quotes the tags of other jobs, so a reader trusts nothing in a report.
public struct IngressReport: Sendable {
  /// Whether a name is served, or why not.
  public enum State: String, Sendable {
    /// The name is served.
    case valid
    /// An order is due or under way, and none has failed.
    case pending
    /// The last order has failed.
    case failed
    /// The stored certificate is unusable.
    case broken
    /// The tags or the domain are not allowed, so the name has no route.
    case refused
    /// A proxy does not answer, or lacks the route or the stored certificate.
    case unreachable
  }

  /// One host name of one service. Times are Unix seconds, and 0 stands for none.
  public struct Entry: Hashable, Sendable {
    public var state: State
    /// The name is empty if the service's tags could not be read, the job if the service could not, and the service
    /// too if the namespace could not.
    public var name = "", namespace = "", job = "", service = ""
    public var url = ""
    public var cause = "", remedy = ""
    /// Whether the remedy needs access to the namespace of the ingress.
    public var needsOperator = false
    /// When the stored certificate expires and is due for renewal, and when a failed order is repeated.
    public var notAfter: Int64 = 0, renewAt: Int64 = 0, retryAt: Int64 = 0
    /// Since when the name has waited for its first certificate.
    public var pendingSince: Int64 = 0
    /// Whether the proxies have accepted the name's routers, and send its requests only to the present instances.
    public var isRouted = false
    /// Whether another namespace has routes for the name, without the operator having given it to both by name.
    public var isShared = false

    public init(_ state: State) { self.state = state }
  }

  /// The number of entries is bounded by the size limit of a variable.
  public var names: [Entry] = []
  /// How many names did not fit into the report, or cannot be read.
  public var omitted = 0
  /// How many entries are not valid, including omitted ones.
  public var invalid = 0
  /// The namespaces with an omitted name that has no route; `*` stands for all.
  public var incomplete: [String] = []

  public init() {}

  /// Nil if the text is not a report.
  public init?(_ text: String) {
    guard let json = try? JSONValue(parsing: Array(text.utf8)), let listed = json["Names"]?.array else { return nil }
    func count(_ key: String) -> Int { Int(UInt32(clamping: json[key]?.integer ?? 0)) }
    names = listed.compactMap(Entry.init(json:))
    omitted = count("Omitted") + listed.count - names.count
    invalid = count("Invalid")
    incomplete = json["Incomplete"]?.array?.compactMap(\.string) ?? []
  }

  /// The stored form, which is JSON.
  public var text: String {
    let json: JSONValue = [
      "Incomplete": .array(incomplete.map(JSONValue.string)), "Omitted": .integer(Int64(omitted)),
      "Invalid": .integer(Int64(invalid)), "Names": .array(names.map(\.json)),
    ]
    return json.text()
  }

  /// Whether a name of the namespace that has no route may be missing from `names`.
  public func omitsUnroutedNames(of namespace: String) -> Bool { incomplete.contains { $0 == namespace || $0 == "*" } }
}

extension IngressReport.Entry {
  fileprivate init?(json: JSONValue) {
    func text(_ key: String) -> String { json[key]?.string ?? "" }
    func time(_ key: String) -> Int64 { json[key]?.integer ?? 0 }
    func flag(_ key: String) -> Bool { json[key]?.bool ?? false }
    guard let state = IngressReport.State(rawValue: text("State")) else { return nil }
    self.init(state)
    name = text("Name")
    namespace = text("Namespace")
    job = text("Job")
    service = text("Service")
    url = text("URL")
    cause = text("Cause")
    remedy = text("Remedy")
    needsOperator = flag("NeedsOperator")
    notAfter = time("NotAfter")
    renewAt = time("RenewAt")
    retryAt = time("RetryAt")
    pendingSince = time("PendingSince")
    isRouted = flag("Routed")
    isShared = flag("Shared")
  }

  /// The entry as it is stored, and as `nomad ingress status -json` shows it.
  public var json: JSONValue {
    var object: JSONObject = [
      "Name": .string(name), "Namespace": .string(namespace), "Job": .string(job), "Service": .string(service),
      "URL": .string(url), "State": .string(state.rawValue), "NotAfter": .integer(notAfter),
      "RenewAt": .integer(renewAt), "RetryAt": .integer(retryAt), "Cause": .string(cause), "Remedy": .string(remedy),
      "Routed": .bool(isRouted), "PendingSince": .integer(pendingSince), "Shared": .bool(isShared),
    ]
    if needsOperator { object["NeedsOperator"] = .bool(true) }
    return .object(object)
  }
}
