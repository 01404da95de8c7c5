import Base
import JobSchema

/// `connect` blocks.
extension Validation {
  static func errors(inConnectOf service: ServiceBlock) -> ErrorList {
    var list = ErrorList()
    guard let connect = service.connect else { return list }
    guard service.provider == "consul" else {
      return ErrorList(["Service with provider nomad cannot include Connect blocks"])
    }
    let hasSidecar = connect.has(\.sidecarService)
    for check in service.checks {
      let subject = "Check \(check.name) invalid: "
      if hasSidecar, check.type == "tcp" {
        list.add(subject + "tcp checks are not valid for Connect enabled services")
      } else if check.isExposed, !["http", "grpc"].contains(check.type) {
        list.add(subject + "expose may only be set on HTTP or gRPC checks")
      }
    }
    list.add(
      "Consul Connect must be exclusively native, make use of a sidecar, or represent a Gateway",
      if: [connect.isNative, hasSidecar, connect.has(\.gateway)].count { $0 } != 1)
    if let gateway = connect.gateway {
      let kinds = [gateway.has(\.ingress), gateway.has(\.terminating), gateway.has(\.mesh)]
      list.add("One Consul Gateway Configuration must be set", if: kinds.count { $0 } != 1)
      if let problem = IngressGateway(service)?.problem { list.add(problem) }
    }
    guard connect.isNative else { return list }
    list.add("Service \(service.name) is Connect Native and requires setting the task", if: service.task.isEmpty)
    list.add("Service \(service.name) is Connect Native and requires setting the port", if: service.port.isEmpty)
    return list
  }

  /// The rules that concern more than one service, or the rest of the group.
  static func connectErrors(_ group: JobGroup) -> [String] {
    let services = group.services.filter { $0.has(\.connect) }
    guard !services.isEmpty else { return [] }
    var list = ErrorList()
    let name = group.name
    let tasks = Set(group.tasks.map { $0.name })
    var listeners: [String: String] = [:]
    for service in services {
      let place = "\(name)->\(service.name)"
      guard let sidecar = service.connect?.sidecarService else {
        list.add(
          "task \(service.task) named by Consul Connect Native service \(place) does not exist",
          if: service.connect?.isNative == true && !service.task.isEmpty && !tasks.contains(service.task))
        if let check = service.checks.first(where: { $0.isExposed }) {
          list.add("exposed service check \(place)->\(check.name) requires use of sidecar_proxy")
        }
        continue
      }
      list.add(
        "Consul Connect service name \(service.name.quoted) in group \(name.quoted) "
          + "must not contain uppercase characters",
        if: service.name.contains(where: \.isUppercase))
      if let check = service.checks.first(where: \.needsExposedPath), Admission.localPort(of: service, in: group) == nil
      {
        list.add(
          "unable to determine local service port for service check \(place)->\(check.name); "
            + "write the service's port as the number on which it listens")
      }
      for upstream in sidecar.proxy?.upstreams.array ?? [] where upstream["LocalBindSocketPath"]?.string ?? "" == "" {
        let address = "\(upstream["LocalBindAddress"]?.string ?? ""):\(upstream["LocalBindPort"]?.integer ?? 0)"
        guard let other = listeners.updateValue(service.name, forKey: address) else { continue }
        list.add(
          "Consul Connect services \(service.name.quoted) and \(other.quoted) in group \(name.quoted) "
            + "using same address for upstreams (\(address))")
        break
      }
    }
    if services.contains(where: { $0.connect?.has(\.sidecarService) == true }) {
      return list.texts + errors(inNetworkOf: group, for: "sidecar")
    }
    let hasGateway = services.contains { $0.connect?.has(\.gateway) == true }
    return list.texts + (hasGateway ? errors(inNetworkOf: group, for: "gateway") : [])
  }

  private static func errors(inNetworkOf group: JobGroup, for proxy: String) -> [String] {
    let name = group.name.quoted
    let networks = group.networks
    guard networks.count == 1 else {
      return [
        "connect \(proxy): must have exactly one network for Consul Connect: group \(name) has "
          + "\(networks.count) networks"
      ]
    }
    let mode = networks.first?.mode ?? ""
    let allowsHost = proxy == "gateway"
    if mode == "bridge" || mode.hasPrefix("cni/") || allowsHost && mode == "host" { return [] }
    return [
      "connect \(proxy): invalid network mode for Consul Connect: group \(name) uses network mode \(mode.quoted); "
        + "must be \"bridge\"\(allowsHost ? ", \"host\"," : "") or \"cni/*\""
    ]
  }
}
