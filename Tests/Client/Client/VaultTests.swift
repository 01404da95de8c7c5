import Base
import JSON
import Testing
import Workload

@testable import Client

@Suite struct VaultTests {
  private let password = VaultPlayer.template("{{(secret `db/creds`).Data.password}}")
  private let secret: (String, Tree) = (
    "Secrets", [["Name": "s", "Provider": "vault", "Path": "kv/a", "Config": ["engine": "kv_v2"]]]
  )

  @Test func `a task gets its token in two files and a variable, and keeps it`() throws {
    var world = try VaultPlayer([VaultPlayer.template("{{env `VAULT_TOKEN`}}")])
    world.run(for: .hours(1))
    let task = try #require(world.started.first)
    #expect(task.environment["VAULT_TOKEN"] == world.token)
    #expect(world.files["f"] == world.token)
    #expect(task.files.map { "\($0.path) \(String($0.permissions, radix: 8))" }.contains("private/vault_token 600"))
    #expect(world.started.count == 1 && world.vault.times(of: "login").count == 1)
    #expect(world.vault.isValid(world.token, at: world.now))
  }

  @Test(arguments: [false, true])
  func `render_templates asks Vault again, and does without if that is sealed`(isSealed: Bool) throws {
    let policy: Tree = ["Attempts": 2, "Interval": .seconds(60), "Delay": .seconds(2), "RenderTemplates": true]
    var world = try VaultPlayer([password], restart: policy)
    world.run(for: .seconds(1))
    let first = try #require(world.files["f"])
    world.vault.isSealed = isSealed
    world.player.exit("main", 1)
    world.run(for: .seconds(30))
    #expect(world.started.count == 2 && (world.files["f"] == first) == isSealed)
  }

  @Test func `a task waits for a sealed Vault, says so once, and logs in with a fresh identity`() throws {
    var world = try VaultPlayer(vault: SimulatedVault(isSealed: true))
    world.run(for: .minutes(10))
    #expect(world.started.isEmpty && world.player.status.hasPrefix("pending"))
    #expect(world.messages.count { $0.contains("Vault is sealed") } == 1)
    #expect(world.vault.log.count < 100 && world.signings > 5)
    world.vault.isSealed = false
    world.run(for: .seconds(16))
    #expect(world.started.count == 1)
  }

  @Test func `an unknown role fails a new task, and no task that runs`() throws {
    var world = try VaultPlayer(vault: SimulatedVault(hasRole: false))
    world.run(for: .seconds(1))
    #expect(world.messages.contains("Vault: failed to derive vault token: role could not be found, status 400"))
    #expect(world.player.status.hasPrefix("failed"))
    world = try VaultPlayer()
    world.run(for: .seconds(1))
    (world.vault.hasRole, world.vault.grants) = (false, [:])
    world.run(for: .minutes(10))
    #expect(world.player.status.hasPrefix("running") && world.messages.last?.contains("cannot log in") == true)
  }

  @Test func `a task that restarts after a revocation gets a new token and new secrets`() throws {
    var world = try VaultPlayer([password], vault: SimulatedVault(tokenTTL: 3600, leaseTTL: 3600))
    world.run(for: .minutes(5))
    world.vault.grants = [:]
    world.player.exit("main", 1)
    world.run(for: .minutes(1))
    #expect(world.started.count == 2)
    #expect(world.vault.isValid(world.started.last?.environment["VAULT_TOKEN"] ?? "", at: world.now))
    #expect(world.vault.isValid(world.files["f"] ?? "", at: world.now))
  }

  @Test func `a task restarts with its token while Vault is silent`() throws {
    var world = try VaultPlayer(vault: SimulatedVault(tokenTTL: 3600))
    world.run(for: .minutes(5))
    world.vault.delay = .hours(1)
    world.player.exit("main", 1)
    world.run(for: .minutes(1))
    #expect(world.started.count == 2)
  }

  @Test func `logins back off while every token is revoked`() throws {
    var world = try VaultPlayer(vault: SimulatedVault(tokenTTL: 2))
    for _ in 0..<1200 {
      world.run(for: .milliseconds(500))
      world.vault.grants = [:]
    }
    #expect((8..<25).contains(world.vault.times(of: "login").count))
    #expect(world.messages.contains("Vault: new Vault token acquired"))
  }

