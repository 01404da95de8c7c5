import APIClient
import Base
import Configuration
import Crypto
import Daemon
import Durable
import Flags
import Glibc
import Joining

extension SetUpDirectory {
  /// Uses the directory that `--config` names, or else the one in which `nomad` finds this host's agent. A command that
  /// `setsUp` an agent takes the user's default instead, which is the one that the service reads.
  init(_ flags: Flags, setsUp: Bool = false) throws(StartFailure) {
    let usual: String? = setsUp ? Self.usual?.path : directoryOfLocalAgent(environment)
    guard let given = flags.ifGiven("config", flags.string) ?? usual, !given.isEmpty else {
      throw StartFailure(sentence: "there is no directory for the configuration; name one with --config")
    }
    self.init(path: given.absolute)
    if SmallFile.exists(path), !SmallFile.directoryExists(path) {
      throw StartFailure(sentence: "\(path) is a file; --config must name a directory here")
    }
  }

  /// Resolves the agent configuration from the files on disk.
  func configuration(_ flags: Flags) throws(StartFailure) -> AgentConfiguration {
    guard unsafe access(path, R_OK | X_OK) == 0 else {
      throw StartFailure(
        sentence: errno == ENOENT
          ? "\(path) does not exist; run `nomadd init` or `nomadd join` first, or name the directory with --config"
          : "\(path) cannot be read; run this as the user who set the agent up, perhaps with sudo")
    }
    let data = flags.ifGiven("data-dir", flags.string).map { ["--data-dir", $0.absolute] } ?? []
    return try Self.resolve(agentArguments + data, files: DiskFiles())
  }

  static func resolve(_ words: [String], files: some ConfigurationFiles) throws(StartFailure) -> AgentConfiguration {
    switch resolveCommandLine(words, host: .forAgent(words), version: "", files: files) {
    case .run(let configuration, _): return configuration
    case .printAndExit(let text, _): throw StartFailure(sentence: text)
    }
  }
}

extension AgentConfiguration {
  /// Where programs on this host reach the agent's HTTP API.
  func localHTTPAddress() throws(StartFailure) -> SocketAddress {
    let bound = try ResolvedAddresses(self).bindHTTP
    var address = bound.first { $0.host.isUnspecified || $0.host.isLoopback } ?? bound[0]
    if address.host.isUnspecified { address.host = .loopback }
    return address
  }

  /// A client of the HTTP API of this host's agent.
  func localClient(token: String) throws -> APIClient {
    let variables = Dictionary(try commandEnvironment().map { ($0.name, $0.value) }) { $1 }
    return try APIClient(
      address: Address(variables["NOMAD_ADDR"] ?? ""), token: token, transport: exchangeOverTCP,
      tls: CommandTLS(setting: { variables[$0] ?? "" }))
  }

  /// The environment variables that point the CLI on this host at the agent.
  func commandEnvironment() throws(StartFailure) -> [(name: String, value: String)] {
    let address = try localHTTPAddress()
    guard tls.http else { return [("NOMAD_ADDR", "http://\(address)")] }
    var variables = [("NOMAD_ADDR", "https://\(address)"), ("NOMAD_CACERT", tls.caFile)]
    guard let own = try SmallFile(tls.certFile).certificate() else { return variables }
    if isServer, own.identity.isNamed(.server, of: region) {
      // Verify the server name. Otherwise a process with a client's certificate could listen on loopback and receive
      // the management token.
      variables.append(("NOMAD_TLS_SERVER_NAME", PeerIdentity.Role.server.name(in: region)))
    } else if !own.addresses.contains(address.host), let name = own.dnsNames.first {
      // Behind NAT, a client's certificate has the address that the server saw, so verify its DNS name instead.
      variables.append(("NOMAD_TLS_SERVER_NAME", name))
    }
    return variables
  }
}
