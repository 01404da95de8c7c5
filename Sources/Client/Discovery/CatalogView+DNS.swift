import Base
import Workload

/// The answers for the domains `nomad` and `consul`.
extension CatalogView {
  enum DNSAnswer {
    case packet([UInt8])
    /// The instance is registered by this host name, whose addresses another server has to supply.
    case alias(String)
    /// No instance was found, but one may exist, because the servers left some of this namespace's instances out of the
    /// replica.
    case truncated(namespace: String)
  }

  private typealias Target = CatalogReplica.Target

  func answer(_ query: DNSQuery, about name: DNSName, to caller: DNSCaller, using random: inout RandomSource)
    -> DNSAnswer
  {
    var response = DNSResponse(to: query, overTCP: caller.usesTCP)
    if name.domain == .consul, name.needsCatalog, let datacenter = name.qualifier, !hasDatacenter(datacenter) {
      return .packet(response.finished(.failure))
    }
    var addresses: [IPAddress] = []
    var exists = true
    switch name.subject {
    case .unknown: exists = false
    case .parent:
      if query.labels.count == 1, query.type == .soa {
        response.addStartOfAuthority(of: name.domain.rawValue, to: .answer)
      }
    case .address(let address): addresses = [address]
    case .node(let node):
      let all = node == host.node.name.lowercased() ? [host.node] : replica.hosts(named: node)
      let reachable = all.filter(\.isReachable)
      for owner in reachable.isEmpty ? all : reachable {
        guard let address = IPAddress(owner.address), host.leads(address, to: owner, from: caller.address.host) else {
          continue
        }
        addresses.append(address)
      }
      exists = !all.isEmpty
    case .service(let service, _), .plainService(let service, _):
      var found = targets(of: service, name, for: caller.address.host)
      let label = name.domain == .consul ? nil : name.qualifier ?? "default"
      if found.isEmpty, let namespace = replica.truncatedNamespace(of: service, label: label) {
        return .truncated(namespace: namespace)
      }
      found.shuffle(using: &random)
      exists = !found.isEmpty
      addresses = found.compactMap(\.address)
      if query.type == .srv {
        addServiceRecords(found, in: name.domain, to: &response)
      } else if addresses.isEmpty, let first = found.first {
        return .alias(first.host)
      }
    }
    var seen: Set<IPAddress> = []
    for address in addresses where query.type == address.recordType || query.type == .any {
      guard addresses.count == 1 || seen.insert(address).inserted else { continue }
      guard response.add(address) else { break }
    }
    if !response.hasAnswers { response.addStartOfAuthority(of: name.domain.rawValue, to: .authority) }
    return .packet(response.finished(exists ? .success : .noSuchName))
  }

  /// Returns the healthy instances. An instance on an unreachable node may still be running, so such instances are
  /// returned if there are no others.
  private func targets(of service: String, _ name: DNSName, for caller: IPAddress) -> [Target] {
    var found: [Target]
    if Self.agentServices.contains(service) || service == "localhost" {
      // These names get no answer when they are looked up without a domain, so that the resolver goes on to try the
      // host's search domains.
      guard case .service = name.subject, service != "localhost" else { return [] }
      found = agents(named: service, for: caller).map(Target.init)
    } else {
      found = replica.targets(of: service, coveredBy: name)
    }
    // While a job's own database is down, no answer is better than the database of another job.
    if case .plainService(_, let job) = name.subject,
      declaredServices[job]?.contains(service) == true || replica.services[service]?.jobLabels.contains(job) == true
    {
      found.removeAll { target in target.jobLabel != job }
    }
    if case .service(_, let tag?) = name.subject { found.removeAll { target in !target.tags.contains(tag) } }
    found.removeAll { target in
      target.address.map { address in !host.leads(address, to: target.node, from: caller) } ?? false
    }
    if found.contains(where: \.node.isReachable) { found.removeAll { target in !target.node.isReachable } }
    return found
  }

  private func addServiceRecords(_ targets: [Target], in domain: DNSName.Domain, to response: inout DNSResponse) {
    let suffix = domain == .consul ? ".addr.dc1.consul" : ".addr.nomad"
    var seen: Set<[UInt8]> = []
    var extras: [(name: [UInt8], address: IPAddress)] = []
    for target in targets {
      let text = target.address.map { address in address.networkBytes.hexadecimal + suffix } ?? target.host
      guard let name = DNSResponse.encode(text) else { continue }
      // All instances have the same priority and weight.
      var data: [UInt8] = [0, 1, 0, 1]
      data.append(bigEndian: target.port)
      data += name
      guard seen.insert(data).inserted else { continue }
      guard response.add(.srv, data) else { break }
      if let address = target.address, seen.insert(name).inserted { extras.append((name, address)) }
    }
    for extra in extras { response.add(extra.address, named: extra.name, to: .additional) }
  }
}