  @Test func `a token that may expire is neither renewed nor replaced`() throws {
    var world = try VaultPlayer(block: ["Cluster": "default", "AllowTokenExpiration": true, "DisableFile": true])
    world.run(for: .hours(1))
    #expect(world.vault.log.count == 1 && Array(world.files.keys) == ["private/vault_token"])
  }

  @Test(arguments: [true, false])
  func `a token that may expire is replaced before a run that it would not serve`(restartsAgent: Bool) throws {
    var world = try VaultPlayer([password], block: ["Cluster": "default", "AllowTokenExpiration": true, "Env": true])
    for (pause, logins) in [(5, 1), (600, 2)] as [(Int64, Int)] {
      world.run(for: .seconds(pause))
      if restartsAgent { try world.restartAgent() }
      world.player.exit("main", 1)
      world.run(for: .seconds(20))
      #expect(world.vault.times(of: "login").count == logins && world.started.count == logins + 1)
      #expect(world.vault.isValid(world.started.last?.environment["VAULT_TOKEN"] ?? "", at: world.now))
      #expect(world.vault.isValid(world.files["f"] ?? "", at: world.now))
    }
  }

  @Test(arguments: ["prestart", "poststart", ""])
  func `a finished task keeps its token and leases unless it is a main task, also across a restart`(hook: String)
    throws
  {
    var members: [(String, Tree)] = [
      ("Templates", [password]), ("Vault", ["Cluster": "default"]), ("Identities", [["Name": "vault_default"]]),
    ]
    if !hook.isEmpty { members.append(("Lifecycle", ["Hook": .text(hook)])) }
    var world = try VaultPlayer()
    world.player = try AllocationPlayer(TestAllocation(type: "batch", tasks: [("main", members), ("other", [])]))
    world.run(for: .seconds(1))
    world.player.exit("main", 0)
    world.run(for: .minutes(5))
    try world.restartAgent()
    world.player.report("other", .recovered)
    world.run(for: .minutes(5))
    #expect(world.vault.isValid(world.files["f"] ?? "", at: world.now) == !hook.isEmpty)
    #expect(world.vault.times(of: "login").count == 1 && world.vault.log.count { $0.path == "db/creds" } == 1)
    world.player.exit("other", 0)
    world.player.machine.isForgotten = true
    world.run(for: .minutes(5))
    #expect(!world.vault.isValid(world.token, at: world.now))
  }

  @Test(arguments: [2, 5, 10, 60, 3600] as [Int64])
  func `however short a lease is, the task never has one that has ended`(ttl: Int64) throws {
    let vault = SimulatedVault(tokenTTL: 3 * ttl, tokenMaxTTL: 7 * ttl, leaseTTL: ttl, leaseMaxTTL: 2 * ttl)
    var world = try VaultPlayer([password], vault: vault)
    world.run(for: .seconds(1))
    world.run(for: .seconds(20 * ttl)) { world in
      #expect(world.vault.isValid(world.token, at: world.now))
      #expect(world.vault.isValid(world.files["f"] ?? "", at: world.now))
    }
    // A new token and the secrets that come with it are one restart.
    #expect(world.started.count <= world.vault.log.count { $0.path == "db/creds" })
  }

