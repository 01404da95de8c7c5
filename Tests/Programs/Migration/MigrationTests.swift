import Configuration
import Foundation
import Testing

@testable import Migration

@Suite struct MigrationTests {
  private static let agent = "server { enabled = true }\nclient { enabled = true }\nacl { enabled = true }\n"

  private func check(_ files: [String: String], agent: String = agent) -> (status: Int32, text: String) {
    var check = MigrationCheck()
    check.read(RepositoryFile(path: "nomad/agent.hcl", text: agent))
    for (path, text) in files.sorted(by: <) { check.read(RepositoryFile(path: path, text: text)) }
    check.finish()
    return (check.report.exitStatus, check.placeholders.restoring(check.report.text))
  }

  private func job(driver: String = "docker", config: String = "", task: String = "", group: String = "") -> String {
    """
    job "a" {
      group "g" {
        \(group)
        task "t" {
          driver = "\(driver)"
          config {
            image = "a"
            \(config)
          }
          \(task)
        }
      }
    }

    """
  }

  @Test func `the files of other programs are left alone`() {
    let result = check([
      "a.hcl": job(), "policy.hcl": "namespace \"a\" {\npolicy = \"read\"\n}", "README.md": job(driver: "qemu"),
      "other/consul.hcl": "server = true\ndata_dir = \"x\"\nacl {\nenabled = true\ndefault_policy = \"deny\"\n}",
      "other/nomad-client.pkr.hcl": "build {\nsources = [source.qemu.nomad]\n}",
      "other/consul-template.hcl": "consul {\nssl { enabled = true }\n}",
      "other/vault.hcl": "ui = true\nstorage \"raft\" {}\ntelemetry {}", "other/p.hcl": "node \"\" { policy = \"x\" }",
    ])
    #expect(result.status == 0 && result.text.hasSuffix("You can move.") && !result.text.contains("other/"))
    #expect(result.text.contains("Works: 3."))
  }

  @Test(arguments: [("gpu", 0, "no real card"), ("1cf1/usb/0030", 0, "USB devices"), ("xilinx/fpga", 2, "a plugin")])
  func `a device is named as a difference or as a blocker`(name: String, status: Int, text: String) {
    let plugins = "plugin \"nomad-device-nvidia\" { config { enabled = true } }"
    let result = check(["a.hcl": job(task: "resources {\ndevice \"\(name)\" {}\n}")], agent: Self.agent + plugins)
    #expect(result.status == status && result.text.contains(text), "\(result.text)")
    #expect(!result.text.contains("does not have this plugin"))
  }

