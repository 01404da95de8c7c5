import Base
import Reactor

/// Reports that the host's nftables rules, links, IPv4 addresses or routes have changed, the agent's own included.
final class NetworkChanges {
  var changed: () -> Void = {}
  private let loop: Loop
  private var sockets: [PipeEndpoint] = []
  private var timer: DelayedCall?
  private var quietUntil = Instant.start
  private var hasDeviceChange = false
  private var isDeaf = false

  /// Changes come in bursts.
  private static let delay = Interval.milliseconds(100)
  /// The least time between reports. It bounds the cost of a busy firewall, and of a repair that fails halfway.
  private static let pause = Interval.seconds(2)

  init(on loop: Loop) {
    self.loop = loop
    // RTMGRP_LINK, RTMGRP_IPV4_IFADDR and RTMGRP_IPV4_ROUTE; and NFNLGRP_NFTABLES.
    listen(to: .route, groups: 0x01 | 0x10 | 0x40)
    listen(to: .netfilter, groups: 0x40)
  }

  /// Whether links, addresses or routes may have changed since the last call. Without notifications, they always may.
  func takeDeviceChange() -> Bool {
    defer { hasDeviceChange = false }
    return hasDeviceChange || isDeaf
  }

  func close() {
    timer?.cancel()
    for socket in sockets { socket.close() }
  }

  private func listen(to family: Netlink.Family, groups: UInt32) {
    let socket = PipeEndpoint(on: loop) { [weak self] _ in
      self?.notice(family)
    } ended: { [weak self] _ in
      self?.isDeaf = true
    }
    sockets.append(socket)
    if Netlink.subscribe(to: family, groups: groups).map(socket.adopt) != true { isDeaf = true }
  }

  private func notice(_ family: Netlink.Family) {
    if family == .route { hasDeviceChange = true }
    guard timer == nil else { return }
    timer = DelayedCall(on: loop, after: max(Self.delay, quietUntil - loop.now)) { [weak self] in
      guard let self else { return }
      timer = nil
      quietUntil = loop.now + Self.pause
      changed()
    }
  }
}
