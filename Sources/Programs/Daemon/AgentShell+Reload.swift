import Base
import Client
import Configuration
import Logging
import Runner

/// Reloads the configuration on SIGHUP and `/v1/agent/reload`.
extension AgentShell {
  /// The minimum time between reloads. Each blocks the loop for milliseconds, so a signal storm could stall the agent.
  private static let reloadInterval = Interval.seconds(1)

  /// Reloads once for all signals and API requests received since the last reload.
  func reload() {
    let failure = reloadConfiguration()
    compareSecret()
    findVolumePlugins()
    runner?.devices.fingerprint()
    let callers = reloadCallers
    reloadCallers = []
    for call in callers { agent.reloaded(call, failure: failure, at: loop.moment) }
  }

  /// Reopens the log file and applies the log level and the `tls` block; other changes are logged as needing a
  /// restart. An invalid configuration changes nothing, and the error is returned.
  private func reloadConfiguration() -> String? {
    reopenLog()
    reloadDue = nil
    defer { earliestReload = loop.now + Self.reloadInterval }
    switch reread() {
    case .printAndExit(let text, _):
      agent.effects.log.log(.error, "agent", "the configuration was not reloaded", ["error": text])
      return "the configuration was not reloaded: \(text)"
    case .run(var fresh, let warnings):
      for warning in warnings { agent.effects.log.log(.warn, "agent", warning) }
      let former = configuration.log.levelText
      configuration.log.levelText = fresh.log.levelText
      agent.setLogLevel(fresh.log.level ?? .error)
      if former != configuration.log.levelText {
        agent.effects.log.log(
          .info, "agent", "log level changed", ["from": former, "to": configuration.log.levelText])
      }
      if let failure = applyTLS(fresh.tls) { return failure }
      do { try runner?.vault?.readCertificates() } catch {
        agent.effects.log.log(.error, "agent", "keeping the previous Vault certificates", ["error": error.text])
        return error.text
      }
      do { try reloadConsul() } catch {
        agent.effects.log.log(
          .error, "agent", "keeping the previous Consul token and certificates", ["error": error.text])
        return error.text
      }
      let networks = configuration.groupNetworks
      if let network = networks.privateNetwork { fresh.use(network, subnet: networks.privateSubnet) }
      let changed = fresh.differences(from: configuration)
      if !changed.isEmpty {
        agent.effects.log.log(
          .warn, "agent", "settings other than log_level and tls have changed; they take effect after a restart",
          ["settings": changed.joined(separator: ",")])
      }
      return nil
    }
  }

  func reopenLog() {
    do throws(LogFileError) { try printer.reopen() } catch {
      agent.effects.log.log(.error, "agent", "cannot reopen the log file", ["error": "\(error)"])
    }
  }
}
