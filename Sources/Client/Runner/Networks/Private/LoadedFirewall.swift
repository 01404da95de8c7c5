import Client
import Mesh
import Workload

/// What the agent knows about the rules in the kernel. While nobody else changes any, new rules cost one run of
/// `nft`, and new elements of sets none. The functions block.
struct LoadedFirewall: Sendable {
  /// What is left for the operator to do about the host's own firewall.
  var fault: NetworkFault? { passFault ?? obstacle }
  /// Nil unless ufw or firewalld denies by default.
  var own: HostFirewall? { firewalld ?? ufw }

  /// The version that the other properties describe.
  private var version: RulesetVersion?
  private var loaded: PrivateFirewall?
  private var hasPasses = false
  private var obstacle: NetworkFault?, passFault: NetworkFault?
  private var firewalld: HostFirewall?, ufw: HostFirewall?

  /// Replaces the table if it differs. After a failure, the former one stays.
  mutating func load(_ firewall: PrivateFirewall) throws(TaskFailure) {
    let current = RulesetVersion.current
    var ruleset = ""
    if current == nil || current != version {
      ruleset = try HostNetwork.inetRuleset()
      obstacle = PrivateFirewall.obstacle(in: ruleset)
      firewalld = HostFirewall(firewalld: ruleset)
      hasPasses = false
    } else if firewall == loaded {
      return
    } else if let changes = loaded.flatMap(firewall.changes), RulesetVersion.applyUncounted(changes) {
      return loaded = firewall
    }
    let script = firewall.script(replacing: ruleset)
    if let script { try PrivateHost.run(["nft", "-f", "-"], script) }
    // A script is one transaction. If somebody else has made another meanwhile, the next call sees that.
    version = script == nil ? current : current?.next
    loaded = firewall
  }

  /// Lets the network pass the host's own firewall. Call it after `load`. A failure is only a `fault`, since tasks are
  /// private without these rules, and most hosts have nothing to pass.
  mutating func pass(_ host: PrivateHost) {
    do throws(TaskFailure) {
      try host.writeZone()
      if !hasPasses || HostNetwork.iptables == .legacy {
        // Without a listing, iptables is asked about each rule.
        let saved = (try? HostNetwork.savedFirewall()) ?? ""
        ufw = HostFirewall(saved: saved)
        try host.addPasses(missingFrom: saved)
      }
      hasPasses = true
      passFault = nil
    } catch {
      passFault = NetworkFault(.hostError, error.text)
    }
  }
}
