import Base
import Client
import HTTP
import Mesh
import Reactor
import Workload

/// Keeps `SubstituteRules` in force. While neither the firewall nor the containers change, it starts no program.
final class EngineNetworkRepair {
  /// The node's subnet; nil while Docker has no part in a private network.
  var subnet: () -> PrivateNetwork.Subnet? = { nil }
  var warn: (String) -> Void = { _ in }
  /// Receives the outcome of each comparison.
  var report: (NetworkFault?) -> Void = { _ in }

  private let engine: DockerEngine
  private let store: DockerStore
  private let steps = SerialSteps()
  /// By the container's ID.
  private var mappings: [String: [SubstituteRules.Mapping]] = [:]
  /// What was last found in order.
  private var settled: (rules: SubstituteRules, version: RulesetVersion)?
  /// The completions of the comparison that has not begun yet.
  private var waiting: [() -> Void] = []

  init(_ engine: DockerEngine, _ store: DockerStore) {
    self.engine = engine
    self.store = store
  }

  /// Sets the published ports of a container. An ended one has none.
  func set(_ ports: [SubstituteRules.Mapping], of container: String) {
    guard ports != mappings[container, default: []] else { return }
    mappings[container] = ports.isEmpty ? nil : ports
    compare()
  }

  func close() { steps.close() }

  /// Repairs what differs, and then calls `completion`, also after a failure.
  func compare(then completion: @escaping () -> Void = {}) {
    guard let subnet = subnet() else { return completion() }
    waiting.append(completion)
    guard waiting.count == 1 else { return }
    steps.enqueue { [self] in
      let completions = waiting
      waiting = []
      compare(in: subnet) { [steps] in
        guard steps.isRunning else { return }
        for completion in completions { completion() }
        steps.next()
      }
    }
  }

  private func compare(in subnet: PrivateNetwork.Subnet, then finish: @escaping () -> Void) {
    let ports = mappings.sorted { $0.key < $1.key }.flatMap(\.value)
    let rules = SubstituteRules(subnet, mappings: ports)
    if let settled, settled.rules == rules, settled.version == .current { return finish() }
    // Docker makes its chains anew when it starts, and answers only after that.
    engine.sendRequest("GET", "/_ping", within: .seconds(5)) { [self] ping in
      // A Docker with its own tables of nftables has lost nothing when iptables has none of its rules.
      guard ping.engine?.dialect == .docker, !store.usesNftables, steps.isRunning else { return finish() }
      engine.loop.submitWork(in: .host) { () -> (RulesetVersion?, Result<Bool, TaskFailure>) in
        let version = RulesetVersion.ofIPTables
        // The first attempt may collide with another writer, such as the reload itself.
        if let hasChanged = try? Self.apply(rules, ports) { return (version, .success(hasChanged)) }
        return (version, Result { () throws(TaskFailure) in try Self.apply(rules, ports) })
      } completion: { [self] (version: RulesetVersion?, outcome: Result<Bool, TaskFailure>) in
        guard steps.isRunning else { return }
        switch outcome {
        case .success(let hasChanged):
          if hasChanged { warn("updated the firewall rules that stand in for those that Docker has lost") }
          settled = version.map { (rules, $0) }
          report(nil)
        case .failure(let failure): report(NetworkFault(.engineRulesLost, String(failure.text.prefix { $0 != "\n" })))
        }
        finish()
      }
    }
  }

  /// Blocks. Returns whether anything had to change because of a flush.
  private static func apply(_ rules: SubstituteRules, _ ports: [SubstituteRules.Mapping]) throws(TaskFailure) -> Bool {
    guard HostNetwork.iptables != .missing else { return false }
    let saved = try HostNetwork.savedFirewall()
    // Of a table with rules that only nft can express, iptables prints a remark and nothing else.
    guard !saved.contains("' is incompatible") else { return false }
    let script = rules.script(for: saved, hasBridge: try NetworkAttachment.device(PrivateDevice.containers) != nil)
    guard !script.isEmpty else { return false }
    try HostNetwork.changeFirewall(script)
    // A UDP flow that began meanwhile would stay with Docker's proxy. It is served there, so a failure does no harm.
    if !ports.isEmpty { try? Conntrack.deleteUDP(from: 0, orTo: ports.map(\.host.port)) }
    return rules.isFlushed(saved)
  }
}
