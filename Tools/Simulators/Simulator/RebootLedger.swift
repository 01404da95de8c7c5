import Base

/// Checks each order to reboot that a host accepts, against the servers that really work at that moment.
final class RebootLedger {
  private unowned let simulation: Simulation
  private let servers: [VirtualAgent]
  /// By agent: when the server last ran and could reach the others.
  private var workedAt: [Int: Instant] = [:]
  private var rebooted: Set<Int> = []

  /// No leader can know of a failure that is younger than this.
  private static let noticeTime = Interval.seconds(1)

  init(hosts: [VirtualAgent], in simulation: Simulation) {
    self.simulation = simulation
    servers = hosts.filter { $0.plan.server != nil }
    for host in hosts { host.system?.willReboot = { [unowned self, unowned host] in check(host) } }
    tick()
  }

  private func tick() {
    for server in servers where server.isRunning {
      let isHeard = servers.contains { $0 !== server && !simulation.isCut(from: server.number, to: $0.number) }
      if isHeard { workedAt[server.number] = simulation.now }
    }
    simulation.after(.milliseconds(100)) { [unowned self] in tick() }
  }

  private func check(_ host: VirtualAgent) {
    let name = host.plan.name
    if !rebooted.insert(host.number).inserted { simulation.checker.violation("one run reboots \(name) twice") }
    // The pause of an only server is announced in the plan.
    guard servers.count > 1, host.plan.server != nil else { return }
    let left = servers.filter { $0 !== host && workedAt[$0.number, default: .start] + Self.noticeTime > simulation.now }
    guard left.count <= servers.count / 2 else { return }
    simulation.checker.violation("the reboot of \(name) costs the quorum: only \(left.map(\.plan.name)) work")
  }
}
