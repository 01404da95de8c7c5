import Base
import Configuration
import Crypto
import Daemon
import Durable
import Flags
import Glibc
import Joining
import Reactor

extension JoinToken {
  /// A cloud may throttle a group of machines that start together, and nobody is there to repeat the command.
  private static let lookupPauses: [UInt32] = [0, 1, 3]

  /// Reads a token from the command line, or with `-` from standard input. `entries` of `retry_join` add to its
  /// addresses.
  init(argument: String, adding entries: [String] = []) throws(JoinFailure) {
    try self.init(argument == "-" ? readLine() ?? "" : argument)
    let gossipPort = ":4648"
    addresses += entries.map {
      $0.hasSuffix(gossipPort) && !$0.contains("=") ? String($0.dropLast(gossipPort.count)) : $0
    }
  }

  /// Looks up the RPC addresses of the servers that the token names.
  func servers() throws -> [SocketAddress] {
    let entries = try entries()
    let literal = entries.compactMap { if case .endpoint(.address(let address)) = $0 { address } else { nil } }
    guard literal.count < entries.count else { return literal }
    var failures: [String] = []
    for seconds in entries.contains(where: \.isDiscovered) ? Self.lookupPauses : [0] {
      sleep(seconds)
      // What serves as a server's `retry_join` may list gossip ports.
      let found = try discoverAddresses(of: entries) {
        terms.role == .server && $0.port == 4648 ? SocketAddress($0.host, port: AgentConfiguration.defaultRPCPort) : $0
      }
      failures = found.failures
      if found.addresses.isEmpty { continue }
      for failure in failures { printNote("Warning: " + failure) }
      return found.addresses
    }
    throw StartFailure(
      sentence: "the end of the token leads to no address; correct it, or put the address of a server after the @\n"
        + failures.joined(separator: "\n"))
  }

  fileprivate func entries() throws(StartFailure) -> [JoinEntry] {
    do { return try addresses.map { try JoinEntry($0, defaultPort: AgentConfiguration.defaultRPCPort) } } catch {
      throw StartFailure(sentence: "the end of the token is no address, and no entry of retry_join: \(error)")
    }
  }
}

extension SetUp {
  /// Saves the token's names and other entries as `retry_join`, in place of an earlier token's entry. They still lead
  /// to the cluster when all its present servers have been replaced.
  mutating func keepEntries(of token: JoinToken) throws {
    let isServer = token.terms.role == .server
    let lasting = try zip(token.addresses, token.entries()).filter { text, entry in
      // A port in a token is for RPC, and says nothing about the port for gossip.
      if case .endpoint(.name) = entry { !(isServer && text.contains(":")) } else { entry.isDiscovered }
    }.map(\.0)
    guard !lasting.isEmpty else { return }
    let path = token.terms.role.rawValue + ".server_join.retry_join"
    let others = try configuration(without: ["server.server_join.retry_join", path])
    let own = isServer ? others.serverJoin : others.clientJoin
    guard own.retry.isEmpty, own.start.isEmpty else {
      return printNote("Note: later starts use the retry_join in \(directory.path), not the end of the token.")
    }
    let list = options.list(path).filter { !$0.contains("=") && !lasting.contains($0) } + lasting
    options.remove(path)
    try options.set(path, list)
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
    let entries = try addresses.filter { try JoinEntry($0, defaultPort: usual).isDiscovered }
    guard entries.count <= 1 else { throw FlagError.misuse("name at most one provider=, exec= or file=") }
    let hosts = try addresses.filter { !entries.contains($0) }.map { try HostAndPort($0, defaultPort: usual) }
    let endpoints = addresses.isEmpty ? [configuration.advertise.rpc] : hosts
    // A cluster that a secret makes has no first server.
    let isBound = needsNoLeader && (hasFormed || authority.isFromSecret) && !SmallFile.exists(usesFile.path)
    let server = isBound ? try configuration.serverIdentity()?.id : nil
    let expiry = WallTime(unixNanoseconds: Loop.wallNow().unixNanoseconds + life.nanoseconds)
    return try authority.token(
      for: role, uses: UInt8(clamping: uses), until: expiry, beforeQuorum: needsNoLeader && !isBound,
      addresses: endpoints.map { $0.port == usual ? $0.host.description : $0.description } + entries, boundTo: server)
  }
}
