import Base
import RPC
import Wire

/// Why a registration or a heartbeat failed at an address, with messages for the operator.
struct ServerFailure: Hashable, Sendable {
  enum Cause: Hashable, Sendable {
    case call(RPCFailure)
    /// The server's error text.
    case refusal(String)
    case port(PortProbes.ProbeResult)
    /// Nil if the other cluster does not send its ID.
    case otherCluster(ClusterMismatch?)
  }

  let address: SocketAddress
  var cause: Cause

  /// Address and cause.
  var text: String { "\(address): \(reason)" }

  private var reason: String {
    switch cause {
    case .call(.dial(.refused)): "connection refused"
    case .call(.dial(.timedOut)): "no answer to the attempt to connect"
    case .call(.dial(.unreachable)): "no route to host"
    case .call(.dial(.local)): "this host cannot open a connection to it"
    case .call(.dial(.tls(let failure, _))): "\(failure)"
    case .call(.dial), .call(.ended), .call(.noStream): "the connection was closed without an answer"
    case .call(.timedOut): "connected, but no answer within \(Int(ClientTiming.callTimeout.seconds)) s"
    case .call(.malformed): "the answer cannot be decoded"
    case .call(.tooManyCalls): "too many outstanding calls"
    case .refusal(let text): text
    case .port(.gossip): "this is a gossip port, not an RPC port"
    case .port(.http): "this is an HTTP port, not an RPC port"
    case .port(.https): "this is an HTTPS port, not an RPC port"
    case .port(.tls): "this server demands TLS"
    case .port(.client): "the agent there is a client, not a server"
    case .port(.otherProtocol), .port(.nothing): "this is not an RPC port"
    case .otherCluster(let other?): "it is a server of another cluster (\(other.cluster))"
    case .otherCluster(nil): "it does not know this node, and is not among the servers of its cluster"
    }
  }

  /// Advice for the operator; empty if the cause needs none.
  func remedy(region: String) -> String {
    let standardAddress = SocketAddress(address.host, port: StandardPort.rpc)
    let portAdvice =
      address == standardAddress
      ? "use the port from the server's ports.rpc setting" : "name the server's RPC port, usually \(standardAddress)"
    switch cause {
    case .call(.dial(.refused)):
      return "start the server there, or check its bind_addr" + (address == standardAddress ? "" : "; " + portAdvice)
    case .call(.dial(.timedOut)), .call(.dial(.unreachable)):
      return "check the address, that its host is up, and that firewalls let TCP port \(address.port) through"
    case .call(.dial(.local)): return "check this host's network, bind_addr and limit of open files"
    case .call(.dial(.tls(let failure, _))): return failure.remedy
    case .call(.tooManyCalls): return ""
    case .call:
      return "see the log of the server, and of any proxy on the way"
        + (address == standardAddress ? "" : "; " + portAdvice)
    case .port(.tls):
      return "run `nomadd join` here, or give this client the cluster's secret, or a certificate and tls.rpc"
    case .port(.client): return "list only servers in servers and retry_join; clients do not relay for each other"
    case .port: return portAdvice
    case .otherCluster:
      return "a client stays with its own cluster while it has tasks, or while any of its configured servers may still "
        + "be that cluster's; correct the address, or, to move the client, drain it and run `nomadd join` on it with a "
        + "token of the other cluster, or, where there are no ACLs, `nomad node config -update-servers \(address)`"
    case .refusal(let text) where RPCErrorCode(parsing: text) == .noPathToRegion:
      return "this client has region = \"\(region)\"; set it to the region of its servers"
    case .refusal(let text) where RPCErrorCode(parsing: text)?.isLeaderless == true:
      return "the client keeps trying and its tasks keep running; `nomad operator quorum` on a server says why"
    case .refusal(let text) where RPCErrorCode(parsing: text) == .nodeSecretMismatch:
      return "the servers know this node ID with another secret; `nomad node status` shows which host has it. If "
        + "this disk is a copy or was put back to an earlier state, make it a new node: run `nomadd join`, or stop "
        + "the agent, remove client/client-state from its data directory, and start it again"
    case .refusal: return ""
    }
  }
}
