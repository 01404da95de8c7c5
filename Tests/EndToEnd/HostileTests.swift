import Base
import Harness
import Testing

extension EndToEnd {
  /// All known attacks at once on a cluster that must keep serving.
  @Suite struct Hostile {
    /// Upper limit of a server's memory during the attack. The data sent and held is a multiple of it.
    static let residentBytesMax = 900 << 20

    @Test func `bytes from the network end no cluster, with all attacks together`() async throws {
      try await withCluster { cluster in
        let servers = try await cluster.formed()
        let client = try cluster.client(of: servers)
        try client.start()
        try await cluster.ready(client, at: servers[0])
        let node = try #require(try await cluster.node(client.name, at: servers[0])?["ID"].text)

        for (number, victim) in servers.enumerated() {
          let attacker = Attacker(from: 0x7F00_4201 + UInt32(number) << 8)
          for message in HostileMessage.all(against: victim, of: servers) {
            attacker.fire(message, at: victim)
            #expect(victim.isRunning, "\(message.name) ended \(victim.name): \(victim.errorText)")
          }
          for server in servers { try await Self.serves(server, node, cluster) }
          withExtendedLifetime(attacker) {}
        }

        for server in servers {
          try await Self.serves(server, node, cluster)
          let resident = try #require(server.process?.residentBytes)
          #expect(resident < Self.residentBytesMax, "\(server.name) takes \(resident >> 20) MiB")
        }
        #expect(client.isRunning)
        // It never missed a heartbeat, and its status was never changed.
        let events = try await servers[0].get("/v1/node/\(node)")["Events"].elements
        #expect(!events.contains { $0["Message"].text?.contains("missed") ?? false })
        try await cluster.leader(of: servers)
      }
    }

    /// Makes a write and a consistent read through one server, within the time that a client would wait.
    private static func serves(_ server: AgentProcess, _ node: String, _ cluster: TestCluster) async throws {
      for word in ["ineligible", "eligible"] {
        let body = Array("{\"NodeID\":\"\(node)\",\"Eligibility\":\"\(word)\"}".utf8)
        // A debug build under attack may change its leader. When a write is lost with it, the caller tries again.
        let clock = ContinuousClock()
        let end = clock.now + .seconds(60)
        var answer = try await server.request("PUT", "/v1/node/\(node)/eligibility", body: body, within: .minutes(1))
        while answer.status == 500, clock.now < end {
          answer = try await server.request("PUT", "/v1/node/\(node)/eligibility", body: body, within: .minutes(1))
        }
        #expect(answer.status == 200, "\(answer.text)")
        let read = try await server.get("/v1/node/\(node)")
        #expect(read["SchedulingEligibility"].text == word)
        #expect(read["Status"].text == "ready")
      }
    }
  }
}
