import Base
import Flags
import Foundation
import JSON
import Testing

@testable import Configuration

/// What follows from the table of settings.
@Suite struct SettingTableTests {
  private func answer(_ hcl: String) throws -> JSONValue {
    .object(try accepted(hcl, ["--server", "--client", "--data-dir=/d"]).answer)
  }

  @Test func `the agent shows the values in effect under Nomad's names`() throws {
    let config = try answer(
      """
      server { job_gc_threshold = "90m" server_join { retry_join = ["10.0.0.2"] } }
      client { gc_max_allocs = 7 host_volume "a" { path = "/a" } }
      """)
    #expect(config["Server"]?["JobGCThreshold"] == "1h30m")
    #expect(config["Server"]?["EvalGCThreshold"] == "1h")
    #expect(config["Server"]?["HeartbeatGrace"] == 10_000_000_000)
    #expect(config["Server"]?["ServerJoin"]?["RetryJoin"] == ["10.0.0.2:4648"])
    #expect(config["Client"]?["GCMaxAllocs"] == 7)
    #expect(config["Client"]?["DisableRemoteExec"] == false)
    #expect(config["Client"]?["HostVolumes"] == [["Name": "a", "Path": "/a", "ReadOnly": false]])
    #expect(config["AdvertiseAddrs"]?["RPC"] == "10.0.0.5:4647")
    #expect(config["Consuls"]?.array?.first?["Name"] == "default")
    // These two make a command print links to the web page.
    #expect(config["UI"]?["Enabled"] == true && config["UI"]?["ShowCLIHints"] == true)
    #expect(config["Telemetry"]?.object?.members.count == 26)
    #expect(config.object?.members.map(\.name) == config.object?.sorted.members.map(\.name))
  }

