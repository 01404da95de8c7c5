import Base
import JSON
import Wire
import Workload

/// A service as registered with a Consul agent. Consul runs its checks, so they continue while this agent is down.
struct ConsulService: Hashable, Sendable {
  /// Identifies the registration at the Consul agent.
  let id: String
  let allocation: AllocationID
  /// The body of `/v1/agent/service/register`, without the checks.
  let definition: JSONObject
  /// The definitions of its checks, by their IDs. An ID changes with the definition, because Consul would otherwise
  /// keep the state of the old check for the new one.
  let checks: NameMap<JSONObject>
  /// The keys of `checks`, by `ServiceCheck.id`.
  private let checkIDs: NameMap<String>
  /// For each check that Consul runs, by its ID: how long after its registration it has a result at the latest.
  let resultDelays: NameMap<Interval>
  /// A checksum of the definition and the check IDs. It is stable across agent restarts.
  let revision: Int
  /// The bodies of `/v1/agent/check/update` for script checks, by their IDs.
  private(set) var results: NameMap<JSONValue> = [:]
  /// A deployment, a restart or `check_restart` depends on Consul's check results, so they are polled more often.
  var isWatched = false
  /// The highest `CheckRun.number` of its allocation so far. Statuses repeat it, so that those from before a task's
  /// restart can be ignored.
  var lastRunNumber = 0
  /// The workload identity that it logs in with; nil if it is registered with the agent's token.
  let identity: IdentityRequest?
  /// The valid token from that login, or why there is none.
  var token: String?, loginProblem: String?

  /// The `Meta` key that distinguishes this client's services from others on the same Consul agent.
  static let ownerKey = "nomadd-node"
  /// The `Meta` key by which a client that has lost its node ID recognizes the services that it had before.
  static let installationKey = "nomadd-installation"
  /// The `Meta` key with a checksum of the job's tags, where others may override those. It shows whether the job has
  /// changed them since the registration, also to an agent that has restarted.
  static let tagsKey = "nomadd-tags"
  /// The `Meta` key with a checksum of what a `connect` block adds, which Consul lists in another form.
  private static let connectKey = "nomadd-connect"
  /// Consul names the service that it makes of a `SidecarService` with this suffix.
  static let sidecarSuffix = "-sidecar-proxy"
  /// The `Meta` key for the logo in Consul's web UI. It is dropped if the keys would exceed `metaKeysMax`.
  private static let sourceKey = "external-source"
  /// Consul 1.7.3 refuses a service with more keys.
  private static let metaKeysMax = 64
  /// Consul 1.7.3 sets these tagged addresses to the service's own, unless the registration has them.
  private static let defaultAddressTags = ["lan_ipv4", "wan_ipv4", "lan_ipv6", "wan_ipv6"]
  /// Distinguishes this client's checks from those that others have added to its services.
  static let checkPrefix = "_nomad-check-"

