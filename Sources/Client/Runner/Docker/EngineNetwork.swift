import Base
import Client
import HTTP
import Mesh
import Workload

/// The engine's network for the containers of the private network. It is looked for before each container, because
/// `docker system prune` removes it while it is empty.
final class EngineNetwork {
  static let name = "nomadd"
  /// Docker 28 and later would drop what other hosts send to a container. `PrivateFirewall` protects it instead.
  private static let openMode = "nat-unprotected"

  /// Docker 20.10.24 can make two networks of one name if it is asked twice at once.
  private let steps = SerialSteps()

  /// Makes the network unless it exists with this subnet.
  func provide(
    _ subnet: PrivateNetwork.Subnet, on engine: DockerEngine, isPodman: Bool,
    completion: @escaping (TaskFailure?) -> Void
  ) {
    let finish = { [steps] (result: Result<HTTPResponse, HTTPRequestFailure>) in
      completion(
        result.failure.map {
          TaskFailure(.driver, "cannot make the engine's network \(Self.name.quoted): \($0.text)", isFinal: false)
        })
      steps.next()
    }
    let create = {
      let path = isPodman ? "/v4.0.0/libpod/networks/create" : "/networks/create"
      engine.sendRequest("POST", path, isPodman ? Self.podman(subnet) : Self.docker(subnet, mode: Self.openMode)) {
        // Docker 27 knows the option but not this value, and does not need it. Earlier versions ignore the option.
        guard $0.failure?.text.contains(Self.openMode) == true else { return finish($0) }
        engine.sendRequest("POST", path, Self.docker(subnet, mode: "nat"), completion: finish)
      }
      return
    }
    steps.enqueue {
      engine.sendRequest("GET", "/networks/\(Self.name)") { found in
        if found.failure?.status == 404 { return create() }
        let present = found.json?["IPAM"]?["Config"]?.array?.first?["Subnet"]?.string
        guard found.failure == nil, present != subnet.containers else { return finish(found) }
        engine.sendRequest("DELETE", "/networks/\(Self.name)") { $0.failure == nil ? create() : finish($0) }
      }
    }
  }

  private static func docker(_ subnet: PrivateNetwork.Subnet, mode: String) -> JSONValue {
    let range: JSONValue = ["Subnet": .string(subnet.containers), "Gateway": .string("\(subnet.container(1))")]
    let options: JSONValue = [
      "com.docker.network.bridge.name": .string(PrivateDevice.containers),
      "com.docker.network.driver.mtu": .string("\(PrivateDevice.mtu)"),
      "com.docker.network.bridge.gateway_mode_ipv4": .string(mode),
    ]
    return ["Name": .string(name), "CheckDuplicate": true, "IPAM": ["Config": [range]], "Options": options]
  }

  /// Podman's Docker API would start a name server where the client's listens.
  private static func podman(_ subnet: PrivateNetwork.Subnet) -> JSONValue {
    let range: JSONValue = ["subnet": .string(subnet.containers), "gateway": .string("\(subnet.container(1))")]
    return [
      "name": .string(name), "network_interface": .string(PrivateDevice.containers), "dns_enabled": false,
      "subnets": [range], "options": ["mtu": .string("\(PrivateDevice.mtu)")],
    ]
  }
}
