import Base
import JSON
import Wire
import Workload

/// A service as registered with a Consul agent. Consul runs the checks too, so they continue while this agent is down.
public struct ConsulService: Hashable, Sendable {
  public let id: String
  /// The body of `/v1/agent/service/register`.
  public let registration: JSONValue
  /// The bodies of `/v1/agent/check/update` for script checks, by their IDs.
  public var results: NameMap<JSONValue> = [:]

  /// The `Meta` key that distinguishes this client's services from others on the same Consul agent.
  public static let ownerKey = "nomadd-node"

  init(_ service: OfferedService, _ block: DriverValue, _ preparation: TaskPreparation, text: (DriverValue) -> String) {
    id = service.id
    let isCanary = preparation.allocation.health?.isCanary == true && !block["CanaryMeta"].members.isEmpty
    var meta: JSONObject = ["external-source": "nomad"]
    for (key, value) in block[isCanary ? "CanaryMeta" : "Meta"].members { meta[key] = .string(text(value)) }
    meta[Self.ownerKey] = .string(preparation.host.nodeID)
    var addresses = JSONObject()
    for (key, value) in block["TaggedAddresses"].members {
      let address = SocketAddress(text(value))
      addresses[key] = [
        "Address": .string(address.map { "\($0.host)" } ?? text(value)),
        "Port": .integer(Int64(address?.port ?? service.port)),
      ]
    }
    let weights: JSONValue = [
      "Passing": .integer(block["Weights"]["Passing"].int64 ?? 1),
      "Warning": .integer(block["Weights"]["Warning"].int64 ?? 1),
    ]
    let checks = zip(service.checks, block["Checks"].elements).map(Self.definition)
    registration = [
      "ID": .string(id), "Name": .string(service.name), "Tags": .array(service.tags.map(JSONValue.string)),
      "Address": .string(service.address), "Port": .integer(Int64(service.port)), "Meta": .object(meta),
      "EnableTagOverride": .bool(block["EnableTagOverride"].isTrue), "TaggedAddresses": .object(addresses),
      "Weights": weights, "Checks": .array(checks),
    ]
  }

  mutating func note(_ outcome: CheckOutcome, of check: ServiceCheck) {
    let status = outcome.problem == nil ? "passing" : outcome.isWarning ? "warning" : "critical"
    results["_nomad-check-\(check.id)"] = ["Status": .string(status), "Output": .string(outcome.output(of: .script))]
  }

  /// Empty fields are omitted, because older agents reject unknown fields.
  private static func definition(_ check: ServiceCheck, _ block: DriverValue) -> JSONValue {
    let request = check.request
    var result = JSONObject()
    var texts: NameMap<String> = [
      "CheckID": "_nomad-check-\(check.id)", "Name": check.name, "Notes": block["Notes"].string,
      "Status": block["InitialStatus"].string, "Interval": GoDuration.text(check.interval),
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
    for key in ["SuccessBeforePassing", "FailuresBeforeCritical", "FailuresBeforeWarning"] {
      if let count = block[key].int64, count > 0 { result[key] = .integer(count) }
    }
    return .object(result)
  }
}
