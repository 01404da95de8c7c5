import Configuration
import HTTP
import RPC

/// The `limits` block as the machines take it.
extension LimitSettings {
  var streams: StreamLimits {
    var result = StreamLimits()
    (result.total, result.perAddress, result.snapshotBytes) = (streamsMax, streamsPerClientMax, snapshotBytesMax)
    return result
  }

  var http: HTTPLimits {
    var result = HTTPLimits()
    result.connectionsPerAddress = httpConnectionsPerClientMax
    result.connections = max(result.connections, 4 * streamsMax)
    result.heldBytes += snapshotBytesMax - result.bodies.snapshotBytes
    (result.bodies.ordinaryBytes, result.bodies.snapshotBytes) = (httpBodyBytesMax, snapshotBytesMax)
    return result
  }

  /// For a server's port.
  func apply(to rpc: inout RPCConfiguration) {
    rpc.handshakeTimeout = rpcHandshakeTimeout
    rpc.connectionsPerAddress = rpcConnectionsPerClientMax
    // As in Nomad, 20 are left for calls that do not stream.
    rpc.streamingConnectionsPerAddress = rpcConnectionsPerClientMax - 20
    rpc.streams = streams
  }
}
