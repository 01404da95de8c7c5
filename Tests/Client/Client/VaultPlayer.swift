import Base
import JSON
import Templates
import Testing
import Workload

@testable import Client

/// The part of Vault that tasks see: tokens and leases that end, and secrets that are new for each reading.
struct SimulatedVault {
  struct Grant {
    var endsAt: Instant
    let limit: Instant
    /// The token that it ends with.
    var parent = ""
  }

  var tokenTTL: Int64 = 60, tokenMaxTTL: Int64 = 1 << 20
  var leaseTTL: Int64 = 60, leaseMaxTTL: Int64 = 1 << 20
  var isSealed = false
  var hasRole = true
  var delay = Interval.milliseconds(5)
  /// Tokens and leases, by their names.
  var grants: [String: Grant] = [:]
  private(set) var log: [(at: Instant, path: String, body: JSONValue)] = []

  func times(of path: String) -> [Instant] { log.filter { $0.path.hasSuffix(path) }.map(\.at) }

  func isValid(_ name: String, at now: Instant) -> Bool {
    grants[name].map { now < $0.endsAt && ($0.parent.isEmpty || isValid($0.parent, at: now)) } ?? false
  }

  mutating func answer(_ call: VaultCall, at now: Instant) -> VaultReply {
    log.append((now, call.path, call.body ?? .null))
    let refusal = { (status: Int, text: String) in VaultReply(status: status, body: ["errors": [.string(text)]]) }
    let name = "secret-\(log.count)"
    if isSealed { return refusal(503, "Vault is sealed") }
    if call.path == "auth/jwt-nomad/login" {
      guard hasRole else { return refusal(400, "role could not be found") }
      grants[name] = Grant(endsAt: now + .seconds(tokenTTL), limit: now + .seconds(tokenMaxTTL))
      return VaultReply(status: 200, body: ["auth": describe(name, at: now)])
    }
    guard isValid(call.token, at: now) else { return refusal(403, "permission denied") }
    switch call.path {
    case "auth/token/renew-self", "sys/leases/renew":
      let name = call.body?["lease_id"]?.string ?? call.token
      guard isValid(name, at: now), let limit = grants[name]?.limit else { return refusal(400, "lease not found") }
      grants[name]?.endsAt = min(limit, now + .seconds(call.body?["increment"]?.integer ?? 0))
      return VaultReply(
        status: 200, body: name == call.token ? ["auth": describe(name, at: now)] : describe(name, at: now))
    case "db/creds":
      grants[name] = Grant(endsAt: now + .seconds(leaseTTL), limit: now + .seconds(leaseMaxTTL), parent: call.token)
      return VaultReply(status: 200, body: describe(name, at: now))
    case "pki/issue":
      let data: JSONValue = ["certificate": .string("cert of \(name)"), "private_key": .string("key of \(name)")]
      return VaultReply(status: 200, body: ["data": data])
    case "pki/bundle":
      let blocks = [("EC PRIVATE KEY", "key"), ("CERTIFICATE", "leaf"), ("CERTIFICATE", "ca")]
      let bundle = blocks.map { "-----BEGIN \($0.0)-----\n\($0.1)\n-----END \($0.0)-----" }.joined(separator: "\n")
      return VaultReply(status: 200, body: ["data": ["certificate": .string(bundle)]])
    case "approle/secret-id", "oidc/token":
      grants[name] = Grant(endsAt: now + .seconds(leaseTTL), limit: now + .seconds(leaseTTL))
      let secretID: JSONValue = ["secret_id": .string(name), "secret_id_ttl": .integer(leaseTTL)]
      let token: JSONValue = ["token": .string(name), "client_id": "a", "ttl": .integer(leaseTTL)]
      return VaultReply(status: 200, body: ["lease_duration": 0, "data": call.path == "oidc/token" ? token : secretID])
    case "kv/data/metadata": return VaultReply(status: 200, body: ["data": ["data": ["k": "found"]]])
    case "sys/internal/ui/mounts/kv/a", "sys/internal/ui/mounts/kv/metadata":
      return VaultReply(status: 200, body: ["data": ["path": "kv/", "options": ["version": "2"]]])
    case "kv/data/a": return VaultReply(status: 200, body: ["data": ["data": ["k": "it's \"a\"\n#b ", "n": 5]]])
    default: return VaultReply(status: 404, body: .null)
    }
  }

