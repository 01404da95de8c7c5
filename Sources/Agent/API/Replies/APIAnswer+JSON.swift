import Base
import HTTP
import Wire
import Workload

private func sortedJSONObject(_ map: [String: String]) -> JSONValue {
  .object(
    JSONObject(
      members: map.sorted { $0.key < $1.key }.map { JSONObject.Member(name: $0.key, value: .string($0.value)) }))
}

extension AgentSelfAnswer {
  func json() throws(APIFailure) -> JSONValue {
    var converter = ReplyConverter(pretty: false, reserving: 512)
    let memberJSON: JSONValue
    do {
      try converter.convert(member.bytes.bytes, at: 0, as: ServerMember.shape)
      memberJSON = try JSONValue(parsing: converter.finish())
    } catch {
      throw APIFailure("this agent's member cannot be shown: \(error)")
    }
    let sections = stats.sorted { $0.key < $1.key }
    return [
      "config": configuration, "member": memberJSON,
      "stats": .object(
        JSONObject(members: sections.map { JSONObject.Member(name: $0.key, value: sortedJSONObject($0.value)) })),
    ]
  }
}

extension JoinAnswer {
  var json: JSONValue {
    [
      "error": .string(joined > 0 || errors.isEmpty ? "" : multipleErrors(errors)),
      "num_joined": .integer(Int64(joined)),
      "warning": .string(admitted.isEmpty ? "" : "Admitted \(admitted.joined(separator: ", ")), which runs no server"),
    ]
  }
}

extension HealthAnswer {
  var json: JSONValue {
    var object = JSONObject()
    if let client { object["client"] = client.json }
    if let server { object["server"] = server.json }
    return .object(object)
  }
}

extension HealthAnswer.Check {
  static func notEnabled(_ role: String) -> Self { Self(isHealthy: false, message: role + " not enabled") }

  var json: JSONValue {
    // The key order differs between the healthy and the unhealthy form, to match Nomad's responses.
    isHealthy
      ? ["message": .string(message), "ok": true]
      : ["ok": false, "message": .string(message)]
  }
}

extension KeyringAnswer {
  var json: JSONValue {
    let counts = keys.sorted { $0.key < $1.key }.map {
      JSONObject.Member(name: $0.key, value: .integer(Int64($0.value)))
    }
    return [
      "Keys": .object(JSONObject(members: counts)), "Messages": sortedJSONObject(messages),
      "NumNodes": .integer(Int64(nodes)),
    ]
  }
}
