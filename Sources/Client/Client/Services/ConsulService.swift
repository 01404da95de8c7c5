import Base
import JSON
import Wire
import Workload

/// A service as registered with a Consul agent. Consul runs the checks too, so they continue while this agent is down.
public struct ConsulService: Hashable, Sendable {
  /// Identifies the registration at the Consul agent.
  public let id: String
  /// The body of `/v1/agent/service/register`.
  public let registration: JSONValue
  /// The bodies of `/v1/agent/check/update` for script checks, by their IDs.
  public var results: NameMap<JSONValue> = [:]

  /// The `Meta` key that distinguishes this client's services from others on the same Consul agent.
  public static let ownerKey = "nomadd-node"

  init(_ service: OfferedService, _ block: ServiceBlock, _ preparation: TaskPreparation, text: (String) -> String) {
    id = service.id
    let isCanary = preparation.allocation.health?.isCanary == true && !block.canaryMeta.isEmpty
    var meta: JSONObject = ["external-source": "nomad"]
    for (key, value) in isCanary ? block.canaryMeta : block.meta { meta[key] = .string(text(value)) }
    meta[Self.ownerKey] = .string(preparation.host.nodeID)
    var addresses = JSONObject()
    for (key, value) in block.taggedAddresses {
      let address = SocketAddress(text(value))
      addresses[key] = [
        "Address": .string(address.map { "\($0.host)" } ?? text(value)),
        "Port": .integer(Int64(address?.port ?? service.port)),
      ]
    }
    let weights: JSONValue = [
      "Passing": .integer(block.weights?.passing ?? 1),
      "Warning": .integer(block.weights?.warning ?? 1),
    ]
    let checks = zip(service.checks, block.checks).map(Self.definition)
    registration = [
      "ID": .string(id), "Name": .string(service.name), "Tags": .array(service.tags.map(JSONValue.string)),
      "Address": .string(service.address), "Port": .integer(Int64(service.port)), "Meta": .object(meta),
      "EnableTagOverride": .bool(block.allowsTagOverride), "TaggedAddresses": .object(addresses),
      "Weights": weights, "Checks": .array(checks),
    ]
  }

  mutating func note(_ outcome: CheckOutcome, of check: ServiceCheck) {
    let status = outcome.problem == nil ? "passing" : outcome.isWarning ? "warning" : "critical"
    results["_nomad-check-\(check.id)"] = ["Status": .string(status), "Output": .string(outcome.output(of: .script))]
  }

  /// Empty fields are omitted, because older agents reject unknown fields.
  private static func definition(_ check: ServiceCheck, _ block: CheckBlock) -> JSONValue {
    let request = check.request
    var result = JSONObject()
    var texts: NameMap<String> = [
      "CheckID": "_nomad-check-\(check.id)", "Name": check.name, "Notes": block.notes,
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
    return .object(result)
  }
}
