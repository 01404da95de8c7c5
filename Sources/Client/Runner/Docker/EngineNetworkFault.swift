import Base
import Reactor

/// Why a running container is cut off from a network of its engine.
enum EngineNetworkFault: Hashable, Sendable {
  /// The firewall has lost the engine's rules, as at a flush.
  case rulesLost
  /// The container's device on the host is down, or is on no bridge.
  case detached
  /// The bridge cannot reach the container or forward for it. A deleted bridge also leaves the container detached.
  case unrouted(problem: String, isDetached: Bool)

  /// Looks at the host's devices, and blocks the calling thread. Nil if they are in order. `isRouted` says that the
  /// engine has made firewall rules for the container, which shows that the host is its gateway, and not a router.
  init?(ofDevicesFor need: EngineRules.Requirement, _ process: ContainerProcess?, isRouted: Bool) throws(LoopError) {
    guard let gateway = need.gateway, let own = HostNetwork.ownAddresses else { return nil }
    guard let name = own.first(where: { .v4($0.host) == gateway })?.device else {
      guard isRouted, let subnet = need.subnet, !own.contains(where: { subnet.contains(.v4($0.host)) }) else {
        return nil
      }
      self = .unrouted(problem: "no bridge has the address \(gateway)", isDetached: try Self.isDetached(process))
      return
    }
    // A point-to-point network has its gateway on the container's own device.
    guard !name.hasPrefix("veth"), let bridge = try NetworkDevice.named(name) else { return nil }
    if try Self.isDetached(process) {
      self = .detached
    } else if !bridge.isUp {
      self = .unrouted(problem: "the bridge \(name) is down", isDetached: false)
    } else if bridge.master == 0, !HostNetwork.hasRoute(through: name) {
      // The routes of a bridge that belongs to a VRF are not in the main table.
      self = .unrouted(problem: "the host has no route to the bridge \(name)", isDetached: false)
    } else if isRouted, FileBytes.read(HostNetwork.ipForwardPath) == "0\n" {
      self = .unrouted(problem: "net.ipv4.ip_forward is 0", isDetached: false)
    } else {
      return nil
    }
  }

  /// Docker 20.10.24 and Podman 4.3.1 and 5.8.2 call the device of a container's first network `eth0`.
  private static func isDetached(_ process: ContainerProcess?) throws(LoopError) -> Bool {
    guard let process else { return false }
    do throws(LoopError) {
      guard let device = try NetworkDevice.peer(of: "eth0", in: "/proc/\(process.id)/ns/net") else { return false }
      return process.isAlive && (!device.isUp || device.master == 0)
    } catch {
      guard process.isAlive else { return false }
      throw error
    }
  }
}