  private func describe(_ name: String, at now: Instant) -> JSONValue {
    let left = ((grants[name]?.endsAt ?? now) - now).nanoseconds / 1_000_000_000
    return [
      "client_token": .string(name), "lease_id": .string(name), "lease_duration": .integer(left), "renewable": true,
      "data": ["password": .string(name)],
    ]
  }
}

/// An allocation with one task `main`, servers that sign, a driver that obeys at once, and a `SimulatedVault`.
struct VaultPlayer {
  var player: AllocationPlayer
  var vault: SimulatedVault
  /// The task's files, and what it was last started with.
  private(set) var files: [String: String] = [:]
  private(set) var started: [TaskSpecification] = []
  private(set) var signings = 0
  private var signed: Set<TemplateQuery> = []
  private var replies: [(at: Instant, number: UInt64, reply: VaultReply)] = []

  static func template(_ text: String, to path: String = "f", mode: String = "restart") -> Tree {
    ["DestPath": .text(path), "EmbeddedTmpl": .text(text), "ChangeMode": .text(mode), "Splay": .seconds(5)]
  }

  init(
    _ templates: [Tree] = [], block: Tree = ["Cluster": "default", "Env": true, "ChangeMode": "restart"],
    more: [(String, Tree)] = [], vault: SimulatedVault = SimulatedVault(), restart: Tree = TestAllocation().restart
  ) throws {
    let members: [(String, Tree)] = [
      ("Templates", .list(templates)), ("Vault", block), ("Identities", [["Name": "vault_default"]]),
    ]
    player = try AllocationPlayer(TestAllocation(tasks: [("main", members + more)], restart: restart))
    self.vault = vault
  }

  var now: Instant { player.now.instant }
  var token: String { files["secrets/vault_token"] ?? "" }
  var messages: [String] { player.messages("main") }

  /// What was under way is lost.
  mutating func restartAgent(keepsKey: Bool = true) throws {
    let wasHeld = player.machine.tasks[0].isActiveInDriver
    player = try AllocationPlayer(
      restoring: player.machine.encoded(), at: player.now, key: keepsKey ? AllocationPlayer.key : nil)
    (signed, replies) = ([], [])
    if wasHeld { player.report("main", keepsKey ? .recovered : .lost) }
  }

  /// `check` is called whenever time has passed, before anything happens at the new time.
  mutating func run(for interval: Interval, check: (Self) -> Void = { _ in }) {
    let end = now + interval
    for _ in 0..<100_000 {
      if react() { continue }
      let next = min(end, earliest(player.deadline, replies.map(\.at).min()) ?? end)
      if now == end { return }
      player.move(to: max(now, next))
      check(self)
      let due = replies.filter { $0.at <= now }
      replies.removeAll { $0.at <= next }
      for (_, number, reply) in due { player.report("main", .hook(.calledVault(number, reply))) }
      player.advance()
    }
    Issue.record("the machine does not come to rest")
  }

  /// False if there was nothing to do.
  private mutating func react() -> Bool {
    if let query = player.machine.templates["main"]?.loginQuery, signed.insert(query).inserted {
      signings += 1
      player.machine.handleLoginIdentity(.success("e30.e30.x"), to: query, of: "main", at: now)
      player.advance()
    }
    for call in player.takeCalls() { replies.append((now + vault.delay, call.number, vault.answer(call, at: now))) }
    let directives = player.directives
    _ = player.take()
    for directive in directives {
      switch directive {
      case .write(_, let file): files[file.path] = String(decoding: file.bytes, as: UTF8.self)
      case .stop: player.exit("main", 0)
      case .start(let task):
        for file in task.files { files[file.path] = String(decoding: file.bytes, as: UTF8.self) }
        started.append(task)
        player.report(task.id.task, .started)
      default: break
      }
    }
    return !directives.isEmpty
  }
}
