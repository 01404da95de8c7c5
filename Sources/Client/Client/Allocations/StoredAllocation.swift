import Base
import Crypto
import Wire
import Workload

/// The part of an allocation that survives an agent restart. The maps are keyed by task name.
private struct StoredAllocation: Record {
  var network = AllocationNetwork()
  /// The allocation as the servers sent it, but with this client's task states.
  var allocation: Allocation?
  /// The tasks that a driver was starting, running or recovering.
  var activeTasks: [String] = []
  /// The active tasks that were stopping for a restart, and those of them whose restart a failing check had caused.
  var restartingTasks: [String] = []
  var unhealthyTasks: [String] = []
  var signalledAt: NameMap<WallTime> = [:]
  var isDataMoved = false
  var isInterrupted = false
  var usesConsul = false
  /// The history of each health check, by check ID.
  var checks: NameMap<CheckHistory> = [:]
  /// The IDs of the services whose ports are not open yet.
  var awaitedServices: [String] = []
  var bootID = ""
  /// The output of templates, by their position, for the tasks that hold no secrets.
  var rendered: NameMap<[String: String]> = [:]
  /// A nonce, and the `StoredSecrets` of the tasks that have some, encrypted with `AllocationRules.secretsKey`.
  var sealed: [UInt8] = []

  mutating func declare(_ field: inout Fields) {
    field("Network", &network)
    field("Allocation", &allocation)
    field("Held", &activeTasks)
    field("SignalledAt", &signalledAt)
    field("IsDataMoved", &isDataMoved)
    field("IsInterrupted", &isInterrupted)
    field("UsesConsul", &usesConsul)
    field("Checks", &checks)
    field("AwaitedServices", &awaitedServices)
    field("BootID", &bootID)
    field("Rendered", &rendered)
    field("Sealed", &sealed)
    field("Restarting", &restartingTasks)
    field("Unhealthy", &unhealthyTasks)
  }

  mutating func seal(_ secrets: NameMap<StoredSecrets>, with key: AESGCM?) {
    guard !secrets.isEmpty, let key, let nonce = SecureRandom.bytes(AESGCM.nonceBytes) else { return }
    var plain = [UInt8]()
    var bytes = nonce
    secrets.pack(into: &plain)
    if key.seal(plain.bytes, nonce: nonce, authenticated: (RawSpan(), RawSpan()), into: &bytes) { sealed = bytes }
  }

  /// Empty if the key is gone, as it is after a reboot.
  func secrets(with key: AESGCM?) throws(WireError) -> NameMap<StoredSecrets> {
    let nonce = Array(sealed.prefix(AESGCM.nonceBytes))
    let ciphertext = Array(sealed.dropFirst(AESGCM.nonceBytes))
    var plain: [UInt8] = []
    guard let key, !ciphertext.isEmpty,
      key.open(ciphertext.bytes, nonce: nonce.bytes, authenticated: (RawSpan(), RawSpan()), into: &plain)
    else { return [:] }
    return try NameMap(decoding: plain.bytes)
  }
}

/// The data of one task that must not be stored in plaintext. That of the whole allocation has an empty name.
private struct StoredSecrets: Record {
  var rendered: [String: String] = [:]
  var vault: [VaultSession.Stored] = []
  /// The secret values that templates have read, kept for redacting them from events.
  var values: [String] = []
  var consul: [ConsulLogins.Stored] = []

  mutating func declare(_ field: inout Fields) {
    field("Rendered", &rendered)
    field("Vault", &vault)
    field("Values", &values)
    field("Consul", &consul)
  }
}

