import Base
import Client
import Configuration
import Diagnostics
import Glibc
import Reactor
import Runner
import Wire

/// Looks for the flaws of this host.
package struct HostInspection {
  /// Those that last until the agent restarts.
  private var lasting: [HostFlaw] = []
  /// The socket of an engine that has not been seen yet. Once it has, the driver's health says whether it runs.
  private var awaitedEngine: String?
  /// The path of runc, if tasks can use it.
  private var runtime: String?

  /// Throws if a driver option is not valid.
  package init(_ configuration: AgentConfiguration) throws(StartFailure) {
    guard configuration.isClient else { return }
    let settings = try configuration.driverSettings()
    let runsContainers = ["docker", "podman"].contains { settings.restrictions.allows(driver: $0) }
    if runsContainers, !settings.docker.socket.isEmpty { awaitedEngine = settings.docker.socket }
    // Only root can use the plugins and runc, so installing them would not help another user.
    if getuid() == 0, configuration.groupNetworks.unavailableReason != nil { lasting.append(.noNetworkPlugins) }
    if runsContainers || settings.restrictions.allows(driver: "exec") { runtime = settings.runtime }
  }

  /// The line on an old runc, if any. Runs it, which takes some milliseconds.
  package func runtimeNote() -> String? {
    guard let runtime else { return nil }
    let output = ProgramCall([runtime, "--version"], within: .seconds(2)).output
    return HostFlaw.sentence(onRuntime: String(decoding: output, as: UTF8.self))
  }

  /// The line on what this host has and nomadd has never been run with, if anything.
  package func untriedNote() -> String? {
    let docker: String = HostStatistics.read("/etc/docker/daemon.json")
    let found: [(name: String, isPresent: Bool)] = [
      ("SELinux", HostStatistics.read("/sys/fs/selinux/enforce") == "1"),
      ("AppArmor's profile for curl", unsafe access("/etc/apparmor.d/curl", F_OK) == 0),
      ("Docker's nftables back end", docker.contains("\"firewall-backend\"") && docker.contains("\"nftables\"")),
    ]
    return HostFlaw.sentence(onUntried: found.filter(\.isPresent).map(\.name))
  }

  /// The flaws that the host has now.
  package mutating func flaws() -> [HostFlaw] {
    if let socket = awaitedEngine, unsafe access(socket, W_OK) == 0 { awaitedEngine = nil }
    let engine: [HostFlaw] = awaitedEngine == nil ? [] : [.noEngine]
    return engine + lasting + (HostSystem.isClockUnsynchronized ? [.unsynchronizedClock] : [])
  }
}

extension AgentShell {
  /// Keeps the node's attribute current. Only a change reaches the servers.
  func reportHostFlaws() {
    guard var flaws = inspection?.flaws() else { return }
    if runner?.containersEscapeSharedLimit == true { flaws.append(.noSharedLimit) }
    guard flaws != reportedFlaws else { return }
    reportedFlaws = flaws
    let text = flaws.map(\.rawValue).joined(separator: ",")
    agent.setAttributes(text.isEmpty ? [] : [NodeAttribute(HostFlaw.attribute, text)], of: .flaws, at: loop.moment)
  }
}
