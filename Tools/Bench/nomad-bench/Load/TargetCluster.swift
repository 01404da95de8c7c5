import APIClient
import Base
import Crypto
import Descriptors
import Flags
import Glibc
import HTTP
import Reactor

/// The cluster that `nomad` would talk to: its servers, and how to get into them.
struct TargetCluster {
  struct Server {
    let name: String
    let address: SocketAddress
    /// Such as `nomadd` or `Nomad 1.11.3`.
    let program: String
    /// The version of Nomad that it is, or follows.
    let build: String
    /// `limits.rpc_max_conns_per_client`; 0 for none. The default is assumed if the server cannot be asked.
    var connectionsPerAddress = 100
  }

  /// An HTTP API that answers.
  struct API {
    /// Nil for a proxy or a client agent.
    let server: String?
    let address: SocketAddress
    let client: APIClient

    var handshake: TLSHandshake? {
      let name = client.tls.serverName.isEmpty ? client.address.host : client.tls.serverName
      return client.address.scheme == "https" ? .dialHost(name: name, verifies: client.tls.verifies) : nil
    }
  }

  private static let settings: [(variable: String, flag: String, value: String, help: String)] = [
    ("NOMAD_ADDR", "address", "<url>", "HTTP address of any agent."),
    ("NOMAD_REGION", "region", "<name>", "The region, if it is not that agent's."),
    ("NOMAD_TOKEN", "token", "<secret>", "A management token."),
    ("NOMAD_CACERT", "ca-cert", "<path>", "The cluster's CA."),
    ("NOMAD_CLIENT_CERT", "client-cert", "<path>", "Certificate, such as one of 'nomad tls cert create -client'."),
    ("NOMAD_CLIENT_KEY", "client-key", "<path>", "Its key."),
    ("NOMAD_TLS_SERVER_NAME", "tls-server-name", "<name>", "Name expected in the agent's certificate."),
  ]
  static let options = settings.map { Option($0.flag, .string, $0.value, "\($0.help) Overrides \($0.variable).") }

  let region: String
  /// What the command line overrides, as environment variables.
  private(set) var overrides: [String: String] = [:]
  /// Neither of these is empty.
  private(set) var servers: [Server] = []
  private(set) var apis: [API] = []
  private var client: APIClient
  /// The configuration of the agent at the given address.
  private let agent: JSONValue
  /// Its name in gossip, if it is a server.
  private let memberName: String
  /// That of a server, if one can be asked.
  private var serverConfiguration: JSONValue?

  /// `url` takes the place of `-address`.
  init(_ flags: Flags, url: String? = nil) throws {
    for setting in Self.settings { overrides[setting.variable] = flags.ifGiven(setting.flag, flags.string) }
    if let url { overrides["NOMAD_ADDR"] = url }
    client = try Self.makeClient(overrides)
    let own: JSONValue = try Self.get("/v1/agent/self", from: client)
    agent = own["config"] ?? .null
    memberName = own["member"]?.text("Name") ?? ""
    region = client.region.isEmpty ? agent.text("Region") : client.region
    client.region = region
    if hasACLs, try Self.get("/v1/acl/token/self", from: client).text("Type") != "management" {
      throw BenchFailure("this token cannot create a namespace and a node pool; \(Self.tokenRemedy)")
    }
    for member in try Self.get("/v1/agent/members", from: client).rows("Members") { add(member) }
    guard !servers.isEmpty else { throw BenchFailure("\(self.url) knows no live server of region \(region.quoted)") }
    servers.sort { $0.name < $1.name }
    guard apis.isEmpty else { return }
    guard let host = IPAddress(client.address.host) ?? HostSystem.firstAddress(of: client.address.host) else {
      throw BenchFailure("no server's HTTP port answers from here; run this on a server")
    }
    apis = [API(server: nil, address: SocketAddress(host, port: client.address.port), client: client)]
  }

  var url: String { client.address.text }
  var hasACLs: Bool { agent["ACL"]?.flag("Enabled") == true }
  var wantsIntroductions: Bool { serverConfiguration?["Server"]?["ClientIntroduction"]?.text("Enforcement") != "none" }

  /// Nil if the RPC ports have no TLS.
  var handshake: TLSHandshake? {
    guard let tls = agent["TLSConfig"], tls.flag("EnableRPC") else { return nil }
    return .dialServer(region: tls.flag("VerifyServerHostname") ? region : nil, orPlain: false)
  }