extension AllocationMachine {
  func encoded() -> [UInt8] {
    var stored = StoredAllocation(
      network: network, allocation: allocation, isDataMoved: disk.phase == .done, bootID: bootID)
    stored.allocation?.encodedTaskStates = Encoded(NameMap(tasks.map { (name: $0.task.name, value: $0.state) }))
    stored.isInterrupted = isInterrupted
    stored.usesConsul = services.consul.isUsed
    stored.checks = services.histories
    stored.awaitedServices = services.ports.awaited.sorted()
    var secrets: NameMap<StoredSecrets> = [:]
    for run in tasks {
      if run.isActiveInDriver { stored.activeTasks.append(run.task.name) }
      if run.isActiveInDriver, run.isRestartWanted {
        stored.restartingTasks.append(run.task.name)
        if run.isUnhealthy { stored.unhealthyTasks.append(run.task.name) }
      }
      stored.signalledAt[run.task.name] = run.signalledAt
      guard !run.isDead || (keepsLeases(of: run) && run.holdsSecrets) else { continue }
      let outputs = run.phase == .rendering || run.isDead ? [:] : run.rendered
      let texts = Dictionary(uniqueKeysWithValues: outputs.map { ("\($0.key)", $0.value) })
      if run.holdsSecrets {
        secrets[run.task.name] = StoredSecrets(
          rendered: texts, vault: run.vault.stored, values: run.templateSecrets.stored)
      } else {
        stored.rendered[run.task.name] = texts
      }
    }
    if case let tokens = services.consul.logins.stored, !tokens.isEmpty { secrets[""] = StoredSecrets(consul: tokens) }
    stored.seal(secrets, with: rules.secretsKey)
    return stored.packed
  }

  init(decoding bytes: [UInt8], rules: AllocationRules, at now: Moment) throws(WireError) {
    let stored = try StoredAllocation(decoding: bytes.bytes)
    guard let allocation = stored.allocation else { throw .malformed }
    do throws(TaskFailure) { try self.init(allocation, at: now) } catch { throw .malformed }
    if stored.isDataMoved { disk.phase = .done }
    // `init` may have set `ending` because of the client status. But that status came from this client, and does not
    // mean that the servers want a stop.
    ending = nil
    bootID = stored.bootID
    network = stored.network
    isInterrupted = stored.isInterrupted
    services.consul.isUsed = stored.usesConsul
    services.histories = stored.checks
    services.ports.awaited = Set(stored.awaitedServices)
    self.rules = rules
    let states = allocation.taskStates()
    let secrets = try stored.secrets(with: rules.secretsKey)
    services.consul.logins = ConsulLogins(restoring: secrets[""]?.consul ?? [])
    for index in tasks.indices {
      let name = tasks[index].task.name
      guard let state = states[name] else { continue }
      let isActiveInDriver = state.state == .running || stored.activeTasks.contains(name)
      // The task's events were logged when they happened.
      tasks[index].state = state
      tasks[index].unlogged = []
      tasks[index].isRestartWanted = stored.restartingTasks.contains(name)
      tasks[index].isUnhealthy = stored.unhealthyTasks.contains(name)
      tasks[index].signalledAt = stored.signalledAt[name].map { max(WallTime(unixNanoseconds: 0), $0) }
      if !state.startedAt.isZero || isActiveInDriver { tasks[index].artifacts = [] }
      restoreTurn(of: index, at: now.instant)
      if let kept = secrets[name] {
        tasks[index].holdsSecrets = true
        tasks[index].templateSecrets = TemplateSecrets(values: kept.values)
        tasks[index].vault.token = tasks[index].task.vault.map { VaultToken($0, rules.vault) }
        tasks[index].vault.restore(kept.vault, rules.vault, at: now)
      }
      for (key, text) in secrets[name]?.rendered ?? stored.rendered[name] ?? [:] {
        guard let position = Int(key) else { throw .malformed }
        tasks[index].rendered[position] = text
      }
      let inactivePhase: TaskRun.Phase = state.restarts > 0 ? .delayed(until: now.instant) : .waiting
      tasks[index].phase = state.state == .dead ? .dead : isActiveInDriver ? .recovering : inactivePhase
    }
  }
}
