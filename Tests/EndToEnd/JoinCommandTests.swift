import Base
import Foundation
import Harness
import Testing

extension EndToEnd {
  /// Servers that start without any address and are joined by the operator.
  @Suite struct JoinCommand {
    @Test(arguments: [false, true]) func `joins servers that have no join addresses`(oldSpelling: Bool) async throws {
      try await withCluster { cluster in
        let servers = try (1...3).map { try cluster.server("server\($0)") }
        for server in servers { try server.start() }
        try await eventually("HTTP of all") {
          for server in servers where try await cluster.members(at: server).count != 1 { return false }
          return true
        }
        let known = "\(servers[0].settings.address)"
        for server in servers[1...] {
          let result =
            oldSpelling
            ? try await cluster.nomad("server-join", known, at: server)
            : try await cluster.nomad("server", "join", known, at: server)
          #expect(result.output == "Joined 1 servers successfully\n")
          #expect(result.status == 0)
          #expect(result.error == "")
        }
        let joined = MonotonicClock.now()
        try await cluster.leader(of: servers)
        record("leader known to all after the last join", MonotonicClock.now() - joined)
      }
    }

    @Test func `one good address is enough`() async throws {
      try await withCluster { cluster in
        let servers = try (1...2).map { try cluster.server("server\($0)") }
        for server in servers { try server.start() }
        try await eventually("HTTP") { try await cluster.members(at: servers[1]).count == 1 }
        try await eventually("HTTP") { try await cluster.members(at: servers[0]).count == 1 }
        let dead = "\(try Loopback.address())"
        let result = try await cluster.nomad("server", "join", "\(servers[0].settings.address)", dead, at: servers[1])
        #expect(result == CommandResult(status: 0, output: "Joined 1 servers successfully\n", error: ""))
      }
    }

    @Test func `discover shows what entries resolve to and which ones answer`() async throws {
      try await withCluster { cluster in
        let server = try cluster.server("server1")
        try server.start()
        try await eventually("HTTP") { try await cluster.members(at: server).count == 1 }
        let live = "\(server.settings.address)"
        let dead = "\(try Loopback.address())"
        let file = "\(cluster.directory.path)/seeds"
        try "# ours\n\(live)\n\(dead)\n".write(toFile: file, atomically: true, encoding: .utf8)

        let found = try await cluster.run("nomad", ["operator", "discover", "file=\(file)", "exec=/bin/echo \(live)"])
        #expect(found.status == 0, "\(found)")
        #expect(found.output.contains("\(live):4648  answers after "))
        #expect(found.output.contains("\(dead):4648  refuses the connection"))
        #expect(found.output.hasSuffix("\n1 of 2 addresses answer.\n"), "\(found)")
        // The server was neither joined nor contacted by gossip.
        #expect(try await cluster.members(at: server).count == 1)

        let none = try await cluster.run("nomadd", ["operator", "discover", dead, "file=/nowhere/seeds"])
        #expect(none.status == 1)
        #expect(none.output.contains("file=/nowhere/seeds: it cannot be read"), "\(none)")
        let wrong = try await cluster.run("nomadd", ["operator", "discover", "-port=x", dead])
        #expect(wrong.status == 1)
        #expect(wrong.error == "nomadd: -port is \"x\" and should be a whole number from 1 to 65535\n")
        let bare = try await cluster.run("nomadd", ["operator", "discover"])
        #expect(bare.status == 1 && bare.error.contains("name at least one join entry"))
        #expect(try await cluster.run("nomadd", ["operator", "discover", "-help"]).output.contains("-port=<port>"))
      }
    }

    @Test func `a refused address is reported`() async throws {
      try await withCluster { cluster in
        let server = try cluster.server("server1")
        try server.start()
        try await eventually("HTTP") { try await cluster.members(at: server).count == 1 }
        let dead = "\(try Loopback.address())"
        let result = try await cluster.nomad("server", "join", dead, at: server)
        #expect(result.status == 1)
        #expect(result.output == "")
        let line =
          "\t* Failed to join \(dead): dial tcp \(dead):4648: connect: connection refused; no server listens there: "
          + "start it, or correct the address"
        #expect(result.error == "Error joining: failed joining: 1 error occurred:\n\(line)\n\n\n")
      }
    }

    @Test func `a caller cannot have the agent run a program or read a file`() async throws {
      try await withCluster { cluster in
        let server = try cluster.server("server1")
        try server.start()
        try await eventually("HTTP") { try await cluster.members(at: server).count == 1 }
        let mark = "\(cluster.directory.path)/mark"
        for entry in ["exec=/usr/bin/touch \(mark)", "file=/etc/hostname"] {
          let result = try await cluster.nomad("server", "join", entry, at: server)
          #expect(result.status == 1 && result.error.contains("allowed only in the agent's retry_join"), "\(result)")
        }
        #expect(!FileManager.default.fileExists(atPath: mark))
      }
    }

    @Test func `a wrong port is named as what it is`() async throws {
      try await withCluster { cluster in
        let server = try cluster.server("server1")
        try server.start()
        try await eventually("HTTP") { try await cluster.members(at: server).count == 1 }
        let host = server.settings.httpAddress.host
        for (port, kind) in [(4647, "an RPC port"), (4646, "an HTTP port")] {
          let result = try await cluster.nomad("server", "join", "\(host):\(port)", at: server)
          #expect(result.status == 1)
          #expect(result.error.contains("\(host):\(port) is \(kind)") && result.error.contains("4648"))
        }
      }
    }
  }
}
