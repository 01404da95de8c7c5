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
  /// Tells two versions of the service apart. It is the same in every process.
  let revision: Int
  /// The bodies of `/v1/agent/check/update` for script checks, by their IDs.
  private(set) var results: NameMap<JSONValue> = [:]
  /// A deployment, a restart or `check_restart` depends on Consul's verdict, so it must not be late.
  var isWatched = false

  /// The `Meta` key that distinguishes this client's services from others on the same Consul agent.
  static let ownerKey = "nomadd-node"
  /// The `Meta` key by which a client that has lost its node ID knows the services that it had before.
  static let installationKey = "nomadd-installation"
  /// Consul 1.7.3 refuses a service with more keys.
  private static let metaKeysMax = 64
  /// Distinguishes this client's checks from those that others have added to its services.
  static let checkPrefix = "_nomad-check-"

  init(_ service: OfferedService, _ block: ServiceBlock, _ preparation: TaskPreparation, text: (String) -> String) {
    id = service.id
    allocation = service.owner.allocation
    let isCanary = preparation.allocation.health?.isCanary == true && !block.canaryMeta.isEmpty
    var meta: JSONObject = ["external-source": "nomad"]
    for (key, value) in isCanary ? block.canaryMeta : block.meta { meta[text(key)] = .string(text(value)) }
    meta[Self.ownerKey] = .string(preparation.host.nodeID)
    if meta.members.count < Self.metaKeysMax, let mark = Self.installationMark(of: preparation.host) {
      meta[Self.installationKey] = .string(mark)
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
      "Address": .string(service.address), "Port": .integer(Int64(service.port)), "Meta": .object(meta),
      "EnableTagOverride": .bool(block.allowsTagOverride), "TaggedAddresses": .object(addresses),
      "Weights": weights,
    ]
    if !block.kind.isEmpty { definition["Kind"] = .string(block.kind) }
    self.definition = definition
    checks = NameMap(
      zip(service.checks, block.checks).map { check, block in
        let definition = Self.definition(check, block)
        let suffix = String(Self.checksum(JSONValue.object(definition).text()), radix: 16)
        return (name: "\(Self.checkPrefix)\(check.id).\(suffix)", value: definition)
      })
    revision = Self.checksum(JSONValue.object(definition).text() + checks.names.joined())
  }

  var tags: JSONValue? { definition["Tags"] }
  var allowsTagOverride: Bool { definition["EnableTagOverride"] == true }

  /// The value of `installationKey`. It is a checksum, because whoever may find a service can read it.
  static func installationMark(of host: TaskHost) -> String? {
    host.installation.isEmpty ? nil : String(checksum(host.installation), radix: 16)
  }

  /// The ID of a check without the checksum of its definition, which is how earlier versions of nomadd registered it.
  static func formerID(ofCheck id: String) -> String { String(id.prefix { $0 != "." }) }

  /// Whether an entry of `/v1/agent/services` is this service. Consul 1.7.3 adds tagged addresses of its own, and
  /// leaves out what is empty.
  func isListed(as listed: JSONValue) -> Bool {
    let addresses = definition["TaggedAddresses"]?.object?.members ?? []
    return (listed["Service"] ?? listed["Name"]) == definition["Name"]
      && ["Address", "Meta", "Weights", "EnableTagOverride"].allSatisfy { listed[$0] == definition[$0] }
      && listed["Port"]?.integer ?? 0 == definition["Port"]?.integer
      && listed["Kind"]?.string ?? "" == definition["Kind"]?.string ?? ""
      && (allowsTagOverride || listed["Tags"]?.array ?? [] == tags?.array)
      && addresses.allSatisfy { listed["TaggedAddresses"]?[$0.name] == $0.value }
  }

  mutating func note(_ outcome: CheckOutcome, of check: ServiceCheck) {
    let status = outcome.problem == nil ? "passing" : outcome.isWarning ? "warning" : "critical"
    guard let id = checks.names.first(where: { Self.formerID(ofCheck: $0) == Self.checkPrefix + check.id }) else {
      return
    }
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
    Int(text.utf8.reduce(0xCBF2_9CE4_8422_2325 as UInt64) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 } >> 1)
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
