import Base
import Workload

/// In the private network every node reaches a group's or container's own address. A service is registered there, so
/// that `db:5432` works without a static port, and cannot lead to the static port of another job on that node.
extension TaskPreparation {
  /// Where a port label leads, if the job names no `address_mode`.
  enum PrivateTarget {
    case group
    case container(task: String)
  }

  /// Nil for the host's port: without a private network, and for a task on the host's network.
  /// `named` is the task that has the service, or that the service names.
  func privateTarget(of label: String, named: String) -> PrivateTarget? {
    guard privateNetwork != nil else { return nil }
    let publisher = group.tasks.first { task in
      task.config["ports"].map { DriverValue($0).elements.contains { $0.string == label } } ?? false
    }
    let main = group.tasks.filter { $0.lifecycle == nil }
    let server = publisher ?? group.tasks.first { $0.name == named } ?? (main.count == 1 ? main.first : nil)
    let mode = server?.config["network_mode"].map { DriverValue($0).string } ?? ""
    if network.group != nil, mode.isEmpty { return .group }
    guard let server, !DriverCapabilities(of: server.driver).runsOnHost, mode != "host" else { return nil }
    return .container(task: server.name)
  }

  /// Nil if the target has not started, or is in another network.
  func address(of target: PrivateTarget) -> String? {
    let address: String? =
      switch target {
      case .group: network.group?.address
      case .container(let task): network.containers[task]?.host
      }
    return address.flatMap { isPrivate($0) ? $0 : nil }
  }

  private var privateNetwork: PrivateNetwork? {
    host.attributes[PrivateNetwork.Attribute.range].flatMap(PrivateNetwork.init)
  }

  private func isPrivate(_ address: String) -> Bool {
    IPAddress(address).flatMap { privateNetwork?.contains($0) } ?? false
  }
}