  /// `connect` is from `ConnectRegistration`. `text` interpolates the variables in a string of the job.
  init(
    _ service: ResolvedService, _ block: ServiceBlock, _ preparation: TaskPreparation, connect: JSONObject,
    text: (String) -> String
  ) {
    id = service.id
    allocation = service.owner.allocation
    identity = block.identity.map { identity in
      var request = NamedIdentity.request(for: identity.name, of: service.owner)
      request.workload = block.name
      request.interpolatedWorkload = service.name
      request.workloadType = 1
      return request
    }
    let isCanary = preparation.allocation.health?.isCanary == true && !block.canaryMeta.isEmpty
    var meta: JSONObject = [Self.sourceKey: "nomad"]
    for (key, value) in isCanary ? block.canaryMeta : block.meta { meta[text(key)] = .string(text(value)) }
    // A canary also sends those entries of `meta` that Consul may reject. A rejection after the promotion would be too
    // late to fail the deployment.
    for (key, value) in block.meta where isCanary {
      let mayBeRejected = block.meta.count > Self.metaKeysMax - 1 || !Self.isValidMeta(text(key), text(value))
      if mayBeRejected { meta[text(key)] = .string(text(value)) }
    }
    meta[Self.ownerKey] = .string(preparation.host.nodeID)
    if !connect.members.isEmpty {
      meta[Self.connectKey] = .string(String(Self.checksum(JSONValue.object(connect).text()), radix: 16))
    }
    if meta.members.count > Self.metaKeysMax, meta[Self.sourceKey] == "nomad" { meta[Self.sourceKey] = .none }
    if meta.members.count < Self.metaKeysMax, let mark = Self.installationMark(of: preparation.host) {
      meta[Self.installationKey] = .string(mark)
    }
    if meta.members.count < Self.metaKeysMax, block.allowsTagOverride {
      meta[Self.tagsKey] = .string(String(Self.checksum(service.tags.joined(separator: "\n")), radix: 16))
    }
    var addresses = JSONObject()
    for (key, value) in block.taggedAddresses {
      addresses[text(key)] = Self.taggedAddress(text(value), defaultPort: service.port)
    }
    // A `weights` block has 0 for a key that it leaves out. Nomad 1.11.3 sends 1 for that.
    let weights: JSONValue = [
      "Passing": .integer(max(1, block.weights?.passing ?? 1)),
      "Warning": .integer(max(1, block.weights?.warning ?? 1)),
    ]
    var definition: JSONObject = [
      "ID": .string(id), "Name": .string(service.name), "Tags": .array(service.tags.map(JSONValue.string)),
      "Address": .string(service.consulAddress), "Port": .integer(Int64(service.port)), "Meta": .object(meta),
      "EnableTagOverride": .bool(block.allowsTagOverride), "TaggedAddresses": .object(addresses),
      "Weights": weights,
    ]
    if !block.kind.isEmpty { definition["Kind"] = .string(block.kind) }
    for member in connect.members { definition[member.name] = member.value }
    self.definition = definition
    var checks = NameMap<JSONObject>()
    var checkIDs = NameMap<String>()
    var resultDelays = NameMap<Interval>()
    for (check, block) in zip(service.checks, block.checks) {
      let definition = Self.definition(check, block)
      // Consul is not told what a script check runs, but the result of another script must not count either.
      let script = check.request.kind == .script ? [check.scriptTask] + check.request.command : []
      let identity = ([JSONValue.object(definition).text()] + script).joined(separator: "\0")
      let suffix = String(Self.checksum(identity), radix: 16)
      let id = "\(Self.checkPrefix)\(check.id).\(suffix)"
      checks[id] = definition
      checkIDs[check.id] = id
      guard check.request.kind != .script else { continue }
      let probes = max(1, block.successesBeforePassing, block.failuresBeforeCritical)
      resultDelays[id] = (check.interval + check.request.timeout) * Int(clamping: probes)
    }
    self.checks = checks
    self.checkIDs = checkIDs
    self.resultDelays = resultDelays
    revision = Self.checksum(JSONValue.object(definition).text() + checks.names.joined())
  }

  /// The `Meta` entries that come from the job, as far as Consul would accept them.
  var jobMeta: NameMap<String> {
    let ownKeys = [Self.ownerKey, Self.installationKey, Self.tagsKey, Self.connectKey, Self.sourceKey]
    var meta = NameMap<String>()
    for member in definition["Meta"]?.object?.members ?? [] where !ownKeys.contains(member.name) {
      guard let value = member.value.string, Self.isValidMeta(member.name, value) else { continue }
      if meta.count < Self.metaKeysMax { meta[member.name] = value }
    }
    return meta
  }

  /// Whether Consul 1.7.3 accepts this `Meta` entry.
  private static func isValidMeta(_ key: String, _ value: String) -> Bool {
    (1...128).contains(key.utf8.count) && value.utf8.count <= 512 && !key.hasPrefix("consul-")
      && key.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
  }

  var tags: JSONValue? { definition["Tags"] }
  /// The ID of its sidecar's service, which Consul registers and removes together with this one; nil if it has none.
  var sidecarID: String? { definition["Connect"]?["SidecarService"] == nil ? nil : id + Self.sidecarSuffix }
  /// Whether Consul checks the port of its sidecar.
  var checksSidecar: Bool {
    definition["Connect"]?["SidecarService"]?["Checks"]?.array?.contains { $0["TCP"] != nil } == true
  }
  /// Whether one of its allocation's tasks is an Envoy that starts only after this registration.
  var hasProxy: Bool { sidecarID != nil || definition["Proxy"] != nil }
  var allowsTagOverride: Bool { definition["EnableTagOverride"] == true }

  /// The value of `installationKey`. It is a checksum because anyone who may look up the service can read it.
  static func installationMark(of host: TaskHost) -> String? {
    host.installation.isEmpty ? nil : String(checksum(host.installation), radix: 16)
  }

  /// The ID of a check without the checksum of its definition.
  static func baseID(ofCheck id: String) -> String { String(id.prefix { $0 != "." }) }

