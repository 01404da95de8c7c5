import Base
import Flags
import Harness

/// The command line syntax of the two agents.
enum Dialect: String, CaseIterable {
  /// `COMMAND --config FILE`
  case nomadd
  /// `COMMAND -config=FILE`, where COMMAND ends in `agent`
  case nomad
}

/// The servers that each server joins.
enum JoinList: String, CaseIterable {
  /// The addresses of all servers.
  case all
  /// Only the address of the first server, also in its own list.
  case known
}

/// One experiment as described on the command line.
struct FormPlan {
  var command: [String]
  var dialect: Dialect
  var servers: Int
  var clients: Int
  var expect: Int
  var join: JoinList
  /// Start the first server, the one used by `JoinList.known`, after the others.
  var knownLast: Bool
  var stagger: Interval
  var failover: Bool
  /// Also time the first write, and run each round both without and with a secret.
  var comparesSecure: Bool
  var grows: Bool
  /// Use free ports on 127.0.0.1 instead of the default ports on separate addresses.
  var freePorts: Bool
  var settle: Interval
  var timeout: Interval
  var pollPause: Interval
  var retryInterval: String?
  var extraConfiguration: String

  init(_ flags: Flags) throws {
    command = try agentProgram(flags).split(separator: " ").map(String.init)
    dialect = Dialect(rawValue: flags.string("dialect")) ?? .nomadd
    servers = flags.integer("servers")
    clients = flags.integer("clients")
    expect = flags.ifGiven("expect", flags.integer) ?? servers
    knownLast = flags.bool("known-last")
    join = knownLast ? .known : JoinList(rawValue: flags.string("join")) ?? .all
    stagger = flags.duration("stagger")
    failover = flags.bool("failover")
    comparesSecure = flags.bool("secure")
    grows = flags.bool("grow")
    // An agent of this host has the default ports on all addresses.
    freePorts = flags.bool("free-ports") || (try? Loopback.address()) == nil
    settle = flags.duration("settle")
    timeout = flags.duration("timeout")
    pollPause = flags.duration("poll")
    retryInterval = flags.ifGiven("retry-interval", flags.string)
    extraConfiguration = try flags.ifGiven("extra-config", flags.string).map { try FileText.read($0) } ?? ""
    guard expect <= servers else {
      throw FlagError.misuse("-expect is larger than -servers, so no cluster would form")
    }
    if comparesSecure, dialect != .nomadd { throw FlagError.misuse("-secure needs nomadd, because it uses a secret") }
    if grows, clients == 0 { throw FlagError.misuse("-grow needs -clients, which are to learn of the new server") }
    if failover, servers < 3 { throw FlagError.misuse("-failover needs at least 3 servers to keep a quorum") }
  }

  /// Returns the agents in starting order: servers before clients, except for a known server that starts last.
  func settings(in directory: TemporaryDirectory) throws -> [LaunchSettings] {
    var servers: [LaunchSettings] = []
    for number in 1...self.servers { servers.append(try server(number, directory)) }
    let addresses = servers.map { freePorts ? "\($0.serfAddress)" : "\($0.address)" }
    let list = join == .all ? addresses : [addresses[0]]
    for index in servers.indices { servers[index].retryJoin = list }

    var agents = servers
    for number in 0..<clients {
      let known = servers[0]
      let address = freePorts ? "\(known.rpcAddress)" : "\(known.address)"
      agents.append(try agent("client\(number + 1)", .client(servers: [address]), directory))
    }
    if knownLast { agents.append(agents.removeFirst()) }
    return agents
  }

  /// A further server, which joins these.
  func newcomer(joining others: [LaunchSettings], in directory: TemporaryDirectory) throws -> LaunchSettings {
    var settings: LaunchSettings = try server(servers + 1, directory)
    settings.retryJoin = others.map { "\($0.serfAddress)" }
    return settings
  }

  private func server(_ number: Int, _ directory: TemporaryDirectory) throws -> LaunchSettings {
    var settings = try agent("server\(number)", .server(expect: expect), directory)
    settings.retryInterval = retryInterval
    return settings
  }

  private func agent(
    _ name: String, _ role: LaunchSettings.Role, _ directory: TemporaryDirectory
  ) throws -> LaunchSettings {
    let address = freePorts ? IPAddress.loopback : try Loopback.address()
    var settings = LaunchSettings(
      name: name, address: address, dataDirectory: try directory.makeDirectory(name), role: role)
    if freePorts {
      settings.ports = .init(
        http: try Loopback.freePort(), rpc: try Loopback.freePort(), serf: try Loopback.freePort())
    }
    settings.extra = extraConfiguration
    return settings
  }

  /// Returns the command line that starts the agent with this configuration file.
  func arguments(configuration: String) -> [String] {
    switch dialect {
    case .nomadd: command + ["--config", configuration]
    case .nomad: command + ["-config=\(configuration)"]
    }
  }
}
