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

  /// Names the engine that has made the network. One of Docker 26 shows `openMode` under Docker 28, and is not open.
  private static let makerLabel = "nomadd.maker"

  /// Docker 20.10.24 can make two networks of one name if it is asked twice at once.
  private let steps = SerialSteps()

  /// Makes the network unless it exists with this subnet. One of another version of Docker is made anew while no
  /// container runs in it, as after an upgrade.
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
    let create = { (maker: String) in
      let path = isPodman ? "/v4.0.0/libpod/networks/create" : "/networks/create"
      let body = isPodman ? Self.podman(subnet) : Self.docker(subnet, mode: Self.openMode, maker: maker)
      engine.sendRequest("POST", path, body) {
        // Docker 27 knows the option but not this value, and does not need it. Earlier versions ignore the option.
        guard $0.failure?.text.contains(Self.openMode) == true else { return finish($0) }
        engine.sendRequest("POST", path, Self.docker(subnet, mode: "nat", maker: maker), completion: finish)
      }
      return
    }
    steps.enqueue {
      engine.sendRequest("GET", "/_ping") { ping in
        guard case .success(let response) = ping else { return finish(ping) }
        // Such as `Docker/28.5.2 (linux)`, of which the major version counts.
        let maker = isPodman ? "" : String((response.headers.first(named: "server") ?? "").prefix { $0 != "." })
        engine.sendRequest("GET", "/networks/\(Self.name)") { found in
          if found.failure?.status == 404 { return create(maker) }
          guard let network = found.json else { return finish(found) }
          let hasSubnet = network["IPAM"]?["Config"]?.array?.first?["Subnet"]?.string == subnet.containers
          let isCurrent = maker.isEmpty || network["Labels"]?[Self.makerLabel]?.string == maker
          if hasSubnet, isCurrent || network["Containers"]?.object?.members.isEmpty == false { return finish(found) }
          engine.sendRequest("DELETE", "/networks/\(Self.name)") {
            if $0.failure == nil { create(maker) } else { finish(hasSubnet ? found : $0) }
          }
        }
      }
    }
  }

  private static func docker(_ subnet: PrivateNetwork.Subnet, mode: String, maker: String) -> JSONValue {
    let range: JSONValue = ["Subnet": .string(subnet.containers), "Gateway": .string("\(subnet.container(1))")]
    let options: JSONValue = [
      "com.docker.network.bridge.name": .string(PrivateDevice.containers),
      "com.docker.network.driver.mtu": .string("\(PrivateDevice.mtu)"),
      "com.docker.network.bridge.gateway_mode_ipv4": .string(mode),
    ]
    return [
      "Name": .string(name), "CheckDuplicate": true, "IPAM": ["Config": [range]], "Options": options,
      "Labels": .object(JSONObject(members: [.init(name: makerLabel, value: .string(maker))])),
    ]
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
