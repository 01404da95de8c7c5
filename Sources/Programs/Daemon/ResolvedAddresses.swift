import Base
import Configuration
import Reactor

/// The addresses of an agent with every name looked up. Names are looked up once, at start.
package struct ResolvedAddresses {
  package var bindHTTP: [SocketAddress]
  package var bindRPC: SocketAddress
  var bindSerf: SocketAddress
  package var advertiseHTTP: SocketAddress
  var advertiseRPC: SocketAddress
  var advertiseSerf: SocketAddress

  package init(_ configuration: AgentConfiguration) throws(StartFailure) {
    func address(_ endpoint: HostAndPort, _ what: String) throws(StartFailure) -> SocketAddress {
      switch endpoint {
      case .address(let address): return address
      case .name(let name, let port):
        guard let host = HostSystem.firstAddress(of: name) else {
          throw StartFailure(
            sentence: "\(what): the name \"\(name)\" does not resolve; give an IP address or repair the name service")
        }
        return SocketAddress(host, port: port)
      }
    }
    // A client serves neither RPC nor gossip, so their names need not resolve.
    func serverAddress(_ endpoint: HostAndPort, _ what: String) throws(StartFailure) -> SocketAddress {
      guard !configuration.isServer, case .name(let name, let port) = endpoint else {
        return try address(endpoint, what)
      }
      return SocketAddress(HostSystem.firstAddress(of: name) ?? .loopback, port: port)
    }
    bindHTTP = []
    for endpoint in configuration.bind.http { bindHTTP.append(try address(endpoint, "addresses.http")) }
    bindRPC = try serverAddress(configuration.bind.rpc, "addresses.rpc")
    bindSerf = try serverAddress(configuration.bind.serf, "addresses.serf")
    advertiseHTTP = try address(configuration.advertise.http, "advertise.http")
    advertiseRPC = try serverAddress(configuration.advertise.rpc, "advertise.rpc")
    advertiseSerf = try serverAddress(configuration.advertise.serf, "advertise.serf")
  }
}
