import Client
import Flags
import Testing

@testable import Configuration

/// A protection is never accepted and dropped: it is enforced, or the agent does not start.
@Suite struct ProtectionTests {
  private let both = ["--server", "--client", "--data-dir=/d", "--servers=10.0.0.1"]

  /// For each key that the table refuses, a value that asks for the protection, and one that does not.
  private static let examples: [String: (asking: String, harmless: String?)] = [
    "keyring": ("\"awskms\" { }", "\"aead\" { }"),
    "ui.content_security_policy": ("{ img_src = [\"'none'\"] }", "{ img_src = [\"'self'\", \"data:\"] }"),
    "client.cgroup_parent": ("= \"limited.slice\"", "= \"nomad.slice\""),
    "client.default_ineligible": ("= true", "= false"),
    "consul.name": ("= \"other\"", "= \"default\""), "vault.name": ("= \"other\"", "= \"default\""),
    "server.default_scheduler_config.reject_job_registration": ("= true", "= false"),
  ]

  private func file(_ path: String, _ value: String) -> String {
    let parts = path.split(separator: ".")
    return parts.joined(separator: " {\n") + " \(value)" + String(repeating: "\n}", count: parts.count - 1)
  }

  /// The warnings of an agent that starts.
  private func warnings(_ text: String) -> String { resolve(both, hcl: text).warnings.joined(separator: "\n") }

  @Test func `an agent that cannot give a protection does not start, and names the key`() throws {
    var refused: Set<String> = []
    for (path, setting) in SettingBlock.agent.settings() {
      if case .refused = setting.use { refused.insert(path) }
    }
    #expect(refused == Set(Self.examples.keys))
    for (path, example) in Self.examples {
      #expect(refusal(file(path, example.asking), both)?.contains("\(path) asks for a protection") == true, "\(path)")
      if let harmless = example.harmless { _ = try accepted(file(path, harmless), both) }
    }
  }

  @Test func `templates get the agent's Consul token only on request`() {
    let key = "client.template.use_client_consul_token"
    let outcomes = ["", file(key, "= false"), file(key, "= true")].map {
      resolve(both, hcl: "consul { token = \"t\" }\n" + $0)
    }
    #expect(outcomes.map { $0.configuration?.client.rules.consul.sharesTokenWithTemplates } == [false, false, true])
    #expect(outcomes.map { $0.warnings.joined().contains("use_client_consul_token") } == [true, false, false])
  }

  @Test(arguments: ["driver.denylist", "driver.blacklist", "user.checked_drivers"])
  func `a misspelt or foreign driver is named`(key: String) {
    func options(_ names: String) -> String { file("client.options", "= { \"\(key)\" = \"\(names)\" }") }
    for name in ["dokcer", "Docker", "raw-exec"] {
      #expect(warnings(options("java," + name)).contains("did you mean"))
    }
    #expect(resolve(both, hcl: options("exec2, docker,lxc")).warnings.filter { $0.contains(key) }.count == 1)
  }

  @Test(arguments: ["env.denylist", "user.blacklist", "driver.denylist", "user.checked_drivers"])
  func `a pattern in a list of names is named`(key: String) {
    #expect(warnings(file("client.options", "= { \"\(key)\" = \"a*\" }")).contains("no patterns"))
  }

  @Test(arguments: [("raw-exec", true), ("Docker", true), ("nomad-driver-exec2", false), ("nomad-driver-pot", false)])
  func `a misspelt plugin grants nothing, and is named`(name: String, isMisspelt: Bool) throws {
    let text = "plugin \"\(name)\" {\nconfig {\nenabled = true\n}\n}"
    #expect(try accepted(text, both).driverOptions == [])
    #expect(warnings(text).contains("did you mean") == isMisspelt)
  }

