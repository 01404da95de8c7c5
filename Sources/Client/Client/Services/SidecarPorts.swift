import Base
import JSON
import Wire
import Workload

/// What the Connect sidecars of a group would forward. Rules in its network namespace do that in their place.
public struct SidecarPorts: Hashable, Sendable {
  /// A loopback address and port that lead to a service.
  public struct Upstream: Hashable, Sendable {
    public let service: String
    public let listener: SocketAddress
  }

  public fileprivate(set) var upstreams: [Upstream] = []
  /// For each port at the group's address, the port at 127.0.0.1 to which it leads.
  public fileprivate(set) var inbound: [UInt16: UInt16] = [:]

  /// The attribute of the clients that can do this. The scheduler asks for it.
  public static let attribute = NodeAttribute("nomadd.upstreams", "1")
}

extension TaskPreparation {
  /// Nil unless the group has Connect services, and the servers have stored it without sidecars.
  func sidecarPorts(with variables: Variables) -> SidecarPorts? {
    let services = group.services.filter { $0.connect?.has(\.sidecarService) == true }
    guard !services.isEmpty, !group.tasks.contains(where: { $0.kind.hasPrefix("connect-") }) else { return nil }
    let text = interpolation(variables).replacing
    var result = SidecarPorts()
    for service in services {
      let port = servicePort(of: service, label: text(service.port))
      if port > 0 { result.inbound[port] = port }
      let proxy = service.connect?.sidecarService?.proxy
      for path in proxy?.expose?.paths ?? [] {
        let (listener, local) = (innerPort(path.listenerPort), UInt16(clamping: path.localPort))
        if listener > 0, local > 0 { result.inbound[listener] = local }
      }
    }
    result.upstreams = upstreams(with: variables)
    return result
  }

  /// The group's upstreams, each at the address that its tasks dial.
  private func upstreams(with variables: Variables) -> [SidecarPorts.Upstream] {
    let text = interpolation(variables).replacing
    return group.services.flatMap { $0.connect?.sidecarService?.proxy?.upstreams.array ?? [] }.compactMap { upstream in
      guard meter.admits(4096), let port = UInt16(exactly: upstream["LocalBindPort"]?.integer ?? 0) else { return nil }
      let host = IPAddress(text(upstream["LocalBindAddress"]?.string ?? "")).flatMap { $0.isUnspecified ? nil : $0 }
      return SidecarPorts.Upstream(
        service: text(upstream["DestinationName"]?.string ?? ""), listener: SocketAddress(host ?? .loopback, port: port)
      )
    }
  }

  /// The port on which a service with a sidecar listens in its group; 0 if it has none.
  func servicePort(of service: ServiceBlock, label: String) -> UInt16 {
    let local = service.connect?.sidecarService?.proxy?.localPort ?? 0
    return local > 0 ? UInt16(clamping: local) : innerPort(label)
  }

  /// As in Nomad, a name with a dash gives one variable with the dash, and one with an underscore.
  func addUpstreams(to list: inout Variables) {
    for upstream in upstreams(with: list) {
      for name in [upstream.service, Self.environmentName(upstream.service)] where meter.admits(8 * name.utf8.count) {
        list["NOMAD_UPSTREAM_IP_" + name] = "\(upstream.listener.host)"
        list["NOMAD_UPSTREAM_PORT_" + name] = "\(upstream.listener.port)"
        list["NOMAD_UPSTREAM_ADDR_" + name] = "\(upstream.listener)"
      }
    }
  }

  private func innerPort(_ label: String) -> UInt16 {
    guard meter.admits(16 * ports.count), let port = ports.last(where: { $0.label == label }) else {
      return UInt16(label) ?? 0
    }
    return UInt16(clamping: port.to > 0 ? port.to : port.value)
  }
}