  /// With `forFleet`, the context has a certificate that the RPC ports accept.
  func makeTLSContext(forFleet: Bool) throws -> TLSContext {
    let credentials = forFleet && handshake != nil ? try fleetCredentials() : client.tls.credentials
    return try TLSContext(trusting: client.tls.authorities, showing: credentials)
  }

  /// Without a name, it is the server at the given address, or else the first.
  func server(named name: String?) throws(BenchFailure) -> Server {
    guard let name else { return servers.first { $0.name == memberName } ?? servers[0] }
    guard let server = servers.first(where: { [name, name + "." + region].contains($0.name) }) else {
      throw BenchFailure("no live server is named \(name.quoted); see 'nomad server members'")
    }
    return server
  }

  /// Runs `body` with a namespace and a node pool of its own, and then removes them with all that is in them. If this
  /// process is killed, another does that.
  func withScope(_ body: (RunScope, inout RandomSource) throws -> Void) throws {
    var random = RandomSource(seed: try Loop.randomSeed())
    let scope = RunScope(using: &random)
    let standby = try CleanCommand.startStandby(for: scope, in: self)
    let outcome = Result {
      let record = scope.record(region: region, host: CleanCommand.host, pid: getpid())
      for kind in ["namespace", "node/pool"] {
        do throws(ClientError) {
          _ = try client.send("POST", "/v1/\(kind)/\(scope.name)", body: Array(record.utf8))
        } catch {
          throw BenchFailure(error.text)
        }
      }
      try body(scope, &random)
    }
    let loop = try BenchLoop(tls: makeTLSContext(forFleet: false))
    defer { loop.end() }
    try CleanCommand.remove(scope, through: APIPool(self, on: loop), on: loop, ProgressLine(on: loop))
    kill(standby, SIGKILL)
    try outcome.get()
  }

  // MARK: Finding

  private static let localRemedy = "or run this as root on a server, and name no address"
  private static let tokenRemedy = "set NOMAD_TOKEN to a management token, or run this as root on a server"

  private static func makeClient(_ overrides: [String: String]) throws -> APIClient {
    let namesAgent = overrides["NOMAD_ADDR"] ?? environment("NOMAD_ADDR") ?? "" != ""
    let local = namesAgent ? [:] : variablesOfLocalAgent(environment)
    do {
      let text = local[Invitation.variable] ?? environment(Invitation.variable) ?? ""
      let invitation = namesAgent || text.isEmpty ? nil : try Invitation(text)
      let defaults = invitation?.variables ?? local
      func setting(_ name: String) -> String { overrides[name] ?? environment(name) ?? defaults[name] ?? "" }
      var client = try APIClient(
        address: Address(namesAgent ? setting("NOMAD_ADDR") : defaults["NOMAD_ADDR"] ?? Address.default),
        token: setting("NOMAD_TOKEN"), transport: exchangeOverTCP, tls: CommandTLS(setting: setting))
      client.region = setting("NOMAD_REGION")
      client.credentials = setting("NOMAD_HTTP_AUTH")
      client.timeouts = RequestTimeouts(connect: 10, read: 20)
      guard let invitation else { return client }
      if !invitation.authorities.isEmpty { client.tls.authorities = client.tls.authorities ?? invitation.authorities }
      client.address = try Address(invitation.locatingServer(like: client).address)
      return client
    } catch let error as ClientError {
      throw BenchFailure(error.text)
    } catch let error as SystemError {
      throw BenchFailure(error.text)
    } catch let error as Address.Failure {
      throw BenchFailure("the address is not valid: \(error.text)")
    }
  }

  private static func get(_ path: String, from client: APIClient) throws(BenchFailure) -> JSONValue {
    do { return try client.get(path) } catch {
      let remedy =
        switch error.code {
        case _ where error.isPermissionDenied: tokenRemedy
        case .httpsRequired: "set an https:// NOMAD_ADDR and NOMAD_CACERT; \(localRemedy)"
        case .handshakeRejected:
          "check the HTTP port, NOMAD_CACERT, NOMAD_TLS_SERVER_NAME and NOMAD_CLIENT_CERT; \(localRemedy)"
        case .noLeader, .noPathToRegion: "see 'nomad server members'"
        default: "set NOMAD_ADDR to an agent's HTTP address, whose port is usually 4646"
        }
      throw BenchFailure("\(error.text); \(remedy)")
    }
  }