  @Test func `every setting that stops the agent is listed with its line`() {
    let result = check([:], agent: Self.agent + "keyring \"awskms\" {}\nodd = 1\nbind_addr = \"{{ GetOdd }}\"")
    #expect(result.status == 2 && !result.text.contains("Works:"))
    for line in 4...6 { #expect(result.text.contains("nomad/agent.hcl:\(line)")) }
  }

  @Test(arguments: [
    "count = {{ n }}", "count = ${n}", "count = [[ .n ]]", "count = <%= @n %>", "count = __N__", "count = $N",
    "{% if a %}\ncount = 1\n{% else %}\ncount = 2\n{% endif %}", "%{ for a in b }\ncount = 1\n%{ endfor }",
    "count = ${NOMAD_COUNT}", "{{ ansible_managed | comment }}",
    "constraint {\nattribute = \"${node.class}\"\noperator = \"[[ .op ]]\"\nvalue = \"a\"\n}",
  ])
  func `a template hides no blocker, and causes none`(line: String) {
    #expect(check(["a.hcl": job(group: line)]).status == 0)
    #expect(check(["a.hcl": job(driver: "qemu", group: line)]).status == 2)
  }

  @Test func `a blocker is found in any branch, in a script, and behind unset variables`() {
    let branches = "{% if a %}\n{% else %}\n{% if b %}\n{% elif c %}\nodd = 1\n{% else %}{% endif %}{% endif %}"
    #expect(check([:], agent: Self.agent + branches).text.contains("agent.hcl:8"))
    #expect(check(["a.sh": "cat >a <<EOF\n\(Self.agent)odd = 1\nEOF\n"]).text.contains("a.sh:5"))
    let variable = "variable \"n\" {\ntype = number\n}\n"
    #expect(check(["a.hcl": variable + job(group: "count = var.n")]).status == 0)
    #expect(check(["a.hcl": variable + job(driver: "java", group: "count = var.n")]).status == 2)
    #expect(check(["m.tf": "oidc_client_assertion {"]).status == 2)
    #expect(check(["v.hcl": "type = \"csi\"\ncapability {\nattachment_mode = \"block-device\"\n}"]).status == 2)
  }

  @Test func `the source of a template is judged like its data`() {
    let user = job(task: "template {\nsource = \"local/files/a.tpl\"\ndestination = \"local/a\"\n}")
    let blocked = check(["a.hcl": user, "files/a.tpl": "{{ peerings }}"])
    #expect(blocked.status == 2 && blocked.text.contains("\"peerings\"") && blocked.text.contains("files/a.tpl"))
    let fine = check(["a.hcl": user, "files/a.tpl": "plain", "other/a.tpl": "{{ peerings }}"])
    #expect(fine.status == 0 && !fine.text.contains("source"))
    #expect(check(["a.hcl": user]).text.contains("source was not found"))
  }

  @Test func `a job that only looks like a template is checked as it is`() {
    let variable = "variable \"v\" {\ndefault = <<E\n{{alloc_id}} $${a}\nE\n}\n"
    #expect(check(["a.hcl": variable + job()]).status == 0)
    #expect(check(["a.hcl": variable + job(driver: "qemu")]).status == 2)
  }

  @Test func `a CNI network that the clients must have is named`() {
    #expect(check(["a.hcl": job(group: "network { mode = \"cni/own\" }")]).text.contains("\"cni/own\""))
  }

  @Test func `what cannot be known is not said to work`() {
    for text in [job(driver: "{{ the_driver }}"), job(task: "{{ more_blocks }}"), job(task: "odd {")] {
      let result = check(["a.hcl": text])
      #expect(result.status == 3 && result.text.contains("Works: 1."), "\(result.text)")
    }
    #expect(check(["a.hcl": job()], agent: "").status == 3)
  }

  @Test(arguments: [
    ("podman", #"userns = "keep-id:uid=1,gid=1""#, "userns"), ("podman", #"volumes = ["/a:/a"]"#, "volumes"),
    ("docker", #"devices = [{ host_path = "/dev/sda" }]"#, "allow_devices"),
    ("docker", #"cap_add = ["SYS_TIME"]"#, "allow_caps"), ("podman", "privileged = true", "allow_privileged"),
  ])
  func `the printed block is narrow, and enough`(driver: String, config: String, key: String) {
    let files = ["a.hcl": job(driver: driver, config: config, task: "vault {}")]
    let lines = check(files).text.numberedLines.filter { $0.hasPrefix("    ") }.joined(separator: "\n")
    #expect(lines.contains(key) && lines.contains("privileged") == config.contains("privileged"))
    #expect(check(files, agent: Self.agent + lines).text.hasSuffix("You can move."))
  }

  @Test func `a printed block keeps what old options grant`() {
    let agent = Self.agent + "client { options { \"docker.volumes.enabled\" = \"1\" } }"
    #expect(check(["a.hcl": job(config: "privileged = true")], agent: agent).text.contains("volumes { enabled = true"))
  }

  @Test(arguments: [
    ("{{ ansible_managed | comment }}", 0), ("server { bootstrap_expect = ${NOMAD_COUNT} }", 0),
    ("client {\nhost_volume {\n{{ name }} {\npath = \"/a\"\n}\n}\n}", 0),
    ("{{ name }} {\n}", 3), ("{{ name }} = 1", 3), ("{{ comment }}", 3),
    ("plugin \"docker\" {\nconfig {\n{{ n }} {\na = 1\n}\n}\n}", 3),
  ])
  func `an agent's template works only if its keys are known`(text: String, status: Int) {
    #expect(Int(check([:], agent: Self.agent + text).status) == status)
  }

  @Test func `a placeholder in a valid job is no blocker`() {
    #expect(check(["a.hcl": job(group: "restart { mode = \"[[ .mode ]]\" }")]).status == 3)
    #expect(check(["a.hcl": job(group: "restart { mode = \"odd\" }")]).status == 2)
  }

  @Test func `cloud-init is known by its content`() {
    let text = "#cloud-config\nwrite_files:\n- content: |\n    client { enabled = true }\n"
    #expect(check(["a.cfg": text]).status == 0)
    #expect(check(["a.cfg": text + "    odd = 1\n"]).status == 2)
  }

  @Test func `a permission that Nomad withholds too is pointed out`() {
    #expect(check(["a.hcl": job(config: "privileged = true")]).text.contains("under Nomad too"))
    #expect(!check(["a.hcl": job(driver: "podman", config: "privileged = true")]).text.contains("under Nomad too"))
  }

  @Test(arguments: [4646, 4648])
  func `a join address must have the gossip port`(port: Int) {
    let text = check([:], agent: "server {\nenabled = true\nbootstrap_expect = 1\nretry_join = [\"a:\(port)\"]\n}").text
    #expect(text.contains("before it leads") && text.contains("did you mean a:4648?") == (port == 4646))
  }

  @Test func `an ignored path and a withheld token are pointed out, but no placeholder is`() {
    func report(_ text: String) -> String { check([:], agent: Self.agent + text).text }
    #expect(report(#"consul { token = "{{ t }}" }"#).contains("use_client_consul_token = true"))
    #expect(report(#"client { host_volume "a" { path = "a" } }"#).contains("absolute"))
    #expect(!report(#"client { host_volume "a" { path = "{{ root }}/a" } }"#).contains("absolute"))
  }

  @Test func `names and networks come from the repository`() {
    let files = [".envrc": "NOMAD_ADDR=http://192.168.7.2:4646", "proxy.yml": "rule: Host(`nomad.lab.test`)"]
    let text = check(files, agent: "server { enabled = true }").text
    #expect(text.contains(#"trusted_networks = ["192.168.7.0/24"]"#))
    #expect(text.contains(#"http_api_hosts = ["nomad.lab.test"]"#))
    #expect(!check(files).text.contains("trusted_networks"))
  }

  @Test func `the compatibility page has the table of differences`() throws {
    let page = URL(filePath: #filePath).deletingLastPathComponent().appending(
      path: "../../../docs/reference/compatibility.md")
    let head = "| | Nomad | nomadd |\n|---|---|---|\n"
    let text = try String(contentsOf: page, encoding: .utf8)
    let start = try #require(text.firstRange(of: head)).upperBound
    let end = try #require(text[start...].firstRange(of: "\n\n")).lowerBound
    let rows = IntendedDifference.all.map { "| \($0.topic) | \($0.nomad) | \($0.nomadd) |" }.joined(separator: "\n")
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      return try (String(text[..<start]) + rows + text[end...]).write(to: page, atomically: true, encoding: .utf8)
    }
    let isCurrent = text[start..<end] == rows
    #expect(isCurrent, "run UPDATE=1 make test SUITE=Migration")
  }

  @Test func `a difference is named for the jobs that it concerns, and no others`() {
    func volume(_ mode: String) -> String {
      "volume \"v\" {\ntype = \"csi\"\nsource = \"v\"\naccess_mode = \"\(mode)\"\nattachment_mode = \"file-system\"\n}"
    }
    func arch(_ operation: String, _ value: String) -> String {
      "constraint {\nattribute = \"${attr.cpu.arch}\"\noperator = \"\(operation)\"\nvalue = \"\(value)\"\n}"
    }
    let harmless = [
      "b.hcl": job(group: volume("multi-node-multi-writer")), "c.hcl": job(task: arch("!=", "arm64")),
      "d.hcl": job(group: arch("=", "amd64")),
    ]
    let plain = check(harmless).text
    #expect(plain.hasSuffix("You can move.") && plain.contains("json-file") && !plain.contains("seccomp"), "\(plain)")
    for (text, end) in [
      (job(group: volume("single-node-writer")), "`volume detach`"), (job(task: arch("=", "arm64")), "try one first"),
    ] {
      let result = check(harmless.merging(["a.hcl": text]) { $1 })
      #expect(result.status == 0 && result.text.contains(end + "\n  - a.hcl\n\n"), "\(result.text)")
      #expect(result.text.hasSuffix("can keep some jobs from running."))
    }
    let limited = "name = \"v\"\ntype = \"host\"\nplugin_id = \"mkdir\"\ncapacity_max = \"1G\"\ncapability {\n}"
    #expect(check(["v.hcl": limited]).text.contains("reserved and enforced"))
  }

  @Test(arguments: [
    #"{{ env "NOMAD_META_domain" }}"#, "${var.domain}", "lab.$TLD", "lab.[[ .tld ]]", "lab<%= @n %>.test", "__DOMAIN__",
  ])
  func `every printed line can be pasted`(domain: String) throws {
    let files = [
      "proxy.yml": "a: Host(`nomad.\(domain)`)\nb: Host(`nomad.whole.test`)",
      "a.hcl": job(config: #"devices = [{ host_path = "/dev/{{ disk }}" }, { host_path = "/dev/sda" }]"#),
    ]
    let result = check(files, agent: "server { enabled = true }\nclient { enabled = true }")
    let lines = result.text.numberedLines.filter { $0.hasPrefix("    ") }.joined(separator: "\n")
    _ = try Block(parsing: Array(lines.utf8), path: "pasted")
    #expect(lines.contains(#"http_api_hosts = ["nomad.whole.test"]"#) && lines.contains("/dev/sda"), "\(result.text)")
    #expect(!lines.contains("disk") && !lines.contains("privileged") && !lines.contains("trusted_networks"))
    #expect(result.status == 3 && result.text.contains("rendered files"))
  }

  @Test(arguments: ["a = [", #"a = "{{ b }}""#, #"a = "unfilled0x""#])
  func `a line that cannot be pasted is withheld`(line: String) {
    var report = MigrationReport()
    report.add(.needsLine, "a.hcl", "Add:", lines: [line])
    #expect(report.exitStatus == 3 && !report.text.contains(line))
  }

  @Test func `the settings of Nomad 2 are known`() {
    let accepted = """
      http_disable_http2 = true
      http_disable_websocket_origin_check = true
      client {
        default_ineligible = false
        selinux { label_task_sockets = true }
      }
      """
    let result = check([:], agent: Self.agent + accepted)
    #expect(result.status == 0 && result.text.contains("selinux") && result.text.contains("origin_check"))
    let refused = check([:], agent: Self.agent + "client { default_ineligible = true }")
    #expect(refused.status == 2 && refused.text.contains("registers a new node as eligible"))
  }

  @Test func `a client may advertise no address for the ports of a server`() {
    #expect(check([:], agent: "client { enabled = true }\nadvertise { rpc = \"0.0.0.0\" }").status == 0)
  }
}