  @Test(arguments: [("client.options", "\"user.denylist\""), ("plugin \"exec\".config", "denied_host_uids")])
  func `two values for a driver option in one block stop the start`(block: String, key: String) throws {
    #expect(refusal(file(block, "{\n\(key) = \"0\"\n\(key) = \"5\"\n}"), both)?.contains("set twice") == true)
    _ = try accepted(file(block, "{\n\(key) = \"0\"\n\(key) = \"0\"\n}"), both)
  }

  @Test func `no option is ignored whose setting is enforced or refused`() {
    let heeded = SettingBlock.agent.settings().filter {
      switch $0.setting.use {
      case .supported, .refused: true
      case .ignored, .silent, .withoutEffect: false
      }
    }
    let names = Set(heeded.map { $0.path.replacing(".", with: "-").replacing("_", with: "-") })
    for option in Command.agent.options {
      guard case .ignored = option.use else { continue }
      #expect(["", "client-", "server-"].allSatisfy { !names.contains($0 + option.name) }, "\(option.name)")
    }
  }

  @Test func `a protection on the command line is enforced`() throws {
    #expect(try accepted("", both + ["-consul-ssl", "-consul-token=t"]).client.rules.consul.address?.usesTLS == true)
    let lax = "vault { tls_skip_verify = true }"
    #expect(try !accepted(lax, both).client.rules.vault.tls.verifiesCertificate)
    #expect(try accepted(lax, both + ["-vault-tls-skip-verify=false"]).client.rules.vault.tls.verifiesCertificate)
  }

  private func outcome(_ environment: [String: String], _ text: String = "vault { enabled = true }") -> Outcome {
    var host = machine
    host.environment = environment
    return resolve(both, hcl: text, host: host)
  }

  @Test func `a protection in the environment is enforced, or stops the start by its name`() throws {
    let secure = outcome(["CONSUL_HTTP_ADDR": "https://127.0.0.1:8501", "VAULT_CACERT": "/ca.pem"])
    let configuration = try #require(secure.configuration)
    #expect(configuration.client.rules.consul.address?.usesTLS == true)
    #expect(configuration.client.rules.vault.tls.caFile == "/ca.pem")
    for (key, file) in [("ca_file", "/own"), ("ca_path", "")] {
      let configured = outcome(["VAULT_CACERT": "/ca.pem"], "vault {\nenabled = true\n\(key) = \"/own\"\n}")
      #expect(configured.configuration?.client.rules.vault.tls.caFile == file)
    }
    #expect(outcome(["VAULT_CACERT_BYTES": "x"]).text?.hasPrefix("VAULT_CACERT_BYTES: ") == true)
    for name in Settings.unreadVariables + ["DOCKER_HOST"] {
      let warnings = outcome([name: "hush"]).warnings
      #expect(warnings.contains { $0.contains(name) } && !warnings.contains { $0.contains("hush") }, "\(name)")
    }
  }

