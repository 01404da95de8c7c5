import Testing

@testable import Configuration

@Suite struct NodeSettingsTests {
  private func client(_ lines: String) -> AgentConfiguration? {
    resolve(["--data-dir", "/var/lib/nomad"], hcl: "client {\n enabled = true\n\(lines)\n}\n").configuration
  }

  @Test func `volumes, networks and reservations are read`() throws {
    let lines = """
      host_volume "b" { path = "/b" }
      host_volume "a" { path = "/a" }
      host_network "inner" { cidr = "10.0.0.0/8" }
      reserved { cores = "0-1, 5" }
      artifact { http_max_size = "1.5 KiB" }
      """
    let settings = try #require(client(lines))
    #expect(settings.node.volumes.map(\.path) == ["/a", "/b"])
    #expect(settings.node.networks.map(\.name) == ["inner"])
    #expect(settings.node.reservedCores == [0, 1, 5])
    #expect(settings.artifactDownloads.downloadBytesMax == 1536)
  }

  @Test func `the settings of templates are read`() throws {
    let lines = """
      template {
        disable_file_sandbox = true
        function_denylist = ["env"]
        max_stale = "10s"
        wait { min = "1s" }
        nomad_retry { attempts = 3 }
      }
      """
    let settings = try #require(client(lines)).client.rules.templates
    #expect(!settings.isSandboxed && settings.deniedFunctions == ["env"])
    #expect(settings.waitMin.nanoseconds == 1_000_000_000 && settings.attempts == 3)
  }

  @Test func `an empty drain_on_shutdown block drains for an hour`() {
    #expect(client("")?.client.shutdownDrain == nil)
    #expect(client("drain_on_shutdown {}")?.client.shutdownDrain?.deadline.seconds == 3600)
    let drain = client("drain_on_shutdown {\n deadline = \"20s\"\n force = true\n}")?.client.shutdownDrain
    #expect(drain?.deadline.seconds == 20 && drain?.isForced == true && drain?.ignoresSystemJobs == false)
    #expect(client(#"drain_on_shutdown { deadline = "-1s" }"#) == nil)
  }

  @Test(arguments: [
    "template {\n wait_bounds {\n min = \"9s\"\n max = \"1s\"\n}\n}",
    #"host_volume { path = "/a" }"#, #"host_volume "a" {}"#, #"host_network "a" { cidr = "10" }"#,
    #"reserved { reserved_ports = "9-1" }"#, "min_dynamic_port = 40000", #"artifact { http_max_size = "much" }"#,
  ])
  func `invalid settings are refused`(line: String) { #expect(client(line) == nil) }
}
