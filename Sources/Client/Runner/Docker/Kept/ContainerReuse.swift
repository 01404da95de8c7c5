import Base
import Client
import Crypto
import HTTP
import Reactor

/// Lets a Compose service run again in the container of its last run, which has the files that it has written there.
struct ContainerReuse {
  /// The body of `POST /containers/create`, with `label`.
  let body: JSONValue
  private let mark: String

  /// Marks a container that stays after its exit. Its value stands for all settings but the address.
  static let label: String = "nomadd.settings"

  init(_ given: JSONValue) {
    var object: JSONObject = given.object ?? JSONObject()
    var settings: JSONObject = object
    settings["NetworkingConfig"] = nil
    mark = (Digest.sha256.of(JSONValue.object(settings).serialized) ?? []).hexadecimal
    var labels: JSONObject = object["Labels"]?.object ?? JSONObject()
    labels[Self.label] = .string(mark)
    object["Labels"] = .object(labels)
    body = .object(object)
  }

  /// Answers like the request to create the container. One with other settings meets the conflict of names, as any
  /// leftover does.
  func create(named name: String, _ engine: DockerEngine) async throws -> Result<HTTPResponse, HTTPRequestFailure> {
    func post(_ path: String, _ body: JSONValue) async throws -> Result<HTTPResponse, HTTPRequestFailure> {
      try await callback { engine.sendRequest("POST", path, body, completion: $0).cancel }
    }
    let found = try await engine.response("GET", "/containers/\(name)/json")
    guard found.isSuccessOrNotFound else { return found }
    guard let former: JSONValue = found.json, former["Config"]?["Labels"]?[Self.label]?.string == mark,
      former["State"]?["Running"]?.bool == false, let id: JSONValue = former["Id"]
    else { return try await post("/containers/create?name=\(name)", body) }
    // Its address may have passed to another task, and its network may have been made anew.
    for endpoint in body["NetworkingConfig"]?["EndpointsConfig"]?.object?.members ?? [] {
      let network: String = "/networks/\(endpoint.name.percentEncoded())"
      // This fails if it is not connected, and any other cause also fails the next request.
      _ = try await post(network + "/disconnect", ["Container": id, "Force": true])
      let joined = try await post(network + "/connect", ["Container": id, "EndpointConfig": endpoint.value])
      if joined.failure?.isUnanswered == true { return joined }
      if joined.failure != nil { return try await post("/containers/create?name=\(name)", body) }
    }
    return found
  }
}
