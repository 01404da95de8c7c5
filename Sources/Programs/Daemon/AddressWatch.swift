import Base
import Configuration
import Glibc
import Reactor

/// Detects that the host has acquired its first address, or that a server's address has been replaced. Listeners,
/// gossip tags and the node all derive from the address, so the agent then restarts itself. Tasks survive the restart.
final class AddressWatch {
  private let findNewAddress: () -> IPAddress?
  private let found: (IPAddress) -> Void
  private var timer: DelayedCall?

  /// Nil if the agent's address cannot change. Calls `found` once, on the loop.
  init?(
    _ configuration: AgentConfiguration, rereading reread: @escaping () -> CommandLineOutcome, on loop: Loop,
    found: @escaping (IPAddress) -> Void
  ) {
    if configuration.awaitsAddress {
      findNewAddress = { HostFacts.current.defaultAddress }
    } else if configuration.isServer, !configuration.developmentMode,
      case .address(let own) = configuration.advertise.serf, !own.host.isLoopback, HostFacts.current.has(own.host)
    {
      // A link that is down usually comes back with the same address, so only a different address triggers a restart.
      findNewAddress = {
        let host = HostFacts.current
        guard configuration.isOutdated(own.host, on: host), case .run(let fresh, _) = reread(),
          case .address(let new) = fresh.advertise.serf, new.host != own.host, !new.host.isLoopback, host.has(new.host)
        else { return nil }
        return new.host
      }
    } else {
      return nil
    }
    self.found = found
    scheduleCheck(on: loop)
  }

  private func scheduleCheck(on loop: Loop) {
    timer = DelayedCall(on: loop, after: .seconds(2)) { [weak self] in
      guard let self else { return }
      guard let address = findNewAddress() else { return scheduleCheck(on: loop) }
      found(address)
    }
  }

  func cancel() { timer?.cancel() }
}

extension AgentConfiguration {
  /// Whether the host has lost the advertised address, or that only stood in for one of the preferred network.
  func isOutdated(_ advertised: IPAddress, on host: HostFacts) -> Bool {
    guard host.has(advertised) else { return true }
    guard choosesAddress, let preferredNetwork = preferredNetwork ?? joinNetwork,
      host.address(preferring: preferredNetwork) != nil
    else { return false }
    var advertisedOnly = host
    advertisedOnly.interfaces.removeAll { $0.address != advertised }
    return advertisedOnly.address(preferring: preferredNetwork) == nil
  }
}
