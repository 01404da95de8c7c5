import Client
import Testing

@testable import Configuration

/// Where two sources set one protection, the result is never more permissive than that of Nomad 1.11.3.
@Suite struct PrecedenceTests {
  private let both = ["--server", "--client", "--data-dir=/d", "--servers=10.0.0.1"]

  private func plugin(_ path: String, _ value: String) -> String {
    let parts = path.split(separator: ".")
    return "plugin \"\(parts[0])\" { config { \(parts.dropFirst().joined(separator: " { ")) = \"\(value)\""
      + String(repeating: " }", count: parts.count) + "\n"
  }

  private func option(_ name: String, _ value: String) -> String {
    "client { options = { \"\(name)\" = \"\(value)\" } }\n"
  }

  private func merged(_ earlier: String, _ later: String) -> Outcome {
    resolve(both + ["--config=/c"], files: ["/c/1.hcl": earlier, "/c/2.hcl": later])
  }

  @Test func `no option overrides a plugin block, in either order`() throws {
    for row in DriverOption.all where row.effect == .grant && row.isBoolean {
      let path = try #require(row.pluginPath)
      let block = plugin(path, "false")
      let grant = option(row.names[0], "1")
      for outcome in [merged(block, grant), merged(grant, block), merged(block + grant, "")] {
        #expect(outcome.configuration?.driverOptions.map(\.value) == ["false"], "\(path)")
        #expect(outcome.warnings.contains { $0.contains(path) })
      }
      #expect(merged(plugin(path, "true"), option(row.names[0], "0")).warnings.contains { $0.contains("replaces it") })
      #expect(merged(plugin(path, "true"), grant).configuration?.driverOptions.map(\.value) == ["true"])
    }
  }

  @Test func `only the last block of a plugin grants anything`() throws {
    for row in DriverOption.all where row.effect != .other {
      let path = try #require(row.pluginPath)
      let driver = path.prefix { $0 != "." }
      let other = driver.hasSuffix("exec") ? "\(driver).denied_host_uids" : "\(driver).extra_labels"
      for earlier in [plugin(path, "true")] + row.names.map({ option($0, "true") }) {
        let outcome = merged(earlier, plugin(other, "7"))
        #expect(outcome.configuration?.driverOptions.map(\.key) == [other], "\(path)")
        #expect(outcome.warnings.contains { $0.hasPrefix("ignored: \(path)") })
      }
    }
  }

  @Test func `every option that allows something is classified`() {
    for row in DriverOption.all where row.help != nil && row.pluginPath?.contains(".allow") == true {
      #expect(row.effect != .other, "\(row.names)")
    }
  }

  @Test(arguments: [
    ("nvidia", "nomad-device-nvidia"), ("nvidia-gpu", "nomad-device-nvidia"),
    ("nomad-usb-device-plugin-linux-amd64-0.4.0", "usb"),
  ])
  func `a device plugin is known by any name of its file`(label: String, name: String) throws {
    let options = try accepted("plugin \"\(label)\" { config { enabled = false } }", both).driverOptions
    #expect(options.map(\.key) == [name + ".enabled"])
    #expect(refusal("plugin \"\(label)\" { config { enable = false } }", both)?.contains("enabled") == true)
  }

  @Test func `the blocks of a JSON list are separate`() throws {
    let text = #"{"plugin": {"docker": [{"config": {"allow_privileged": true}}, {"config": {"pids_limit": 7}}]}}"#
    #expect(try accepted(text, both).driverOptions.map(\.key) == ["docker.pids_limit"])
  }

  @Test func `a later block keeps an earlier restriction`() {
    let outcome = merged(plugin("raw_exec.denied_host_uids", "0"), plugin("raw_exec.enabled", "true"))
    #expect(outcome.configuration?.driverOptions.count == 2)
  }

  @Test func `an empty config replaces options, but no earlier block`() {
    let empty = "plugin \"docker\" { config {} }"
    #expect(merged(option("docker.privileged.enabled", "1"), empty).configuration?.driverOptions == [])
    #expect(merged(plugin("docker.allow_privileged", "1"), empty).configuration?.driverOptions.count == 1)
  }

  @Test func `a block replaces the default of development mode`() throws {
    let options = try accepted(plugin("raw_exec.denied_host_uids", "0"), ["--dev"]).driverOptions
    #expect(options.contains(KeyValue(key: "driver.raw_exec.enable", value: "false")))
  }

  @Test(arguments: [
    "enable_debug = %", "tls { rpc_upgrade_mode = % }", "client { keep_secrets_on_disk = % }",
    "telemetry { prometheus_metrics = % }", "telemetry { publish_node_metrics = % }",
    "telemetry { publish_allocation_metrics = % }",
  ])
  func `a later false takes back a switch that opens something`(text: String) throws {
    func switches(_ earlier: String, _ later: String) throws -> [Bool] {
      let found = try #require(
        merged(text.replacing("%", with: earlier), text.replacing("%", with: later)).configuration)
      return [
        found.agent.api.enableDebug, found.tls.isUpgradeMode, found.keepsSecretsOnDisk, found.agent.api.prometheus,
        found.agent.metrics.publishesHost, found.agent.metrics.publishesTasks,
      ]
    }
    #expect(try switches("false", "true").contains(true))
    #expect(try !switches("true", "false").contains(true))
  }

  @Test func `a later zero keeps an earlier limit on the life of tokens`() throws {
    func limit(_ time: String) -> String { "acl { token_max_expiration_ttl = \"\(time)\" }" }
    #expect(try merged(limit("1h"), limit("0s")).configuration?.acl == accepted(limit("1h"), both).acl)
  }

  @Test func `a later scheduler configuration replaces an earlier one`() {
    let outcome = merged(
      "server { default_scheduler_config { memory_oversubscription_enabled = true } }",
      "server { default_scheduler_config { scheduler_algorithm = \"spread\" } }")
    #expect(outcome.configuration?.scheduler.allowsMemoryOversubscription == false)
  }

  @Test func `a flag disables Vault`() throws {
    #expect(try !accepted("vault { enabled = true }", both + ["-vault-enabled=false"]).client.rules.vault.isEnabled)
  }

  @Test func `the environment can demand TLS, but cannot undo a flag that demands verification`() throws {
    var host = machine
    host.environment = ["CONSUL_HTTP_SSL": "true", "VAULT_SKIP_VERIFY": "true"]
    let arguments = both + ["-vault-enabled", "-vault-tls-skip-verify=false"]
    let outcome = resolve(arguments, hcl: "consul { ssl = false }", host: host)
    let rules = try #require(outcome.configuration).client.rules
    #expect(rules.consul.usesTLS && rules.vault.tls.verifiesCertificate)
  }
}
