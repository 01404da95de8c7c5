import ACL
import HCL
import Policies
import Testing

/// The expectations follow docs/reference/acl.md. Most were recorded from Nomad 1.11.3.
@Suite struct PolicyTests {
  /// Each text is one policy.
  private func rights(_ texts: String...) throws -> Rights {
    Rights(uniting: try texts.map { Rights(merging: [try PolicyDocument(parsing: $0, as: .submitted).rules]) })
  }

  private func granted(_ rights: Rights, in namespace: String = "a") -> Set<Substring> {
    Set(NamespaceCapability.allCases.filter { rights.allows($0, in: namespace) }.map { $0.name[...] })
  }

  @Test func `short forms expand`() throws {
    let read =
      "list-jobs parse-job read-job csi-list-volume csi-read-volume read-job-scaling list-scaling-policies "
      + "read-scaling-policy host-volume-read"
    let write =
      " scale-job submit-job dispatch-job read-logs read-fs alloc-exec alloc-lifecycle csi-mount-volume "
      + "csi-write-volume submit-recommendation host-volume-create"
    let forms = [
      #"policy = "read""#: read, #"policy = "write""#: read + write, #"policy = "deny""#: "",
      #"policy = "scale""#:
        "list-scaling-policies read-scaling-policy read-job-scaling scale-job read-job submit-recommendation",
      #"capabilities = ["host-volume-register"]"#: "host-volume-register host-volume-create host-volume-read",
      #"policy = "deny" capabilities = ["read-job"]"#: "",
    ]
    for (form, expected) in forms {
      #expect(granted(try rights("namespace \"a\" { \(form) }")) == Set(expected.split(separator: " ")), "\(form)")
    }
  }