  @Test(
    arguments: ["(secret `approle/secret-id` ``).Data.secret_id", "(secret `oidc/token`).Data.token"],
    [20, 86400] as [Int64])
  func `a secret that expires without a lease is replaced before its end, and no sooner`(call: String, ttl: Int64)
    throws
  {
    var world = try VaultPlayer([VaultPlayer.template("{{\(call)}}")], vault: SimulatedVault(leaseTTL: ttl))
    world.run(for: .seconds(1))
    world.run(for: .minutes(10)) { world in #expect(world.vault.isValid(world.files["f"] ?? "", at: world.now)) }
    #expect((world.started.count == 1) == (ttl > 600))
  }

  @Test func `the certificate of a bundle comes without the private key`() throws {
    var world = try VaultPlayer([VaultPlayer.template("{{(pkiCert `pki/bundle` `format=pem_bundle`).Cert}}")])
    world.run(for: .seconds(1))
    #expect(world.files["f"] == "-----BEGIN CERTIFICATE-----\nleaf\n-----END CERTIFICATE-----\n")
  }

  @Test func `a secret may be named like a segment of the KV API`() throws {
    var world = try VaultPlayer([VaultPlayer.template("{{(secret `kv/metadata`).Data.data.k}}")])
    world.run(for: .seconds(1))
    #expect(world.files["f"] == "found")
  }

  @Test func `files that one secret feeds are written together, whatever their modes`() throws {
    let templates = [("Cert", "restart"), ("Key", "noop")].map {
      VaultPlayer.template("{{(pkiCert `pki/issue` `common_name=a`).\($0)}}", to: $0, mode: $1)
    }
    var world = try VaultPlayer(templates)
    world.run(for: .minutes(30)) { #expect($0.files["Cert"]?.dropFirst(4) == $0.files["Key"]?.dropFirst(3)) }
    #expect(world.started.count > 3 && world.started.count == world.vault.times(of: "pki/issue").count)
  }

  @Test func `a restarted agent renews the same token and lease for their full terms`() throws {
    var world = try VaultPlayer([password], vault: SimulatedVault(tokenTTL: 3600, leaseTTL: 600))
    world.run(for: .hours(2))
    try world.restartAgent()
    let before = world.vault.log.count
    world.run(for: .seconds(10))
    #expect(world.vault.log[before...].map { $0.body["increment"]?.integer } == [3600, 600])
    #expect(world.started.count == 1)
  }

  @Test(arguments: [#"it's \"a\"\n#b "#, #"it's \\\"a\\\"\\n#b "#])
  func `a secret that an engine has escaped once or twice is in no event`(escaped: String) throws {
    var world = try VaultPlayer([password], more: [secret, ("Env", ["K": "${secret.s.k}"])])
    world.run(for: .seconds(1))
    world.player.report("main", .failed(TaskFailure(.driver, "cannot run <\(escaped)>", isFinal: false)))
    #expect(world.messages.contains("cannot run <[redacted]>"))
  }

  @Test func `secret blocks arrive byte for byte, outlive the agent, and are in no record or event`() throws {
    let value = "it's \"a\"\n#b "
    var world = try VaultPlayer([password], more: [secret, ("Env", ["K": "${secret.s.k}", "N": "${secret.s.n}"])])
    world.run(for: .seconds(1))
    let record = String(decoding: world.player.machine.encoded(), as: UTF8.self)
    // Shorter texts would turn up in the ciphertext by chance.
    #expect(!record.contains("secret-") && !record.contains("it's "))
    try world.restartAgent()
    world.vault.isSealed = true
    world.player.report("main", .failed(TaskFailure(.driver, "no \(value), \(world.token)", isFinal: false)))
    world.run(for: .seconds(5))
    #expect(world.messages.contains("no [redacted], [redacted]"))
    #expect(world.started.map { [$0.environment["K"], $0.environment["N"]] } == [[value, "5"], [value, "5"]])
  }

  @Test func `after a reboot the secrets are fetched again before the task starts`() throws {
    var world = try VaultPlayer([password])
    world.run(for: .seconds(1))
    let old = world.token
    try world.restartAgent(keepsKey: false)
    world.vault.isSealed = true
    world.run(for: .minutes(1))
    #expect(world.started.count == 1)
    world.vault.isSealed = false
    world.run(for: .seconds(16))
    #expect(world.started.count == 2 && world.token != old)
  }

  @Test func `a key that a secret lacks is named`() throws {
    var world = try VaultPlayer(more: [secret, ("Config", ["command": "${secret.s.none}"])])
    world.run(for: .seconds(1))
    #expect(world.messages.contains { $0.contains(#"No secret block named "s" has the key "none""#) })
  }

  @Test func `a task is not started with the placeholder of a missing item in its environment`() throws {
    var world = try VaultPlayer(more: [secret, ("Env", ["K": "${secret.s.k}:${secret.s.none}"])])
    world.run(for: .seconds(1))
    #expect(world.started.isEmpty)
    #expect(world.messages.contains { $0.contains("env K needs ${secret.s.none}") })
  }

  @Test func `an artifact waits for the secrets that it may name`() throws {
    var player = try VaultPlayer(more: [secret, ("Artifacts", [["GetterSource": "http://a/${secret.s.n}"]])]).player
    #expect(player.take() == [])
    player.machine.tasks[0].rendered = [0: "token", 1: #"["n","5",null]"#]
    player.advance()
    guard case .hook(_, .download(let artifact))? = player.directives.first else { throw TaskFailure(.setup, "none") }
    #expect(artifact.source == "http://a/5")
  }

  @Test func `a secret that does not exist fails its task after five minutes`() throws {
    var world = try VaultPlayer([VaultPlayer.template("{{secret `none`}}")])
    world.run(for: .minutes(4))
    #expect(world.messages.last == "Missing: vault.read(none) (no secret exists at none)")
    world.run(for: .minutes(3))
    #expect(world.messages.contains("Template failed: vault.read(none): no secret exists at none"))
  }

  @Test func `a path that is made of a secret is in no event`() throws {
    var world = try VaultPlayer(
      [VaultPlayer.template("{{with secret `db/creds`}}{{secret .Data.password}}{{end}}")],
      vault: SimulatedVault(tokenTTL: 3600, leaseTTL: 3600))
    world.run(for: .minutes(7))
    let words = "vault.read([redacted])"
    #expect(world.messages.contains("Missing: \(words) (no secret exists at [redacted])"))
    #expect(world.messages.contains("Template failed: \(words): no secret exists at [redacted]"))
  }

  @Test func `a token that may expire stays as it is when the agent has restarted`() throws {
    var world = try VaultPlayer([password], block: ["Cluster": "default", "AllowTokenExpiration": true])
    world.run(for: .seconds(1))
    try world.restartAgent()
    world.run(for: .minutes(10))
    #expect(world.vault.times(of: "login").count == 1)
  }

  @Test func `numbers from Vault are texts to the built-in functions`() throws {
    let source = "{{with (secret `kv/a`).Data.data.n}}{{len .}} {{lt . `6`}} {{eq . `5`}} {{slice . 0 1}}{{end}}"
    var world = try VaultPlayer([VaultPlayer.template(source)])
    world.run(for: .seconds(1))
    #expect(world.files["f"] == "1 true true 5")
  }

  /// Faults first, under which the task must only survive. Then none, and all must become valid and stay so.
  @Test(arguments: 1...20 as ClosedRange<UInt64>)
  func `a task outlives a Vault that is sealed, slow or revokes, and agents that restart`(seed: UInt64) throws {
    var random = RandomSource(seed: seed)
    let (token, lease) = (Int64(10 + random.below(100)), Int64(5 + random.below(100)))
    let vault = SimulatedVault(
      tokenTTL: token, tokenMaxTTL: token * Int64(1 + random.below(5)), leaseTTL: lease,
      leaseMaxTTL: lease * Int64(1 + random.below(5)))
    var world = try VaultPlayer([password], vault: vault)
    for _ in 0..<12 {
      world.vault.isSealed = random.chance(0.3)
      world.vault.delay = random.chance(0.3) ? random.interval(.zero, .seconds(20)) : .milliseconds(5)
      if random.chance(0.3) { world.vault.grants = [:] }
      if random.chance(0.3) { try world.restartAgent() }
      world.run(for: random.interval(.zero, .seconds(60)))
    }
    #expect(world.vault.log.count < 1000)
    (world.vault.isSealed, world.vault.delay) = (false, .milliseconds(5))
    world.run(for: .minutes(3))
    world.run(for: .minutes(3)) { world in
      #expect(
        world.vault.isValid(world.token, at: world.now) && world.vault.isValid(world.files["f"] ?? "", at: world.now))
    }
    #expect(world.player.status.hasPrefix("running"))
  }

  @Test func `addresses of Vault are URLs`() {
    #expect(EndpointAddress("https://[::1]/a/").map { "\($0.host) \($0.port ?? 0) \($0.path)" } == "::1 443 /a")
    #expect(EndpointAddress("http://v:8200")?.port == 8200 && EndpointAddress("unix:///run/v")?.host == "/run/v")
    for text in ["v:8200", "http://", "http://v:x", "http://v/\r\n"] { #expect(EndpointAddress(text) == nil) }
  }
}
