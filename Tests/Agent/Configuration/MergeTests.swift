import Base
import Foundation
import Testing
import Wire

@testable import Configuration

/// Merging of files, directories and options.
@Suite struct MergeTests {
  private let base = """
    data_dir = "/d"
    server {
      enabled = true
    }

    """

  private func merged(_ first: String, _ second: String, _ options: [String] = []) throws -> AgentConfiguration {
    let outcome = resolve(
      ["--config=1.hcl", "--config=2.hcl"] + options, files: ["1.hcl": base + first, "2.hcl": second])
    return try #require(outcome.configuration, "\(outcome.text ?? "")")
  }

  @Test func `later strings and numbers win unless empty`() throws {
    let configuration = try merged(
      "region = \"a\"\nname = \"n\"\nports { http = 1000 }",
      "region = \"b\"\nname = \"\"\nports { http = 2000 rpc = 3000 }")
    #expect(configuration.region == "b")
    #expect(configuration.name == "n")
    #expect(configuration.bind.http.map(\.port) == [2000])
    #expect(configuration.bind.rpc.port == 3000)
    #expect(configuration.bind.serf.port == 4648)
  }

  @Test func `a bootstrap_expect of zero does not reset an earlier value`() throws {
    #expect(
      try merged("server { bootstrap_expect = 3 }", "server { bootstrap_expect = 0 }").server.region.bootstrapExpect
        == 3)
  }

  @Test func `a later false does not override true, and causes a warning`() throws {
    let outcome = resolve(
      ["--config=1.hcl", "--config=2.hcl"],
      files: ["1.hcl": base + "leave_on_interrupt = true", "2.hcl": "leave_on_interrupt = false"])
    #expect(outcome.configuration?.agent.leavesOnInterrupt == true)
    #expect(
      outcome.warnings == [
        "2.hcl:1:22: leave_on_interrupt = false has no effect, because 1.hcl:5:22 already set it to true; "
          + "remove it there"
      ])
  }

  @Test func `a later optional boolean wins even when false`() throws {
    let configuration = try merged(
      "autopilot { cleanup_dead_servers = true }", "autopilot { cleanup_dead_servers = false }")
    #expect(!configuration.server.region.autopilot.cleanupDeadServers)
  }

  @Test func `maps merge by key and server lists are appended`() throws {
    let configuration = try merged(
      "client { enabled = true servers = [\"10.0.0.1\"] meta { a = 1 b = 2 } }",
      "client { servers = [\"10.0.0.2\"] meta { b = 3 c = 4 } }",
      ["--servers", "10.0.0.3,10.0.0.4:5", "--meta", "a=9=9"])
    #expect(
      configuration.servers
        == [endpoint("10.0.0.1:4647"), endpoint("10.0.0.2:4647"), endpoint("10.0.0.3:4647"), endpoint("10.0.0.4:5")])
    #expect(
      configuration.client.node.meta
        == [NodeAttribute("b", "3"), NodeAttribute("c", "4"), NodeAttribute("a", "9=9")])
  }

  @Test func `legacy retry_join lists are appended`() throws {
    let join = try merged("server { retry_join = [\"10.0.0.1\"] }", "server { retry_join = [\"10.0.0.2\"] }").serverJoin
    #expect(join.retry == [.endpoint(endpoint("10.0.0.1:4648")), .endpoint(endpoint("10.0.0.2:4648"))])
  }

  @Test func `the server_join list is replaced by later files and options`() throws {
    let first = "server { server_join { retry_join = [\"10.0.0.1\"] retry_max = 5 } }"
    let second = "server { server_join { retry_join = [\"10.0.0.2\"] } }"
    #expect(try merged(first, second).serverJoin.retry == [.endpoint(endpoint("10.0.0.2:4648"))])
    let join = try merged(first, second, ["-retry-join", "10.0.0.3"]).serverJoin
    #expect(join.retry == [.endpoint(endpoint("10.0.0.3:4648"))])
    #expect(join.retryMax == 5)
    #expect(try merged(first, "server { server_join { retry_join = [] } }").serverJoin.retry.count == 1)
  }

  @Test func `an option also overrides the legacy spelling`() throws {
    let old = "server { retry_join = [\"10.0.0.1\"] retry_max = 2 retry_interval = \"3s\" }"
    let join = try merged(old, "", ["--retry-join", "10.0.0.3", "--retry-join=10.0.0.4:5"]).serverJoin
    #expect(join.retry == [.endpoint(endpoint("10.0.0.3:4648")), .endpoint(endpoint("10.0.0.4:5"))])
    #expect(join.retryMax == 2)
    #expect(join.retryInterval == .seconds(3))
    #expect(try merged(old, "", ["--retry-interval", "7s"]).serverJoin.retryInterval == .seconds(7))
  }

  @Test func `a directory is read in name order, skipping backups and subdirectories`() throws {
    let outcome = resolve(
      ["-config", "d/", "-config", "e.conf"],
      files: [
        "d/20.hcl": "region = \"hcl20\"", "d/10.json": "{\"region\": \"json10\", \"data_dir\": \"/d\"}",
        "d/30.hcl~": "bad =",
        "d/.#40.hcl": "bad =", "d/#50.hcl#": "bad =", "d/readme.txt": "bad =", "d/sub/60.hcl": "bad =",
        "e.conf": "server { enabled = true }",
      ])
    let configuration = try #require(outcome.configuration, "\(outcome.text ?? "")")
    #expect(configuration.loadedFiles == ["d/10.json", "d/20.hcl", "e.conf"])
    #expect(configuration.region == "hcl20")
  }

  @Test func `a directory on disk is listed`() {
    let disk = DiskFiles()
    #expect(disk.kind(of: "deploy/examples/dev") == .directory)
    #expect(disk.kind(of: "deploy/examples/none") == nil)
    #expect(
      disk.names(in: "deploy/examples/dev")?.sorted() == ["client.hcl", "server1.hcl", "server2.hcl", "server3.hcl"])
    #expect(disk.contents(of: "deploy/examples/none") == nil)
  }

  @Test(arguments: ["missing", "z.hcl"])
  func `a link to a file that cannot be reached is an error`(target: String) throws {
    let directory = NSTemporaryDirectory() + "/settings-\(UInt64.random(in: 0 ... .max))"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: false)
    defer { try? FileManager.default.removeItem(atPath: directory) }
    try FileManager.default.createSymbolicLink(atPath: directory + "/z.hcl", withDestinationPath: target)
    var settings = Settings()
    let error = #expect(throws: ConfigurationError.self) { try settings.merge(path: directory, files: DiskFiles()) }
    #expect(error.map { "\($0)".contains("z.hcl cannot be read; check the target") } == true)
  }

  @Test func `an empty directory causes a warning`() {
    let files = MemoryFiles(emptyDirectories: ["d"])
    guard
      case .run(_, let warnings) = resolveCommandLine(
        ["--config", "d", "--dev"], host: machine, version: "1", files: files)
    else {
      Issue.record("refused")
      return
    }
    #expect(warnings == ["No configuration loaded from d: it contains no *.hcl or *.json files"])
  }

  @Test func `a missing path is an error`() {
    #expect(
      resolve(["--config", "/none"]).text
        == "--config: Error loading configuration from /none: stat /none: no such file or directory; correct the path")
  }

  @Test func `options override files`() throws {
    let configuration = try accepted(
      """
      region = "file"
      datacenter = "file"
      name = "file"
      data_dir = "/file"
      bind_addr = "10.9.9.9"
      log_level = "ERROR"
      ports { rpc = 1 }
      advertise { rpc = "10.8.8.8:88" }
      server { bootstrap_expect = 5 raft_protocol = 2 }
      """,
      [
        "--server", "--region", "r", "--dc=d", "-node", "n", "-data-dir", "/opt", "--bind=10.0.0.5", "-log-level=trace",
        "--rpc-port", "2", "--advertise", "10.7.7.7", "--advertise-serf", "10.6.6.6:66", "-bootstrap-expect=3",
        "--raft-protocol", "3", "--raft-multiplier=2", "--encrypt", "cg8StVXbQJ0gPvMd9o7yrg==", "--log-json",
      ])
    #expect(configuration.region == "r")
    #expect(configuration.datacenter == "d")
    #expect(configuration.name == "n")
    #expect(configuration.dataDirectory == "/opt")
    #expect(configuration.log.level == .trace)
    #expect(configuration.log.json)
    #expect(configuration.bind.rpc == endpoint("10.0.0.5:2"))
    #expect(configuration.advertise.http == endpoint("10.7.7.7:4646"))
    #expect(configuration.advertise.rpc == endpoint("10.7.7.7:2"))
    #expect(configuration.advertise.serf == endpoint("10.6.6.6:66"))
    #expect(configuration.server.region.bootstrapExpect == 3)
    #expect(configuration.server.region.raftProtocol == 3)
    #expect(configuration.server.region.raftMultiplier == 2)
    #expect(configuration.gossipKey?.count == 16)
  }

  @Test func `repeated blocks merge where Nomad merges them`() throws {
    let configuration = try accepted(
      """
      data_dir = "/d"
      server { enabled = true }
      Server { Bootstrap_Expect = 3 }
      telemetry { prometheus_metrics = true }
      telemetry { disable_hostname = true }
      http_api_response_headers { A = "1" }
      http_api_response_headers { B = "2" }
      http_api_hosts = ["nomad.example.com"]
      operator_token = "secret"
      """)
    #expect(configuration.agent.api.hosts == ["nomad.example.com"] && configuration.agent.api.operatorToken == "secret")
    #expect(configuration.server.nodesMax == 250_000)
    #expect(configuration.server.region.bootstrapExpect == 3)
    #expect(configuration.agent.api.prometheus && configuration.agent.metrics.labels.isEmpty)
    #expect(configuration.agent.api.responseHeaders.map { $0.name + $0.value } == ["A1", "B2"])
  }
}
