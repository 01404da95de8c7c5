import Base
import FoundationEssentials
import Harness
import Testing

extension EndToEnd {
  /// Servers that find each other with `retry_join`.
  @Suite struct Forming {
    static let orders = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]]

    /// All settings are options, and all servers only know the first server's address. In two of the six orders it
    /// starts last.
    @Test(arguments: orders) func `three servers elect a leader in every start order`(order: [Int]) async throws {
      try await withCluster { cluster in
        let known = try cluster.server("server1", style: .flags)
        known.settings.retryJoin = ["\(known.settings.address)"]
        let servers = [known] + (try (2...3).map { try cluster.server("server\($0)", join: [known], style: .flags) })
        for index in order { try servers[index].start() }
        let started = MonotonicClock.now()
        let leader = try await cluster.leader(of: servers)
        record("leader known to all, start order \(order)", MonotonicClock.now() - started)
        try await expectOneConfiguration(cluster, servers, leader: leader)
      }
    }

    @Test func `a known server that starts seconds later is found`() async throws {
      try await withCluster { cluster in
        let known = try cluster.server("server1")
        known.settings.retryJoin = ["\(known.settings.address)"]
        let others = try (2...3).map { try cluster.server("server\($0)", join: [known]) }
        for server in others { try server.start() }
        try await eventually("HTTP of both") {
          for server in others { _ = try await server.get("/v1/agent/members") }
          return true
        }
        try await never("a leader of two out of three", for: .seconds(3)) {
          try await cluster.agreedLeader(of: others) != nil
        }
        for server in others { #expect(try await cluster.peers(at: server) == []) }
        try known.start()
        let started = MonotonicClock.now()
        try await cluster.leader(of: others + [known])
        record("leader known to all, known server 3 s late", MonotonicClock.now() - started)
      }
    }

    /// The first server lists itself and the others, which list no servers. If joining itself counted as success, it
    /// would stop before they start.
    @Test func `joining itself does not count as success`() async throws {
      try await withCluster { cluster in
        let servers = try (1...3).map { try cluster.server("server\($0)") }
        servers[0].settings.retryJoin = servers.map { "\($0.settings.address)" }
        try servers[0].start()
        try await eventually("HTTP") { try await cluster.members(at: servers[0]).count == 1 }
        try await never("a leader of one", for: .seconds(1)) { try await cluster.agreedLeader(of: [servers[0]]) != nil }
        for server in servers[1...] { try server.start() }
        try await cluster.leader(of: servers)
      }
    }

    /// It is a race, so `NOMADD_ROUNDS` repeats it with fresh clusters.
    @Test(arguments: 1...max(1, ProcessInfo.processInfo.environment["NOMADD_ROUNDS"].flatMap { Int($0) } ?? 2))
    func `a newcomer that expects one server joins the cluster that is there`(round: Int) async throws {
      try await withCluster { cluster in
        let old = try await cluster.formed()
        let newcomer = try cluster.server("newcomer", expect: 1, join: old)
        try newcomer.start()
        let all = old + [newcomer]
        #expect(try await cluster.leader(of: all) !== newcomer)
        for number in 1...5 {
          #expect(try await cluster.nomad("var", "put", "v\(number)", "a=b", at: newcomer).status == 0)
        }
        try await eventually("the same variables and cluster on all four") {
          for server in all where try await server.get("/v1/vars?stale").elements.count != 5 { return false }
          let members = try await newcomer.get("/v1/agent/members")["Members"].elements
          return members.count == 4 && Set(members.map { $0["Tags"]["cluster"].text }).count == 1
        }
      }
    }

    @Test func `more servers than expected agree on one configuration`() async throws {
      try await withCluster { cluster in
        let servers = try (1...5).map { try cluster.server("server\($0)", expect: 3) }
        for server in servers { server.settings.retryJoin = servers.map { "\($0.settings.address)" } }
        for server in servers { try server.start() }
        let started = MonotonicClock.now()
        try await cluster.leader(of: servers)
        record("leader known to all of five that expect three", MonotonicClock.now() - started)
        try await eventually("all five in one configuration", within: .seconds(40)) {
          for server in servers where try await cluster.peers(at: server) != servers.rpcAddresses { return false }
          return true
        }
      }
    }

    /// The configurations of the bootstrapping guide as printed, with the address filled in. Because all agents run on
    /// one machine, each gets its address, name and data directory as options.
    @Test func `the guide's configurations form a cluster unchanged`() async throws {
      try await withCluster { cluster in
        let servers = try (1...3).map { try cluster.server("server\($0)") }
        let client = try cluster.client(of: servers)
        for agent in servers + [client] {
          let file = "\(cluster.directory.path)/\(agent.name)-guide.hcl"
          let example = try Programs.source("deploy/examples/\(agent.settings.isServer ? "server" : "client").hcl")
          #expect(example.contains("<known-address>"))
          try FileText.write(
            example.replacing("<known-address>", with: "\(servers[0].settings.address)"), to: file)
          agent.style = .words([
            "--config", file, "--bind", "\(agent.settings.address)", "--advertise", "\(agent.settings.address)",
            "--data-dir", agent.settings.dataDirectory, "--name", agent.name,
          ])
          try agent.start()
        }
        let leader = try await cluster.leader(of: servers)
        try await cluster.ready(client, at: leader)
      }
    }

    private func expectOneConfiguration(
      _ cluster: TestCluster, _ servers: [AgentProcess], leader: AgentProcess
    ) async throws {
      try await eventually("equal configurations") {
        for server in servers where try await cluster.peers(at: server) != servers.rpcAddresses { return false }
        return true
      }
      for server in servers {
        let configuration = try await server.get("/v1/operator/raft/configuration?stale")["Servers"].elements
        #expect(configuration.compactMap { $0["Address"].text }.sorted() == servers.rpcAddresses)
        #expect(configuration.allSatisfy { $0["Voter"].flag == true })
        #expect(configuration.filter { $0["Leader"].flag == true }.map { $0["Address"].text } == [leader.rpcAddress])
        try await eventually("three alive members at \(server.name)") {
          let members = try await cluster.members(at: server)
          return members.count == 3 && members.values.allSatisfy { $0 == "alive" }
        }
      }
    }
  }
}