  @Test func `an exact rule hides globs, and deny counts only within one name`() throws {
    let all = #"namespace "*" { policy = "write" }"#
    let both = try rights(all, #"namespace "dev" { policy = "read" }"#)
    #expect(!both.allows(.submitJob, in: "dev") && both.allows(.readJob, in: "dev") && both.allows(.submitJob, in: "x"))
    let denied = try rights(all, #"namespace "*" { policy = "deny" } namespace "dev" { policy = "read" }"#)
    #expect(denied.allows(.readJob, in: "dev") && granted(denied).isEmpty)
    #expect(denied.allows(.readJob, in: "*") && !denied.allows(.submitJob, in: "*"))
    let none = try rights(#"namespace "a" { policy = "read" }"#, #"namespace "a" { policy = "deny" }"#)
    #expect(!none.allowsSeeing(namespace: "a") && !none.allows(.readJob, in: "*"))
  }

  @Test(arguments: [("de*", "*t"), ("d*", "*t"), ("d*t", "d**t"), ("*e*a*", "*"), ("default*", "d*faul*")])
  func `the closest glob wins`(winner: String, loser: String) throws {
    func rule(_ name: String, _ policy: String) -> String { "namespace \"\(name)\" { policy = \"\(policy)\" }" }
    for (first, second) in [("read", "deny"), ("deny", "read")] {
      let (one, other) = (rule(winner, first), rule(loser, second))
      for merged in [try rights(one + other), try rights(one, other), try rights(other, one)] {
        #expect(merged.allows(.readJob, in: "default") == (first == "read"))
      }
    }
  }

  @Test func `another spelling of a name does not avoid a glob`() throws {
    let merged = try rights(#"namespace "*" { policy = "read" } namespace "K*" { policy = "deny" }"#)
    #expect("\u{212A}x" == "Kx" && !merged.allows(.readJob, in: "\u{212A}x"))
  }

  @Test func `variables have their own rules, and a task its own four paths`() throws {
    let policy = """
      namespace "a" {
        policy = "write"
        variables {
          path "app/*" { capabilities = ["read"] }
          path "drop" { capabilities = ["write"] }
          path "nomad/*" { capabilities = ["deny"] }
          path "nomad/jobs/j/g" { capabilities = ["list"] }
        }
      }
      """
    let merged = try rights(policy)
    #expect(merged.allows(.list, variable: "app/x/y", in: "a") && !merged.allows(.list, variable: "app/x", in: "b"))
    #expect(!merged.allows(.read, variable: "drop", in: "a") && !merged.allows(.read, variable: "other", in: "a"))
    let task = merged.including(variablesOf: TaskScope(namespace: "a", job: "j", group: "g", task: "t"))
    let readable = ["", "/j", "/j/g", "/j/g/t", "/j/g/t/x", "/k"].filter {
      task.allows(.read, variable: "nomad/jobs" + $0, in: "a")
    }
    #expect(readable == ["", "/j", "/j/g/t"])
    #expect(!task.allows(.write, variable: "nomad/jobs", in: "a"))
    #expect(!task.allows(.read, variable: "nomad/jobs", in: "b"))
  }

  @Test func `levels, pools, volumes and operations merge`() throws {
    let merged = try rights(
      #"node { policy = "read" } agent { policy = "write" } plugin { policy = "write" } operator { policy = "read" }"#,
      #"node { policy = "write" } agent { policy = "deny" } host_volume "d*" { policy = "read" }"#,
      #"{"node_pool": {"gpu_1": {"policy": "read"}, "b": {"capabilities": ["delete"]}}, "quota": {"policy": "scale"}}"#)
    #expect(merged.allows(.write, on: .node) && !merged.allows(.read, on: .agent) && !merged.allows(.list, on: .plugin))
    #expect(merged.allows(operation: .keyringRead) && !merged.allows(operation: .snapshotSave))
    #expect(merged.allowsMounting(hostVolume: "data", readOnly: true))
    #expect(!merged.allowsMounting(hostVolume: "data", readOnly: false) && !merged.allows(.read, on: .quota))
    #expect(merged.allows(.read, nodePool: "gpu_1") && !merged.allows(.read, nodePool: "b"))
  }

  @Test(arguments: [
    ("\nnamespace \"a\" {\n capabilities = [\"read-jobs\"] }", "3:18: Invalid namespace capability 'read-jobs'; did"),
    (#"namespce "a" { policy = "read" }"#, "1:1: Invalid or duplicate policy keys: namespce; did you mean namespace?"),
    (#"node { policy = "read" } node { policy = "write" }"#, "1:26: Invalid or duplicate policy keys: node"),
    (#"namespace { policy = "read" }"#, #"1:1: Invalid namespace name: write namespace "name""#),
    (#"namespace "a_b" { policy = "read" }"#, #"1:1: Invalid namespace name: "a_b""#),
    (#"node { policy = "list" }"#, #"1:17: Invalid node policy: "list"; write one of"#),
    ("node {}", "1:1: Invalid node policy"),
    (#"namespace "a" { variables {} }"#, "1:17: Invalid variable policy: no variable paths in namespace a"),
    (#"namespace "a" { variables { path "/x" {} } }"#, #"1:29: Invalid variable path "/x""#),
    (#"{"namespace": {"a": {"variables": {"path": {"x": {}}}}}}"#, #"1:16: the namespace "a" has only variables"#),
    ("node {", "1:7: the block opened at rules:1:6 is not closed"),
    ("# nothing", "Invalid policy: "),
  ])
  func `a mistake is named with its line`(text: String, expected: String) {
    let error = #expect(throws: ConfigurationError.self) { try PolicyDocument(parsing: text, as: .submitted) }
    #expect(error?.description.contains(expected) == true, "\(error?.description ?? "")")
  }

  @Test func `a stored policy may have words of another version`() throws {
    let text = #"future {} namespace "a" { capabilities = ["read-job", "fly"] }"#
    #expect(granted(try #require(Rights(storedRules: text))) == ["read-job"])
    #expect(Rights(storedRules: "") != nil && Rights(storedRules: "namespace {") == nil)
  }

  @Test func `a deny for variables holds against a longer path of a wider namespace`() throws {
    func rule(_ namespace: String, _ path: String, _ capability: String) -> String {
      #"namespace "\#(namespace)" { variables { path "\#(path)" { capabilities = ["\#(capability)"] } } }"#
    }
    func reads(_ rights: Rights, in namespace: String = "prod") -> Bool {
      rights.allows(.read, variable: "shared/keys/a", in: namespace)
    }
    let wide = rule("*", "shared/keys/*", "read")
    for label in ["prod", "p*"] {
      let denial = rule(label, "*", "deny")
      for merged in [try rights(wide + denial), try rights(denial, wide, rule("pr*", "*", "list"))] {
        #expect(!reads(merged) && reads(merged, in: "dev"))
      }
      #expect(reads(try rights(denial, rule("prod", "shared/*", "read"))))
    }
    #expect(reads(try rights(wide, rule("prod", "other/*", "deny"), rule("prod", "*", "list"))))
    #expect(!reads(try rights(rule("*", "shared/keys/*", "deny"), rule("prod", "*", "read"))))
  }

  @Test func `the capability deny takes away the operator's level`() throws {
    let merged = try rights(#"operator { policy = "write" }"#, #"operator { capabilities = ["deny"] }"#)
    #expect(!merged.allows(.read, on: .operator))
  }

  @Test(arguments: [
    (#"namespace "a" { path "x" { capabilities = ["deny"] } }"#, #""path" in the namespace block; move it into"#),
    (#"namespace "a" { polcy = "deny" }"#, "did you mean policy?"),
    (#"{"namespace": {"a": {"polcy": "deny"}}}"#, "did you mean policy?"),
    (#"namespace "a" { node { policy = "deny" } }"#, "move it to the top level"),
    (#"namespace "a" { variables { path "*" {} paths "x" {} } }"#, #""paths" in the variables block"#),
    (#"namespace "a" { variables "x" { path "*" {} } }"#, "variables takes no name"),
    (#"namespace "a" { variables { path "x" { capability = ["deny"] } } }"#, #""capability" in the path block"#),
    (#"node { policy = "read" capabilities = ["deny"] }"#, #""capabilities" in the node block"#),
    (#"host_volume "a" { policy = "deny" policy = "read" }"#, #"Duplicate key "policy""#),
  ])
  func `a key that would be ignored is refused, but a stored policy with it loads`(text: String, expected: String) {
    let error = #expect(throws: ConfigurationError.self) { try PolicyDocument(parsing: text, as: .submitted) }
    #expect(error?.description.contains(expected) == true, "\(error?.description ?? "")")
    #expect(Rights(storedRules: text) != nil)
  }
}
