import Base
import FoundationEssentials
import Harness
import Raft
import Simulator
import Testing

/// The whole product once in the simulator and once for real. `Simulation` and `EndToEnd` have the variants.
@Suite struct SmokeTests {
  @Test func `a simulated cluster with clients survives chaos`() {
    let result = ScenarioResult.run(ChaosScenario.self, seed: 4711)
    #expect(result.violations == [], "\(result.configuration)\n\(result.standing)")
  }

  @Test(arguments: [false, true]) func `a revoked token gets no more of the catalog`(isUnreviewed: Bool) {
    let result = ScenarioResult.run(CatalogScenario(seed: 2, plantedBug: isUnreviewed ? .subscriberUnreviewed : nil))
    #expect(result.violations.map { $0.contains("revoked") } == (isUnreviewed ? [true] : []), "\(result.violations)")
  }

  @Test(arguments: [false, true]) func `the clients' catalogs equal the state, unless a change is lost`(isLost: Bool) {
    let result = ScenarioResult.run(CatalogScenario(seed: 1, plantedBug: isLost ? .catalogChangeLost : nil))
    #expect(result.violations.map { $0.contains("differs in") } == (isLost ? [true] : []), "\(result.violations)")
  }

  @Test(.timeLimit(.minutes(3))) func `three real servers form a cluster, and a client runs a job`() async throws {
    let home = try TemporaryDirectory(prefix: "nomadd-test")
    let programs = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath().deletingLastPathComponent().path
    let addresses = try (0..<4).map { _ in "\(try Loopback.address())" }
    try FileText.write(#"plugin "raw_exec" { config { enabled = true } }"#, to: home.path + "/client.hcl")
    try FileText.write(
      """
      job "hello" {
        type = "batch"
        task "main" {
          driver = "raw_exec"
          config {
            command = "/bin/echo"
            args    = ["hello from ${node.unique.name}"]
          }
        }
      }
      """, to: home.path + "/hello.hcl")
    let agents = try addresses.enumerated().map { number, address in
      let role =
        number < 3
        ? ["--server", "--bootstrap-expect", "3", "--retry-join", addresses[0]]
        : ["--client", "--servers", addresses[1], "--config", home.path + "/client.hcl"]
      let own = ["--name", "agent\(number)", "--bind", address, "--data-dir", home.path + "/agent\(number)"]
      return try ChildProcess([programs + "/nomadd"] + own + role, output: home.path + "/agents.log")
    }
    defer { for agent in agents { agent.end() } }

    var commands = 0
    /// Repeats a command until it prints `expected`. The test's time limit ends the wait.
    func nomad(_ words: String..., until expected: String) async throws {
      var printed = ""
      do {
        while !printed.contains(expected) {
          commands += 1
          let output = home.path + "/command\(commands)"
          let command = try ChildProcess(
            [programs + "/nomad"] + words, environment: ["NOMAD_ADDR": "http://\(addresses[2]):4646"], output: output)
          repeat { try await Task.sleep(for: .milliseconds(100)) } while command.result == nil
          printed = try FileText.read(output)
        }
      } catch {
        Issue.record("nomad \(words) printed:\n\(printed)\n\(FileText.tail(home.path + "/agents.log", lines: 40))")
        throw error
      }
    }
    try await nomad("node", "status", until: "ready")
    try await nomad("job", "run", home.path + "/hello.hcl", until: #"finished with status "complete""#)
    try await nomad("alloc", "logs", "-job", "hello", until: "hello from agent3")
  }
}
