import Base
import Client
import JSON
import Region
import Server

/// What an agent does in Consul for itself: it registers its ports, and looks for servers. The services of jobs are
/// synced by the client's `ConsulMachine`, which leaves these entries alone.
///
/// Calling order: `nextCall` after every input and at `deadline`, until it returns nil, and `handle` for each reply.
public struct AgentConsul: Sendable {
  private var registration: AgentRegistration
  var search: ServerSearch?
  /// Whether a failure is worth a warning: the operator has configured Consul, or it has answered.
  private var isExpected: Bool
  /// How the agent ends once its services are deregistered, and when it stops waiting for that.
  private var exit: (status: Int32, words: String?, deadline: Instant)?

  private static let withdrawalTimeout = Interval.seconds(2)

  /// Assign the result to `agent.consul` before the first turn. Without `isConfigured`, an absent Consul is not logged.
  public init(for agent: AgentMachine, services: [AgentService], isConfigured: Bool) {
    let settings = agent.settings.consul
    registration = AgentRegistration(services, at: agent.startedAt)
    isExpected = isConfigured
    // The client of a server learns of the other servers from its own.
    guard (agent.hasServer ? settings.server : settings.client).autoJoins else { return }
    search = ServerSearch(
      service: settings.server.serviceName, port: agent.hasServer ? .serf : .rpc,
      knowsAddresses: agent.server?.region.knowsPeers ?? agent.client?.knowsServers ?? false,
      isLocal: agent.server?.region.configuration.join.hasEntries == true, at: agent.startedAt)
  }

  var deadline: Instant? { exit?.deadline ?? earliest(registration.deadline, search?.deadline) }

  mutating func nextCall(at now: Instant) -> ConsulCall? { search?.nextCall() ?? registration.nextCall(at: now) }

  /// Reports that a reload has found another ACL token.
  public mutating func handleNewToken(at now: Instant) { registration.handleNewToken(at: now) }

  /// Returns the servers' addresses if the reply has news of them.
  mutating func handle(
    _ call: ConsulCall, _ reply: ConsulMachine.Reply, _ settings: AgentSettings, at now: Instant, effects: inout Effects
  ) -> [SocketAddress]? {
    log(call, reply, at: now, &effects.log)
    switch call {
    case .listServices, .register, .deregister:
      registration.handle(call, reply, settings, at: now)
      return nil
    case .listDatacenters, .listInstances:
      let found = search?.handle(call, reply, at: now, random: &effects.random)
      if found == [], let search, search.isOverdue(at: now) {
        // Consul leaves out what a token may not read, without an error.
        let remedy = "start the servers; with Consul's ACLs, consul.token needs service:read and node:read"
        effects.log.logRateLimited(
          .warn, "agent.consul", "Consul lists no servers", ["service": search.service, "remedy": remedy], at: now)
      }
      return found
    }
  }

  /// Begins to deregister. Returns true if the agent must wait for `dueExit`, which it does only once.
  mutating func delayExit(status: Int32, words: String?, at now: Instant) -> Bool {
    guard exit == nil, registration.withdraw() else { return false }
    search = nil
    exit = (status, words, now + Self.withdrawalTimeout)
    return true
  }

  func dueExit(at now: Instant) -> (status: Int32, words: String?)? {
    guard let exit, registration.isIdle || exit.deadline <= now else { return nil }
    return (exit.status, exit.words)
  }

  private mutating func log(_ call: ConsulCall, _ reply: ConsulMachine.Reply, at now: Instant, _ log: inout LogSink) {
    switch reply {
    case .success:
      guard case .register(let id, _) = call else { return }
      isExpected = true
      log.log(.info, "agent.consul", "registered this agent in Consul", ["service_id": id])
    case .failure(403, let text):
      let remedy = "set consul.token to a token with service:write for this agent's services, and node:read"
      log.logRateLimited(
        .warn, "agent.consul", "Consul denies this agent access", ["error": text, "remedy": remedy], at: now)
    case .failure(let status, let text):
      // Another program at the default address does not know the paths.
      guard isExpected || ![0, 404].contains(status) else { return }
      log.logRateLimited(.warn, "agent.consul", "a call to Consul failed", ["path": call.path, "error": text], at: now)
    }
  }
}