  /// The system suite `engines` runs its checks on real engines, and each declares its keys with `@shows`. The keys
  /// without a description are warned about.
  @Test func `every setting of the container drivers has a check on real engines`() throws {
    let suite = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../Clusters/jobs/engines")
    let files = try FileManager.default.contentsOfDirectory(at: suite, includingPropertiesForKeys: nil)
    let code = try files.filter { $0.pathExtension == "py" }.map { try String(contentsOf: $0, encoding: .utf8) }
    let shown = code.joined().matches(of: /@shows\([^)]*\)/).map(\.output).joined()
    let paths = DriverOption.all.filter { $0.help != nil }.compactMap(\.pluginPath)
    for path in paths where path.hasPrefix("docker.") || path.hasPrefix("nomad-driver-podman.") {
      #expect(String(shown).contains("\"\(path)\""), "no check in Tests/Clusters/jobs/engines shows \(path)")
    }
  }

  @Test func `the agent shows no secret`() throws {
    let text = try answer(
      """
      acl { replication_token = "hush" }
      consul { token = "hush" }
      server { encrypt = "hushhushhushhushhushhushhushhush" }
      client { intro_token = "hush" options { "docker.auth.config" = "hush" } }
      """
    ).text()
    #expect(!text.contains("hush") && text.contains("redacted"))
  }

  @Test func `a change is named by its path`() throws {
    let words = ["--server", "--data-dir=/d"]
    let changed = try accepted("server { max_nodes = 5 }", words).differences(from: accepted("", words))
    #expect(changed == ["server.max_nodes"])
  }

  @Test func `every setting has an effect and a description, or says why not`() {
    for (path, setting) in SettingBlock.agent.settings() {
      if case .supported = setting.use { #expect(!setting.help.isEmpty, "\(path)") }
    }
  }

  @Test func `the reference page matches the table`() throws {
    let page = URL(filePath: #filePath).deletingLastPathComponent().appending(
      path: "../../../docs/reference/settings.md")
    let text = Self.introduction + Self.sections(of: .agent, path: "") + Self.driverOptions
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      try text.write(to: page, atomically: true, encoding: .utf8)
    }
    let isCurrent = try String(contentsOf: page, encoding: .utf8) == text
    #expect(isCurrent, "run UPDATE=1 make test SUITE=Configuration")
  }

  private static let introduction = """
    # Settings

    <!-- Made from Sources/Agent/Configuration/Table by SettingTableTests. -->

    An agent reads the files and directories that `--config` names, in order, and then its options. Files are HCL or
    JSON. A later value replaces an earlier one, except that an empty string, most zeros and, for most switches, `false`
    change nothing. Durations are written like `"1h30m"`, sizes like `"100MB"` or `"16MiB"`. `nomadd config validate`
    checks files, and `/v1/agent/self` shows the values in effect.

    """

  private static func sections(of block: SettingBlock, path: String) -> String {
    var (rows, unused, inner) = ("", [String](), "")
    var refused = ""
    for setting in block.keys {
      switch (setting.use, setting.kind) {
      case (.supported, .block(let block)):
        inner += "\n## `\(path)\(setting.name)`\n\n\(setting.help)\n"
        inner += sections(of: block, path: path + setting.name + ".")
      case (.supported, .labelled(let block)):
        inner += "\n## `\(path)\(setting.name) \"NAME\"`\n\n\(setting.help)\n" + sections(of: block, path: "")
      case (.supported, _):
        let option = Command.agentSettings.first { $0.key == path + setting.name }.map { " (`--\($0.value.name)`)" }
        rows += "| `\(setting.name)`\(option ?? "") | \(setting.typeName) | \(initial(setting)) | \(setting.help) |\n"
      case (.refused(let reason, _), _): refused += "- `\(setting.name)`: nomadd \(reason).\n"
      default: unused.append("`\(setting.name)`")
      }
    }
    let rest = unused.isEmpty ? "" : "\nAccepted without effect: \(unused.joined(separator: ", ")).\n"
    if !refused.isEmpty {
      refused = "\nThe agent does not start if one of these asks for its protection:\n\n" + refused
    }
    return "\n| key | type | default | meaning |\n|---|---|---|---|\n" + rows + rest + refused + inner
  }

  private static var driverOptions: String {
    let rows = DriverOption.all.compactMap { option in
      option.help.map { "| \(option.pluginPath.map { "`\($0)`" } ?? "") | `\(option.names[0])` | \($0) |\n" }
    }
    let unused = DriverOption.all.filter { $0.help == nil }.map { "`\($0.pluginPath ?? $0.names[0])`" }
    return """

      ## Options of drivers

      `exec.allow_caps` stands for `plugin "exec" { config { allow_caps = [...] } }`. Any other key in the block of one
      of these plugins is an error. Other plugins, keys outside `config` and unknown `client.options` get a warning.

      As in Nomad, only the last block of a plugin grants anything, and `client.options` does so only for a plugin
      without a block. A grant elsewhere, such as `enabled`, `allow_privileged`, `volumes` or `auth`, is ignored with a
      warning. Unlike in Nomad, restrictions and other settings from those places still apply.
      The last block wins where they contradict it. A later block without any setting changes nothing.

      | in a `plugin` block | in `client.options` | meaning |
      |---|---|---|
      \(rows.joined())
      Accepted without effect: \(unused.joined(separator: ", ")).

      """
  }

  private static func initial(_ setting: Setting) -> String {
    guard let value = setting.value?(AgentConfiguration()), ![nil, "", [], [:]].contains(value) else { return "" }
    if case .duration = setting.kind, let count = value.integer { return "`\(Interval.nanoseconds(count).shortText)`" }
    return "`\(value.string ?? value.text())`"
  }
}

@Suite struct SettingsDraftTests {
  @Test func `a file that is written from options means what the options mean`() throws {
    let words = [
      "--server", "--client", "--data-dir=/d", "--name", #"a"b\c ${d} "# + String(repeating: "x", count: 115),
      "--bind", #"{{ GetInterfaceIP "eth0" }}"#, "--rpc-port=5000", "--meta", "a.b=${\"", "--retry-join=10.0.0.9",
      "--retry-interval=90s", "--servers=10.0.0.1,10.0.0.2",
    ]
    var draft = SettingsDraft()
    try draft.add(Flags(words, of: .agent))
    #expect(try accepted(draft.text).differences(from: accepted("", words)) == [])

    var again = try SettingsDraft(continuing: "a.hcl", files: MemoryFiles(files: ["a.hcl": draft.text]))
    try again.add(Flags(words, of: .agent))
    #expect(again.text == draft.text)
  }
}
