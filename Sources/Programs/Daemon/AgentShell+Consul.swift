import Agent
import Base
import Client
import Configuration
import JSON
import Reactor
import Runner
import Server

/// The connection to Consul, which the agent and its client's tasks share.
extension AgentShell {
  /// Call this before `runTasks`.
  func connectConsul(_ addresses: ResolvedAddresses) throws(StartFailure) {
    let settings = configuration.client.rules.consul
    guard settings.isEnabled else { return }
    do { consul = try ConsulConnection(settings, on: loop) } catch { throw StartFailure(sentence: error.text) }
    let services = AgentService.all(of: agent.settings) { port in
      switch port {
      case .http: (addresses.bindHTTP.first ?? addresses.advertiseHTTP, addresses.advertiseHTTP)
      case .rpc: (addresses.bindRPC, addresses.advertiseRPC)
      case .serf: (addresses.bindSerf, addresses.advertiseSerf)
      }
    }
    agent.consul = AgentConsul(for: agent, services: services, isConfigured: settings.isConfigured)
  }

  func send(_ call: ConsulCall) {
    consul?.send(call.path, body: call.body) { [unowned self] in agent.handleConsul(call, $0, at: loop.moment) }
  }

  /// Writes configuration entries, up to the first that fails.
  func writeToConsul(_ entries: ArraySlice<JSONValue>, completion: @escaping (Lookup.Answer) -> Void) {
    guard let entry = entries.first else { return completion(.success([])) }
    let handle = { [unowned self] (reply: ConsulMachine.Reply) in
      guard case .failure(let status, let text) = reply else {
        return writeToConsul(entries.dropFirst(), completion: completion)
      }
      completion(.failure(RPCErrorMessage(GatewayEntries.failure(of: entry, status: status, text))))
    }
    guard let consul else { return handle(.failure(status: 0, "the leader has no consul block")) }
    consul.send("config", body: entry, completion: handle)
  }

  func reloadConsul() throws(TaskFailure) {
    guard try consul?.readFiles() == true else { return }
    agent.consul?.handleNewToken(at: loop.now)
    runner?.consul?.handleNewToken()
  }
}
