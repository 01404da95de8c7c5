import Base
import Scheduler
import State
import Wire
import Workload

/// Tells the author of a job which of its ports the whole internet may reach.
enum PublicPorts {
  private static let linesMax = 8

  /// One sentence for each port of a group that the plan opens on a public address, with the first such address.
  static func warnings(for plan: Plan, of job: Job, in state: StateStore) -> [String] {
    var seen: Set<[String]> = []
    var lines: [String] = []
    for allocation in plan.placed + plan.updated where lines.count < linesMax {
      guard let resources = allocation.resources(), let node = allocation.nodeID.flatMap({ state.node(NodeID($0)) })
      else { continue }
      let group = allocation.groupName
      let mode = job.specification.group(group)?.networks.first?.mode ?? ""
      for (label, host) in ports(in: resources) where mode != "none" && !seen.contains([group, label]) {
        let isPublic = IPAddress(host)?.isPublic == true
        let isMapped = !mode.isEmpty && mode != "host"
        guard let address = isPublic ? host : isMapped ? node.attribute(PublicAddress.attribute) : nil else { continue }
        seen.insert([group, label])
        lines.append(
          "Port \(label.quoted) of group \(group.quoted) will answer on the public address \(address) of node "
            + "\(node.name.quoted). If it is meant to be private, give it a private host_network.")
      }
    }
    return lines
  }

  /// Those of the group, and those that tasks ask for in the manner of Nomad before 0.12.
  private static func ports(in resources: AllocatedResources) -> [(label: String, host: String)] {
    var ports = resources.ports.map { (label: $0.label, host: $0.hostIP) }
    for network in resources.tasks.flatMap({ $0.value.networks }) {
      ports += (network.reservedPorts + network.dynamicPorts).map { (label: $0.label, host: network.ip) }
    }
    return ports
  }
}
