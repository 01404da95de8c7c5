import Testing

@testable import Configuration

/// Nomad 1.11.3 accepts these files. `Tests/System/migration.py` compares the two programs.
@Suite struct LeniencyTests {
  private let both = ["--server", "--client", "--data-dir=/d"]

  @Test(arguments: [
    #"server { heartbeat_grace = "" raft_protocol = 0 retry_interval = "0s" retry_max = -1 }"#, "ports { http = 0 }",
    #"server { job_max_priority = 0 job_default_priority = 0 retry_join = [""] }"#,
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
  ])
  func `a key without effect is named, and changes nothing`(text: String, warning: String) throws {
    #expect(try accepted(text, both).differences(from: accepted("", both)) == [])
    #expect(resolve(both, hcl: text).warnings.contains { $0.contains(warning) })
  }

  @Test func `blocks in lists count, and an empty switch for ACLs is no default`() throws {
    let configuration = try accepted(#"{"acl": [{"enabled": true}], "consul": [{"tags": "a"}]}"#, both)
    #expect(configuration.acl.isEnabled && configuration.agent.consul.tags == ["a"])
    #expect(refusal(#"acl { enabled = "" }"#, both) != nil)
  }
}