  @Test func `every key of a plugin reaches the client, or is named in a warning`() throws {
    for option in DriverOption.all {
      guard let path = option.pluginPath?.replacing("*", with: "any"), let dot = path.firstIndex(of: ".") else {
        continue
      }
      let key = String(path[dot...].dropFirst())
      let value = key == "allowed_modes.network" ? "container:vpn" : "0"
      let outcome = resolve(both, hcl: "plugin \"\(path[..<dot])\" {\n\(file("config." + key, "= \"\(value)\""))\n}")
      let kept = try #require(outcome.configuration, "\(outcome.text ?? "")").driverOptions
      let isNamed = outcome.warnings.contains { $0.contains(key) }
      #expect(kept.count == (option.help == nil ? 0 : 1) && isNamed == (option.help == nil), "\(path)")
    }
  }

  @Test(arguments: ["yes", "no", "on", ""])
  func `a switch of a driver that is neither true nor false stops the start`(word: String) throws {
    let switches = DriverOption.all.filter(\.isBoolean)
    #expect(switches.count == 15)
    for option in switches {
      let parts = try #require(option.pluginPath).split(separator: ".", maxSplits: 1)
      func plugin(_ value: String) -> String {
        "plugin \"\(parts[0])\" {\n\(file("config.\(parts[1])", "= " + value))\n}"
      }
      let inOptions = "client { options = { \"\(option.names[0])\" = \"\(word)\" } }"
      for (text, key) in [(plugin("\"\(word)\""), String(parts[1])), (inOptions, option.names[0])] {
        let sentence = refusal(text, both) ?? ""
        #expect(sentence.contains(key) && sentence.contains("neither true nor false"), "\(text)")
      }
      for value in ["true", "\"F\"", "0"] { _ = try accepted(plugin(value), both) }
    }
  }

  @Test func `an older name does not widen a list of what is allowed`() throws {
    let old = file("client.options", "= { \"docker.caps.whitelist\" = \"all\" }") + "\n"
    let narrowed = try accepted(old + "plugin \"docker\" { config { allow_caps = [] } }", both)
    #expect(narrowed.driverOptions.map(\.value) == [""])
    _ = try accepted(old + "plugin \"docker\" { config { allow_caps = [\"all\"] } }", both)
    let drivers = file("client.options", "= { \"driver.whitelist\" = \"docker\", \"driver.allowlist\" = \"exec\" }")
    #expect(refusal(drivers, both)?.contains("older name") == true)
    let misplaced = file("client.options", "= { \"docker.allow_caps\" = \"kill\" }")
    #expect(warnings(misplaced).contains("did you mean docker.caps.allowlist?"))
  }

  @Test func `an empty value withdraws what an earlier file has allowed`() throws {
    let variables = "client.artifact.set_environment_variables"
    let earlier = "trusted_networks = [\"10.0.0.0/8\"]\n" + file(variables, "= \"KEY\"")
    let later = "trusted_networks = []\n" + file(variables, "= \"\"")
    let outcome = resolve(both + ["--config=z.hcl"], hcl: earlier, files: ["z.hcl": later])
    let configuration = try #require(outcome.configuration)
    #expect(configuration.agent.api.trustedNetworks.isEmpty)
    #expect(configuration.artifactVariables == "")
  }

  @Test(arguments: [("nomadvar", true), ("Sprig*", true), ("nomadVar", false), ("sprig_*", false), ("plugin", false)])
  func `a denied function that does not exist is named`(name: String, isNamed: Bool) {
    let outcome = resolve(both, hcl: file("client.template.function_denylist", "= [\"\(name)\"]"))
    #expect(outcome.warnings.contains { $0.contains("function_denylist") } == isNamed)
  }

  @Test func `a misspelt restriction is named`() {
    let text = refusal("plugin \"exec\" { config { denied_host_uid = \"0\" } }", both)
    #expect(text?.contains("did you mean denied_host_uids?") == true)
    let option = warnings("client { options = { \"user.denilist\" = \"app\" } }")
    #expect(option.contains("did you mean user.denylist?"))
    let foreign = resolve(both, hcl: "client { options = { \"driver.java.enable\" = \"1\" } }")
    #expect(foreign.configuration != nil && foreign.warnings.contains { $0.contains("driver.java.enable") })
  }

  @Test(arguments: ["consul", "vault"]) func `a block for another cluster is not merged into the default`(name: String)
  {
    let text = refusal("\(name) { name = \"other\" }\n\(name) { name = \"default\" }", both)
    #expect(text?.contains("\(name).name") == true)
  }

  @Test(arguments: [
    ("", false), ("consul { auto_advertise = false }", false), ("consul { tags = [\"a\"] }", true),
    ("consul { address = \"127.0.0.1:8500\" }", true), ("consul { token = \"t\" }", true),
  ])
  func `an agent that was set up calls only a Consul that the operator asks for`(text: String, isEnabled: Bool) {
    for (file, expected) in [("/c/secure.hcl", isEnabled), ("/c/own.hcl", true)] {
      let outcome = resolve(both + ["--config", file], hcl: text, files: [file: "acl { enabled = true }"])
      #expect(outcome.configuration?.client.rules.consul.isEnabled == expected)
    }
  }

  @Test(arguments: [
    (["CONSUL_HTTP_ADDR": "consul.example:8600"], "consul.example 8600 false"),
    (["CONSUL_HTTP_ADDR": "http://[::1]:8501", "CONSUL_HTTP_SSL": "true"], "::1 8501 true"),
    (["CONSUL_HTTP_ADDR": "unix:///run/consul.sock"], "/run/consul.sock 0 false"),
    (["CONSUL_HTTP_ADDR": "{{ GetInterfaceIP \"eth0\" }}:8500"], "10.0.0.5 8500 false"),
    (["CONSUL_HTTP_SSL": "1"], "127.0.0.1 8500 true"), (["CONSUL_HTTP_TOKEN_FILE": "/t"], "127.0.0.1 8500 false"),
  ])
  func `the environment names a Consul`(environment: [String: String], address: String) throws {
    let consul = try #require(outcome(environment, "acl { enabled = true }").configuration).client.rules.consul
    #expect(consul.address.map { "\($0.host) \($0.port ?? 0) \($0.usesTLS)" } == address)
    #expect(consul.isConfigured && consul.isEnabled && consul.tls.verifiesCertificate)
  }

  @Test func `the environment describes Vault as it does for Nomad`() throws {
    let environment = ["VAULT_AGENT_ADDR": "http://proxy:1", "VAULT_NAMESPACE": "n", "VAULT_SKIP_VERIFY": "true"]
    let text = "vault {\nenabled = true\naddress = \"https://vault\"\n}"
    let vault = try #require(outcome(environment, text).configuration).client.rules.vault
    #expect(vault.address == "http://proxy:1" && vault.namespace == "n" && !vault.tls.verifiesCertificate)
    let strict = outcome(environment, "vault {\nenabled = true\ntls_skip_verify = false\n}")
    #expect(strict.configuration?.client.rules.vault.tls.verifiesCertificate == true)
  }

  @Test(
    arguments: [
      ("http://vault.example:8200", "", "plain"), ("https://vault.example", "", "secure"),
      ("http://localhost:8200", "", nil), ("http://127.0.0.2", "", nil), ("unix:///run/vault.sock", "", nil),
      ("http://vault.example", "*", nil), ("http://Vault.example", "other, EXAMPLE", nil),
      ("http://vault.example", "ample", "plain"), ("http://vault.example", ".vault.example", "plain"),
      ("http://vault.example", "*.example", nil), ("http://vault.example:1", "vault.example:1", nil),
      ("http://vault.example:1", "vault.example:2", "plain"), ("http://10.1.2.3", "10.0.0.0/8", nil),
      ("http://10.1.2.3", "2.3,10.1.2.3:1", "plain"), ("http://[fd00::1]:1", "fd00::1", nil),
    ] as [(String, String, String?)])
  func `the environment chooses a proxy`(address: String, exceptions: String, proxy: String?) throws {
    let environment = ["HTTP_PROXY": "plain:3128", "https_proxy": "http://a:b@secure:3128/", "NO_PROXY": exceptions]
    let rules = try #require(outcome(environment, "vault { enabled = true }").configuration).client.rules
    let peer = try #require(EndpointAddress(address))
    #expect(rules.vault.proxies.proxy(for: peer)?.address.host == proxy)
    #expect(rules.consul.proxies.proxy(for: peer)?.address.host == proxy)
  }

  @Test func `Vault's own proxy takes every call to Vault, and none to Consul`() throws {
    let environment = ["VAULT_PROXY_ADDR": "http://own:1", "NO_PROXY": "*"]
    let rules = try #require(outcome(environment, "vault { enabled = true }").configuration).client.rules
    let peer = try #require(EndpointAddress("https://localhost:8200"))
    #expect(rules.vault.proxies.proxy(for: peer)?.address.host == "own" && rules.consul.proxies.proxy(for: peer) == nil)
  }

  @Test func `an address of Consul that cannot be used stops the start`() {
    #expect(refusal("consul { address = \"ftp://consul\" }", both)?.contains("consul.address is") == true)
    for block in ["consul", "vault"] {
      let text = refusal("\(block) { address = \"http://ada:hush@host:8500\" }", both) ?? ""
      #expect(text.contains("has a user or a password") && !text.contains("hush"), "\(text)")
    }
  }

  @Test(arguments: [
    ("tls.key_file", "-----BEGIN EC PRIVATE KEY-----cafe"), ("tls.cert_file", "-----BEGIN CERTIFICATE-----cafe"),
    ("vault.key_file", "LS0tLS1CRUdJTiBFcafe"), ("consul.token_file", "0000cafe-2222-4333-8444-555555555555"),
    ("server.alerts.command", "notify --token cafe"), ("server.retry_join", "provider=aws secret_access_key=cafe"),
    ("server.alerts", "https://example.com/cafe"), ("client.options", "password=cafe"),
  ])
  func `a secret in the wrong form is refused without being quoted`(path: String, value: String) {
    let text = refusal(file(path, "= \"\(value)\""), both) ?? ""
    #expect(text.contains(path) && !text.contains("cafe"), "\(text)")
  }

  @Test func `key files are kept from tasks even if nomadd does not read them`() throws {
    let text = """
      consul { key_file = "/usr/local/consul.key" }
      plugin "docker" { config { tls { key = "/usr/local/docker.key" } } }
      """
    let paths = try accepted(text, both).privatePaths
    #expect(paths.contains("/usr/local/consul.key") && paths.contains("/usr/local/docker.key"))
  }

  @Test(arguments: ["nomad.hcl", "z.hcl"]) func `the defaults of init override no protection`(name: String) throws {
    func text(_ enforcement: String, metrics: Bool) -> String {
      file("server.client_introduction.enforcement", "= \"\(enforcement)\"") + "\n"
        + file("telemetry.prometheus_metrics", "= \(metrics)")
    }
    var files = ["/c/secure.hcl": text("none", metrics: true)]
    let alone = try #require(resolve(both + ["--config=/c"], files: files).configuration)
    #expect(alone.introduction.enforcement == "none" && alone.agent.api.prometheus)
    files["/c/" + name] = text("strict", metrics: false)
    let beside = try #require(resolve(both + ["--config=/c"], files: files).configuration)
    #expect(beside.introduction.enforcement == "strict" && !beside.agent.api.prometheus)
  }

  @Test func `a list of network modes that would restrict nothing stops the start`() {
    func text(_ mode: String) -> String { #"plugin "docker" { config { allowed_modes { network = ["\#(mode)"] } } }"# }
    #expect(refusal(text("bridge"), both)?.contains("enabled_network_modes") == true)
    #expect(refusal(text("container:vpn"), both) == nil)
  }

  @Test func `an empty list of capabilities allows none`() throws {
    let configuration = try accepted("plugin \"exec\" { config { allow_caps = [] } }", both)
    #expect(configuration.driverOptions == [KeyValue(key: "exec.allow_caps", value: "")])
  }

  @Test(arguments: ["nomad-driver-podman", "podman"])
  func `volumes can be off for Podman while they are on for Docker`(name: String) throws {
    let plugins = """
      plugin "docker" { config { volumes { enabled = true } } }
      plugin "\(name)" { config { volumes { enabled = false } } }
      """
    #expect(try accepted(plugins, both).driverOptions.map(\.value) == ["true", "false"])
  }

  @Test(arguments: [
    ("", true), ("host_network \"public\" { cidr = \"198.51.100.0/24\" }", false),
    ("bind_wildcard_default_host_network = false", false),
  ])
  func `ports answer at their own address only, once the client tells networks apart`(text: String, isOpen: Bool) throws
  {
    #expect(try accepted("client {\n\(text)\n}", both).client.rules.publishesPortsEverywhere == isOpen)
  }
}
