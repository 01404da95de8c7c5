import Testing

@testable import Configuration

/// Nomad 1.11.3 accepts these files. `Tests/Clusters/peers/migration.py` compares the two programs.
@Suite struct LeniencyTests {
  private let both = ["--server", "--client", "--data-dir=/d"]

  @Test(arguments: [
    #"server { heartbeat_grace = "" raft_protocol = 0 retry_interval = "0s" retry_max = -1 }"#, "ports { http = 0 }",
    #"server { job_max_priority = 0 job_default_priority = 0 retry_join = [""] start_join = [""] }"#,
    #"consul { auto_advertise = "" }"#, #"{"plugin": [], "acl": [], "client": {"meta": []}}"#,
  ])
  func `a value that spells out nothing changes nothing`(text: String) throws {
    #expect(try accepted(text, both).differences(from: accepted("", both)) == [])
  }

  @Test(arguments: [
    ("consul { adress = 1 }", "did you mean address?"), ("client { template { wait { odd = 1 } } }", "odd"),
    ("vault { allow_unauthenticated = false }", "no Vault token"),
    ("client { artifact { disable_filesystem_isolation = false } }", "view of the files"),
    (#"plugin "raw_exec" { enabled = true }"#, "inside config"),
    ("client { nomad_service_discovery = false }", "register services"),
    (#"client { host_volume "a" { path = "data" } }"#, "absolute path"),
    (#"client { servers = ["http://a:4647"] }"#, "URL in client.servers (a.hcl:1:21)"),
    (#"client { server_join { start_join = ["a"] } }"#, "use retry_join"),
    (#"server { retry_join = ["localhost:4646", "10.0.0.5:4647"] }"#, "own HTTP or RPC port"),
  ])
  func `a key without effect is named, and changes nothing`(text: String, warning: String) throws {
    #expect(try accepted(text, both).differences(from: accepted("", both)) == [])
    #expect(resolve(both, hcl: text).warnings.contains { $0.contains(warning) })
  }

  @Test func `an unusable entry leaves the others in force`() throws {
    let text = """
      server { retry_join = ["alpha:4646", "other:4646", "alpha"] }
      client { servers = ["http://a", "b"] chroot_env { bin = "/bin" } }
      """
    let configuration = try accepted(text, both)
    #expect(configuration.serverJoin.retry.map(\.text) == ["other:4646", "alpha:4648"])
    #expect(configuration.servers == [.name("b", port: 4647)])
    #expect(resolve(both, hcl: text).warnings.contains { $0.contains("chroot_env (a.hcl:2:") })
  }

  @Test func `Vault without a scheme gets HTTPS, and a drain without a deadline a year`() throws {
    let text = #"vault { address = "v:8200" } client { drain_on_shutdown { deadline = "0s" } }"#
    let client = try accepted(text, both).client
    #expect(client.rules.vault.address == "https://v:8200" && client.shutdownDrain?.deadline.seconds == 31_536_000)
    #expect(refusal(#"vault { address = "me:hush@v" }"#, both)?.contains("hush") == false)
  }

  @Test func `blocks in lists count, and an empty switch for ACLs is no default`() throws {
    let configuration = try accepted(#"{"acl": [{"enabled": true}], "consul": [{"tags": "a"}]}"#, both)
    #expect(configuration.acl.isEnabled && configuration.agent.consul.tags == ["a"])
    #expect(refusal(#"acl { enabled = "" }"#, both) != nil)
  }
}
