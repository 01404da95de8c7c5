import Agent
import Base
import Configuration
import Reactor

/// Resolves addresses for the agent. Names are never cached, since DNS answers change.
extension AgentShell {
  func resolve(_ query: NameQuery) {
    var entries: [JoinEntry] = []
    var errors: [String] = []
    func read(_ texts: [String], defaultPort: UInt16) {
      for text in texts {
        do throws(EndpointError) { entries.append(try JoinEntry(fromCaller: text, defaultPort: defaultPort)) } catch {
          errors.append("\(error)")
        }
      }
    }
    switch query {
    case .joinEntry(let position): entries = Array(configuration.serverJoin.entries.dropFirst(position).prefix(1))
    case .join(_, let texts): read(texts, defaultPort: configuration.bind.serf.port)
    case .setServers(_, let texts): read(texts, defaultPort: AgentConfiguration.defaultRPCPort)
    case .clientServer(let name):
      // `exec=` and `file=` entries are looked up by their text. Several entries match if they run the same program.
      entries = configuration.clientJoin.retry.filter { $0.isDiscovered && $0.text == name }
      if entries.isEmpty { read([name], defaultPort: AgentConfiguration.defaultRPCPort) }
    }
    let resolution = JoinResolution(loop: loop, entries: entries, failures: errors, clouds: clouds)
    resolution.run(reportsProgress: query.takesPartialAnswers) { [unowned self] lookup in
      if joinNetworkWatch?.restarts(after: query, lookup) == true { return }
      agent.resolved(query, lookup, at: loop.moment)
    }
  }
}
