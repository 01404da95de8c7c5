import Base
import Foundation
import Harness
import Testing

extension EndToEnd {
  @Suite struct DescriptorShortage {
    @Test func `a server that is out of descriptors rejects callers and recovers`() async throws {
      try await withCluster { cluster in
        let server = try #require(try await cluster.formed(1).first)
        let pid = try #require(server.process).pid
        let limit = try Process.run(URL(filePath: "/usr/bin/prlimit"), arguments: ["--pid", "\(pid)", "--nofile=64"])
        limit.waitUntilExit()
        try #require(limit.terminationStatus == 0)

        var crowd: Attacker? = Attacker(from: 0x7F00_4210)
        crowd?.fire(HostileMessage(name: "idle", port: .rpc, bytes: [6], times: 80, stays: true), at: server)
        // Callers that are left in the listener's queue would hang until their own timeout.
        try await eventually("the surplus is turned away") { (crowd?.closedCount ?? 0) >= 80 - 64 }

        crowd = nil
        let client = try cluster.client(of: [server])
        try client.start()
        try await cluster.ready(client, at: server)
      }
    }
  }
}
