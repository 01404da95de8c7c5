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
    /// The kernel cannot translate the service's stable address yet.
    case awaitsRule
  }

  private typealias Target = CatalogReplica.Target

  /// Nil for a name that other servers answer. A service's bare name counts as if the task had used its search domain.
  func name(in query: DNSQuery, from caller: DNSCaller) -> DNSName? {
    if let name = DNSName(query.labels) { return name }
    guard query.labels.count == 1, let job = privateNames.caller(at: caller.address.host)?.job else { return nil }
    let (service, label, namespace) = (
      query.labels[0], SearchDomain.label(for: job), SearchDomain.label(for: job.namespace)
    )
    guard service != "localhost",
      hasService(service, job: label) || replica.services[service]?.targets[namespace] != nil
    else { return nil }
    return DNSName([service, label, namespace, SearchDomain.label, "nomad"])
  }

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
      if case .plainService(_, let job) = name.subject, query.type != .srv {
        if found.contains(where: { privateNames.awaitsRule(for: service, ofJob: $0.jobLabel) }) { return .awaitsRule }
        addresses = stableAddresses(of: service, found, for: caller.address.host, job: job)
      } else {
        addresses = found.compactMap(\.address)
      }
      exists = !found.isEmpty || !addresses.isEmpty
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

  private func hasService(_ service: String, job label: String) -> Bool {
    declaredServices[label]?.contains(service) == true || replica.services[service]?.jobLabels.contains(label) == true
  }

  /// The answer for a short name. An instance whose service has no stable address stands for itself.
  private func stableAddresses(of service: String, _ healthy: [Target], for caller: IPAddress, job: String)
    -> [IPAddress]
  {
    // A program may listen at its own name. That answer stays good for as long as the program runs.
    if healthy.count == 1, healthy[0].address == caller, privateNames.caller(at: caller) != nil { return [caller] }
    guard healthy.isEmpty else {
      return healthy.compactMap { privateNames.address(of: service, ofJob: $0.jobLabel) ?? $0.address }
    }
    guard let task = privateNames.caller(at: caller), !task.runsOnce, SearchDomain.label(for: task.job) == job,
      !Self.agentServices.contains(service), service != "localhost"
    else { return [] }
    return privateNames.address(of: service, ofJob: job).map { [$0] } ?? []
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
      hideFromTenant(at: caller, service, &found)
    }
    if case .service(_, let tag?) = name.subject { found.removeAll { target in !target.tags.contains(tag) } }
    // While a job's own database is down, no answer is better than the database of another job.
    if case .plainService(_, let job) = name.subject, hasService(service, job: job) {
      found.removeAll { target in target.jobLabel != job }
    } else if replica.access.isClosed, let owner = privateNames.caller(at: caller)?.owner,
      replica.access.jobs[owner]?.has(.jobs) != true
    {
      // Several jobs may have the name. If none admits the caller, it gets a refusal that the status explains.
      found.prefer {
        replica.access.jobs[JobKey(namespace: $0.namespace, id: $0.jobID)]?.admits(owner, to: service) != false
      }
    }
    found.removeAll { target in
      target.address.map { address in !host.leads(address, to: target.node, from: caller) } ?? false
    }
    found.prefer { target in !privateNames.unreached.contains(target.node.id) }
    found.prefer(\.node.isReachable)
    return found
  }

  /// A tenant's task learns of a service in another namespace only if it may connect to it.
  private func hideFromTenant(at caller: IPAddress, _ service: String, _ found: inout [Target]) {
    let access = replica.access
    guard !access.tenants.isEmpty, let owner = privateNames.caller(at: caller)?.owner,
      access.tenants.contains(owner.namespace), access.jobs[owner]?.has(.jobs) != true
    else { return }
    found.removeAll {
      $0.namespace != owner.namespace
        && access.jobs[JobKey(namespace: $0.namespace, id: $0.jobID)]?.admits(owner, to: service) != true
    }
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

extension [CatalogReplica.Target] {
  /// Keeps only the preferred instances, if there are any.
  fileprivate mutating func prefer(_ isPreferred: (Element) -> Bool) {
    if contains(where: isPreferred) { removeAll { !isPreferred($0) } }
  }
}