  private mutating func add(_ member: JSONValue) {
    guard let tags = member["Tags"], tags.text("region") == region, member.text("Status") == "alive",
      let host = IPAddress(tags.text("rpc_addr")) ?? IPAddress(member.text("Addr")),
      let port = UInt16(tags.text("port"))
    else { return }
    var server = Server(
      name: member.text("Name"), address: SocketAddress(host, port: port),
      program: tags["nomadd"] == nil ? "Nomad \(tags.text("build"))" : "nomadd", build: tags.text("build"))
    // Servers do not announce their HTTP ports, so the two likely ones are tried. A wrong guess is no error.
    for candidate in Set([port &- 1, client.address.port]).sorted().map({ SocketAddress(host, port: $0) }) {
      guard let address = try? Address("\(client.address.scheme)://\(candidate)") else { continue }
      var direct = APIClient(address: address, transport: client.transport, tls: client.tls)
      direct.tls.serverName = PeerIdentity.Role.server.name(in: region)
      direct.timeouts = RequestTimeouts(connect: 5, read: 10)
      // The token goes only to a port that has answered like an agent.
      guard (try? direct.get("/v1/regions"))?.array?.contains(.string(region)) == true else { continue }
      direct.token = client.token
      guard let own = try? direct.get("/v1/agent/self"), own["member"]?["Tags"]?["id"] == tags["id"] else { continue }
      serverConfiguration = own["config"]
      if let limit = own["config"]?["Limits"]?["RPCMaxConnsPerClient"]?.integer {
        server.connectionsPerAddress = Int(limit)
      }
      apis.append(API(server: server.name, address: candidate, client: direct))
      break
    }
    servers.append(server)
  }

  // MARK: The fleet's certificate

  private func fleetCredentials() throws -> TLSContext.Credentials {
    if let given = client.tls.credentials {
      let isAgent = [.client, .server].contains { given.chain[0].identity.isNamed($0, of: region) }
      if isAgent || agent["TLSConfig"]?.flag("VerifyServerHostname") == false { return given }
    }
    // These files are missing or unreadable except for root on the agent's host, as the error below says.
    if let credentials = (try? issueCredentials()) ?? (try? credentialsOfAgent()) { return credentials }
    throw BenchFailure(
      "simulated clients need a certificate for \(PeerIdentity.Role.client.name(in: region)); run this as root on a "
        + "server, or give one with -client-cert and -client-key ('nomad tls cert create -client' makes them)")
  }

  /// Signs a client's certificate with the CA of `nomadd init`. Its key never leaves this process.
  private func issueCredentials() throws -> TLSContext.Credentials? {
    let pem = try Self.read((agent["Server"]?.text("DataDir") ?? "") + "/ca-key.pem")
    let authority = try CertificateAuthority(certificate: Certificate(pem: pem), key: PrivateKey(pem: pem))
    let key = try PrivateKey.generate()
    let start = WallTime(unixNanoseconds: Loop.wallNow().unixNanoseconds - Interval.hours(1).nanoseconds)
    let certificate = try authority.issue(
      to: key.publicKey, names: [PeerIdentity.Role.client.name(in: region)], from: start, for: .hours(7 * 24))
    return try verified([certificate], key)
  }

  /// A client agent's key is never borrowed, because the servers tie it to that agent's node.
  private func credentialsOfAgent() throws -> TLSContext.Credentials? {
    guard agent["Server"]?.flag("Enabled") == true, let tls = agent["TLSConfig"] else { return nil }
    return try verified(
      Certificate.all(inPEM: Self.read(tls.text("CertFile"))), PrivateKey(pem: Self.read(tls.text("KeyFile"))))
  }

  /// Throws if the files of this host belong to another cluster.
  private func verified(_ chain: [Certificate], _ key: PrivateKey) throws -> TLSContext.Credentials? {
    try chain[0].verify(against: client.tls.authorities ?? [], through: Array(chain.dropFirst()), at: Loop.wallNow())
    return TLSContext.Credentials(chain: chain, key: key)
  }

  private static func read(_ path: String) throws -> String { String(decoding: try readFile(path), as: UTF8.self) }
}
