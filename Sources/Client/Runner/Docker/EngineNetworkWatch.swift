import Base
import Client
import Reactor

/// Notices when a container is cut off from a network of its engine, which the engines do not. Their firewall rules and
/// bridges are theirs to restore (decision 0009), except for what `repair` does in the private network.
final class EngineNetworkWatch {
  enum Event {
    /// The container is known to need firewall rules.
    case mapped
    /// Sent once for each fault.
    case cutOff(EngineNetworkFault)
  }

  private struct Container: Sendable {
    let requirement: EngineRules.Requirement
    let process: ContainerProcess?
    /// Nil before the first look. An engine needs no rules for a rootless container, or in a network such as `macvlan`.
    var needsRules: Bool?
  }

  private struct Entry {
    var container: Container
    let notify: (Event) -> Void
    var suspicion: (fault: EngineNetworkFault, since: Instant, isReported: Bool)?
  }

  /// One look at the host.
  private struct Look: Sendable {
    var rules: [EngineRules.Tool: Result<EngineRules, TaskFailure>] = [:]
    /// By the container's ID.
    var deviceFaults: [String: EngineNetworkFault] = [:]
    var deviceFailure: String?
  }

  var warn: (String) -> Void = { _ in }
  let repair: EngineNetworkRepair
  private let loop: Loop
  private let store: DockerStore
  /// By the container's ID.
  private var entries: [String: Entry] = [:]
  /// The subnets for which Docker has had rules since it was last found healthy.
  private var dockerSubnets: Set<IPNetwork> = []
  private var toolsInUse: Set<EngineRules.Tool> = []
  private var lastFailure: String?
  private var timer: DelayedCall?
  private var isLooking = false
  private var isClosed = false

  /// A look starts one process for each tool, if the firewall has changed.
  private static let interval = Interval.seconds(10)
  /// A fault must last this long to be reported, because rules and devices also disappear while somebody reloads them,
  /// and when the container ends.
  private static let gracePeriod = Interval.seconds(5)

  init(_ engine: DockerEngine, _ store: DockerStore) {
    loop = engine.loop
    self.store = store
    repair = EngineNetworkRepair(engine, store)
  }

  /// Call it when the engine is found healthy, so that a flush is noticed also by containers that start after it. What
  /// was known is forgotten, because a restarted Docker may be configured to leave the firewall alone.
  func begin() {
    dockerSubnets = []
    look()
  }

  func close() {
    isClosed = true
    repair.close()
    timer?.cancel()
  }

  /// Watches a running container. `wasMapped` says that an earlier agent has got `Event.mapped` for it.
  func add(
    _ id: String, _ requirement: EngineRules.Requirement, process: ContainerProcess?, wasMapped: Bool,
    notify: @escaping (Event) -> Void
  ) {
    let container = Container(requirement: requirement, process: process, needsRules: wasMapped ? true : nil)
    entries[id] = Entry(container: container, notify: notify)
    look()
  }

  func remove(_ id: String) {
    entries[id] = nil
    if !isClosed { repair.set([], of: id) }
  }

  private func look() {
    guard !isLooking, !isClosed else { return }
    isLooking = true
    timer?.cancel()
    // Take a snapshot: a container that is added during the look may have rules that it misses.
    let containers = entries.mapValues(\.container)
    let mapped = containers.values.filter { $0.needsRules != false }
    var tools: [EngineRules.Tool] = mapped.allSatisfy(\.requirement.isDocker) ? [.iptables] : [.iptables, .nft]
    if store.usesNftables { tools = [.dockerTables] }
    if mapped.isEmpty, !containers.isEmpty { tools = [] }
    loop.submitWork(in: .host) { [tools] () -> Look in
      var look = Look()
      for tool in tools { look.rules[tool] = Result { () throws(TaskFailure) in try tool.read() } }
      for (id, container) in containers {
        do throws(LoopError) {
          look.deviceFaults[id] = try EngineNetworkFault(
            ofDevicesFor: container.requirement, container.process, isRouted: container.needsRules == true)
        } catch {
          look.deviceFailure = "\(error)"
        }
      }
      return look
    } completion: { [self] (result: Look) in
      guard !isClosed else { return }
      judge(containers, by: result)
      isLooking = false
      if entries.values.contains(where: { $0.container.needsRules == nil }) { return look() }
      if !entries.isEmpty { timer = DelayedCall(on: loop, after: Self.interval) { [weak self] in self?.look() } }
    }
  }

  /// A failure of iptables or nft is ignored, since a host need not have both. But if that tool has listed rules
  /// before, or all tools fail, no rules count as lost.
  private func judge(_ containers: [String: Container], by look: Look) {
    var withRules: Set<String> = []
    var rulesFailure: String?
    let hasRead = look.rules.values.contains { (try? $0.get()) != nil }
    for (tool, result) in look.rules {
      switch result {
      case .failure(let failure): if toolsInUse.contains(tool) || !hasRead { rulesFailure = failure.text }
      case .success(let rules):
        dockerSubnets.formUnion(rules.dockerSubnets)
        let found = containers.filter { rules.satisfy($0.value.requirement, of: $0.key) }.keys
        if !found.isEmpty { toolsInUse.insert(tool) }
        withRules.formUnion(found)
      }
    }
    for (id, container) in containers.sorted(by: { $0.key < $1.key }) {
      let needsRules = container.needsRules ?? (withRules.contains(id) || hadRules(container.requirement))
      entries[id]?.container.needsRules = needsRules
      if needsRules, container.needsRules == nil { entries[id]?.notify(.mapped) }
      let need = container.requirement
      // A Docker that is told to leave the firewall alone gets no translations either.
      if needsRules, need.isRepaired, entries[id] != nil { repair.set(need.privatePorts ?? [], of: id) }
      let lacksRules = needsRules && !need.isRepaired && !withRules.contains(id) && rulesFailure == nil
      suspect(look.deviceFaults[id] ?? (lacksRules ? .rulesLost : nil), of: id)
    }
    let failure = look.deviceFailure ?? (containers.values.contains { $0.needsRules == true } ? rulesFailure : nil)
    if let failure, failure != lastFailure { warn("cannot check the networks of containers: \(failure)") }
    lastFailure = failure
  }

  /// Whether the container has started after a flush.
  private func hadRules(_ need: EngineRules.Requirement) -> Bool {
    guard need.isDocker, let address = need.address else { return false }
    return dockerSubnets.contains { $0.contains(address) }
  }

  private func suspect(_ fault: EngineNetworkFault?, of id: String) {
    guard let known = entries[id]?.suspicion, known.fault == fault else {
      let now = loop.now
      entries[id]?.suspicion = fault.map { ($0, now, false) }
      return
    }
    guard !known.isReported, loop.now >= known.since + Self.gracePeriod else { return }
    entries[id]?.suspicion?.isReported = true
    entries[id]?.notify(.cutOff(known.fault))
  }
}