  /// Whether an entry of `/v1/agent/services` is this service. Consul 1.7.3 adds tagged addresses of its own, and
  /// leaves out what is empty.
  func isListed(as listed: JSONValue) -> Bool {
    hasName(of: listed)
      && ["Meta", "Weights", "EnableTagOverride"].allSatisfy { listed[$0] == definition[$0] }
      && listed["Port"]?.integer ?? 0 == definition["Port"]?.integer
      && ["Address", "Kind"].allSatisfy { listed[$0]?.string ?? "" == definition[$0]?.string ?? "" }
      && (allowsTagOverride || listed["Tags"]?.array ?? [] == tags?.array)
      && hasTaggedAddresses(of: listed)
  }

  func hasName(of listed: JSONValue) -> Bool { (listed["Service"] ?? listed["Name"]) == definition["Name"] }

  /// Whether the tags that Consul lists stay at the next registration, because others may have set them and the job has
  /// not changed its own.
  func keepsTags(of listed: JSONValue) -> Bool {
    guard allowsTagOverride, listed["EnableTagOverride"] == true else { return false }
    guard let former = listed["Meta"]?[Self.tagsKey]?.string else { return true }
    return former == definition["Meta"]?[Self.tagsKey]?.string
  }

  private func hasTaggedAddresses(of listed: JSONValue) -> Bool {
    let wanted = definition["TaggedAddresses"]?.object ?? JSONObject()
    let found = listed["TaggedAddresses"]?.object ?? JSONObject()
    guard wanted.members.allSatisfy({ found[$0.name] == $0.value }) else { return false }
    return found.members.allSatisfy { member in
      if wanted[member.name] != nil { return true }
      return Self.defaultAddressTags.contains(member.name)
        && ["Address", "Port"].allSatisfy { member.value[$0] == definition[$0] }
    }
  }

  mutating func setScriptResult(_ outcome: CheckOutcome, of check: ServiceCheck) {
    let status = outcome.problem == nil ? "passing" : outcome.isWarning ? "warning" : "critical"
    guard let id = checkIDs[check.id] else { return }
    // Without any output, a critical check would look like one that has not run yet.
    let output = outcome.output(of: .script)
    results[id] = ["Status": .string(status), "Output": .string(output.isEmpty ? outcome.problem ?? "" : output)]
  }

  /// Splits `host:port`, where the host is a name or an address. Any other text is the host as a whole.
  private static func taggedAddress(_ text: String, defaultPort: UInt16) -> JSONValue {
    let entry = { (host: String, port: UInt16) -> JSONValue in
      ["Address": .string(host), "Port": .integer(Int64(port))]
    }
    if let address = SocketAddress(text) { return entry("\(address.host)", address.port) }
    let parts = text.split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count == 2, let port = UInt16(parts[1]) else { return entry(text, defaultPort) }
    return entry(String(parts[0]), port)
  }

  /// FNV-1a, without the sign.
  private static func checksum(_ text: String) -> Int {
    Int(FNV.hash64(text.utf8) >> 1)
  }

  /// Empty fields are omitted, because older agents reject unknown fields.
  private static func definition(_ check: ServiceCheck, _ block: CheckBlock) -> JSONObject {
    let request = check.request
    var result = JSONObject()
    var texts: NameMap<String> = [
      "Name": check.name, "Notes": block.notes,
      "Status": block.initialStatus, "Interval": GoDuration.text(check.interval),
      "Timeout": GoDuration.text(request.timeout), "TLSServerName": request.serverName,
    ]
    switch request.kind {
    case .tcp: texts["TCP"] = request.address
    case .http:
      texts["HTTP"] = "\(request.usesTLS ? "https" : "http")://\(request.address)\(request.path)"
      texts["Method"] = request.method
      texts["Body"] = request.body
      var headers = JSONObject()
      for (name, values) in request.headers { headers[name] = .array(values.map(JSONValue.string)) }
      result["Header"] = .object(headers)
    case .grpc:
      texts["GRPC"] = "\(request.address)/\(request.grpcService)"
      result["GRPCUseTLS"] = .bool(request.usesTLS)
    case .script:
      texts["Interval"] = nil
      // The client runs the script and reports to a TTL check. The margin keeps a late result from expiring it.
      texts["TTL"] = GoDuration.text(check.interval + .seconds(31))
    }
    result["TLSSkipVerify"] = .bool(!request.verifiesCertificate)
    for (key, text) in texts where !text.isEmpty { result[key] = .string(text) }
    let counts = [
      ("SuccessBeforePassing", block.successesBeforePassing), ("FailuresBeforeCritical", block.failuresBeforeCritical),
      ("FailuresBeforeWarning", block.failuresBeforeWarning),
    ]
    for (key, count) in counts where count > 0 { result[key] = .integer(Int64(count)) }
    return result
  }
}
