import Base
import Workload

/// Which of a node's tasks may connect to what, in a region that separates its jobs.
struct Separation {
  struct Port: Hashable {
    let address: String
    let number: Int
  }

  /// The jobs of this node that may reach a port. It overrules `addresses`.
  private(set) var ports: [Port: Set<JobKey>] = [:]
  /// Those that may reach all ports of an address.
  private(set) var addresses: [String: Set<JobKey>] = [:]
  /// The hosts' IPv4 addresses outside the private network, and their ports that all may reach.
  private(set) var hosts: Set<String> = [], publicPorts: Set<Port> = []
  /// By the address of a task on this node, the addresses in its own job with which it shares no network.
  private(set) var apart: [String: Set<String>] = [:]
  /// The addresses of each job on this node.
  let callers: [JobKey: [String]]
  private let jobs: [JobKey: JobAccess]

  init(_ plan: ServicePlan) {
    let directory = plan.input.directory
    jobs = Dictionary(directory.jobs.map { ($0.key, $0) }) { first, _ in first }
    callers = Dictionary(grouping: plan.callers, by: \.value).mapValues { $0.map(\.key) }
    for (address, job) in plan.owners { addresses[address] = admitted(to: job) }
    for row in directory.allocations {
      guard let node = plan.subnets[row.nodeID]?.node.description else { continue }
      for port in row.ports where port.hostIP == node {
        ports[Port(address: node, number: port.value)] = admitted(to: row.job)
      }
    }
    for service in directory.services where !service.address.isEmpty {
      addresses[service.address] = admitted(to: plan.owner(of: service))
    }
    for service in directory.services { grant(service, plan) }
    for port in Array(ports.keys) { ports[port]?.formUnion(addresses[port.address] ?? []) }
    findHosts(plan)
    for job in callers.keys { keepApart(in: job, plan) }
  }

  private mutating func keepApart(in job: JobKey, _ plan: ServicePlan) {
    let declared: [JobAccess.Service] = jobs[job]?.services.filter { !$0.networks.isEmpty } ?? []
    guard !declared.isEmpty else { return }
    let members: [(networks: Set<String>, stable: String, own: [String])] = plan.input.directory.services.compactMap {
      service in
      guard service.job == job, let networks: [String] = declared.first(where: { $0.name == service.name })?.networks
      else { return nil }
      return (Set(networks), service.address, service.instances.map(\.address).filter { plan.owners[$0] == job })
    }
    for member in members {
      let local: [String] = member.own.filter { plan.callers[$0] != nil }
      guard !local.isEmpty else { continue }
      let others: [String] = members.filter { $0.networks.isDisjoint(with: member.networks) }.flatMap {
        $0.own + [$0.stable]
      }
      for address in local { apart[address, default: []].formUnion(others.filter { !$0.isEmpty && $0 != address }) }
    }
  }

  func holders(of privilege: NetworkPrivilege) -> Set<JobKey> {
    Set(callers.keys.filter { jobs[$0]?.has(privilege) == true })
  }

  /// A job that the catalog does not list yet is closed.
  private func admitted(to job: JobKey) -> Set<JobKey> {
    let access = jobs[job]
    return Set(callers.keys.filter { $0 == job || access?.isOpen(to: $0) == true })
  }

  private mutating func grant(_ service: ServiceDirectory.Service, _ plan: ServicePlan) {
    let job = plan.owner(of: service)
    guard let declared = jobs[job]?.services.first(where: { $0.name == service.name }) else { return }
    let guests = callers.keys.filter(declared.admits)
    for instance in service.instances where !guests.isEmpty {
      let isOwn = plan.owners[instance.address] == job
      for address in [service.address, isOwn ? instance.address : ""] where !address.isEmpty {
        if instance.port != 0 {
          ports[Port(address: address, number: instance.port), default: []].formUnion(guests)
        } else if isOwn || instance.isDown {
          addresses[address]?.formUnion(guests)
        }
      }
      for port in plan.allocations[instance.allocation]?.ports ?? []
      where instance.port == (isOwn && port.to > 0 ? port.to : port.value) {
        ports[Port(address: port.hostIP, number: port.value)]?.formUnion(guests)
      }
    }
  }

  /// At another address of its host, a port's number may be a daemon's. But a host that has its public ports on a
  /// private address is behind a NAT, which leads its address in the internet there.
  private static func leads(_ address: String, to port: AllocatedPort) -> Bool {
    guard let bound = IPAddress(port.hostIP), let asked = IPAddress(address) else { return false }
    return bound == asked || bound.isUnspecified || (bound.isPrivate && !asked.isPrivate)
  }

  private mutating func findHosts(_ plan: ServicePlan) {
    let directory = plan.input.directory
    func outside(_ text: String) -> String? {
      guard let address = IPAddress(text), case .v4 = address, !address.isLoopback else { return nil }
      return plan.input.network.contains(address) ? nil : "\(address)"
    }
    var known: [String: [String]] = [:]
    for host in directory.hosts { known[host.id] = [host.address] }
    for member in plan.input.members {
      known[member.nodeID, default: []] += member.endpoints.compactMap { SocketAddress($0)?.host.description }
    }
    hosts = Set(directory.servers.compactMap(outside))
    let rows = Dictionary(grouping: directory.allocations, by: \.nodeID)
    for (node, texts) in known {
      let all = rows[node, default: []].flatMap(\.ports)
      let open = all.filter { outside($0.hostIP) != nil }
      // The operator may run a web server beside the tasks.
      let web = Set([80, 443]).subtracting(Set(all.map(\.value)).subtracting(open.map(\.value)))
      for address in Set(texts + open.map(\.hostIP)).compactMap(outside) where address != "\(IPAddress.any4)" {
        hosts.insert(address)
        let numbers = web.union(open.filter { Self.leads(address, to: $0) }.map(\.value))
        publicPorts.formUnion(numbers.map { Port(address: address, number: $0) })
      }
    }
  }
}

extension ServicePlan {
  /// Explains a connection that the rules have refused; nil if either end belongs to nobody.
  public func refusal(from source: IPAddress, to destination: SocketAddress) -> NetworkRefusal? {
    guard let caller = owners["\(source)"], let target = target(at: destination, of: caller) else { return nil }
    return NetworkRefusal(caller: caller, target: target, port: destination.port)
  }

  private func target(at destination: SocketAddress, of caller: JobKey) -> NetworkRefusal.Target? {
    guard input.network.contains(destination.host) else {
      return MetadataService.contains(destination.host) ? .metadata : .host
    }
    let address = "\(destination.host)"
    var numbers = [Int(destination.port), 0]
    let stable = input.directory.services.first { $0.address == address }
    var job = stable.map(owner) ?? owners[address]
    var allocation: String?
    for row in input.directory.allocations where job == nil {
      guard let port = row.ports.first(where: { $0.hostIP == address && $0.value == numbers[0] }) else { continue }
      (job, allocation, numbers) = (row.job, row.id, [port.value, port.to])
    }
    guard let job, job != caller else { return nil }
    let service = (stable.map { [$0] } ?? input.directory.services).first { service in
      (stable != nil && service.instances.isEmpty)
        || service.instances.contains {
          numbers.contains($0.port) && (stable != nil || $0.address == address || $0.allocation == allocation)
        }
    }
    return NetworkRefusal.Target(job, service: service?.name)
  }
}
