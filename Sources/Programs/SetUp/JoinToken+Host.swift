import Base
import Configuration
import Crypto
import Daemon
import Durable
import Flags
import Joining
import Reactor

extension JoinToken {
  /// Reads a token from the command line, or with `-` from standard input.
  init(argument: String) throws(JoinFailure) {
    try self.init((argument == "-" ? readLine() ?? "" : argument).filter { !$0.isWhitespace })
  }

  /// Looks up the servers that the token names.
  func servers() throws(StartFailure) -> [SocketAddress] {
    let found = addresses.compactMap { text -> SocketAddress? in
      switch try? HostAndPort(text, defaultPort: AgentConfiguration.defaultRPCPort) {
      case .address(let address): address
      case .name(let name, let port): HostSystem.firstAddress(of: name).map { SocketAddress($0, port: port) }
      case nil: nil
      }
    }
    guard !found.isEmpty else {
      throw StartFailure(
        sentence: "\(addresses.joined(separator: ",").quoted) at the end of the token is no address, and no name "
          + "that resolves here; put the address of a server after the @")
    }
    return found
  }
}

extension ServerSecrets {
  /// Creates a join token. `addresses` default to this server's. Normally the leader counts a token's uses. With
  /// `needsNoLeader`, one server counts them in a file: the first server before the cluster has formed, and this one
  /// afterwards.
  func token(
    of authority: ClusterAuthority, for role: PeerIdentity.Role, uses: Int, life: Interval, addresses: [String],
    needsNoLeader: Bool
  ) throws -> JoinToken {
    guard addresses.count <= JoinToken.addressesMax else {
      throw FlagError.misuse("name at most \(JoinToken.addressesMax) addresses")
    }
    let usual = AgentConfiguration.defaultRPCPort
    let endpoints =
      addresses.isEmpty ? [configuration.advertise.rpc] : try addresses.map { try HostAndPort($0, defaultPort: usual) }
    let isBound = needsNoLeader && hasFormed && !SmallFile.exists(usesFile.path)
    let server = isBound ? try configuration.serverIdentity()?.id : nil
    let expiry = WallTime(unixNanoseconds: Loop.wallNow().unixNanoseconds + life.nanoseconds)
    return try authority.token(
      for: role, uses: UInt8(clamping: uses), until: expiry, beforeQuorum: needsNoLeader && !isBound,
      addresses: endpoints.map { $0.port == usual ? $0.host.description : $0.description }, boundTo: server)
  }
}
