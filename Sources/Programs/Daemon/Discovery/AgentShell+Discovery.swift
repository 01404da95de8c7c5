import Agent
import Base
import Client
import Configuration
import Discovery
import Durable
import Glibc
import Reactor
import Region
import Runner
import Server
import Wire
import Workload

/// The agent's side of a `DiscoveryShell`: the call that is under way, and the progress of saving the shell's state.
struct DiscoveryProgress {
  var call: LocalCallID?
  var savedRevision: UInt64?
  /// When the state may be saved again; nil while it is being written.
  var saveAllowedAt: Instant? = .start
  /// The modify index of each job whose services the name server knows.
  var declaredJobs: [JobKey: UInt64] = [:]
}

/// DNS and the Consul-compatible catalog.
extension AgentShell {
  /// The most task networks on which DNS is served: the client's bridge, the container engine's bridge, and former
  /// bridges in which containers may still run.
  private static let taskNetworksMax = 8

  /// Starts DNS and the catalog. `host` is the address on which the HTTP API listens.
  func startDiscovery(at host: IPAddress) throws(StartFailure) {
    guard let runner else { return }
    let settings = configuration.discovery
    let shell = DiscoveryShell(settings, network: network, seed: agent.effects.random.next())
    discovery = shell
    shell.call = { [unowned self] request in callForDiscovery(request) }
    shell.describe = { [unowned self] host in
      describeAgent(&host)
      declareServices()
    }
    shell.changeHost(describeAgent)
    if configuration.client.rules.consul.isConfigured { forwardConsulDomain() }
    let saved = readingSavedDiscovery { try SavedDiscovery(path: runner.dns.statePath) }
    shell.inherited = runner.dns.stopPreviousStandby()
    defer {
      for descriptor in shell.inherited.values { Glibc.close(descriptor) }
      shell.inherited = [:]
    }
    let hadStandby = !shell.inherited.isEmpty
    do throws(StartFailure) { try listenForDNS(shell, apiHost: host) } catch {
      // The agent is about to exit. Start the standby again, because the running tasks have no other name server.
      if hadStandby { runner.dns.startStandby() }
      throw error
    }
    if hadStandby, !settings.servesTasks {
      agent.effects.log.log(
        .warn, "discovery", "task_dns is off, so the tasks that started with it have no name server; restart them")
    }
    guard settings.servesTasks || settings.servesCatalog else {
      // Delete the saved catalog, because it can hold secrets and would be out of date when it is next read.
      if saved != nil { _ = readingSavedDiscovery { try SmallFile(runner.dns.statePath).remove() } }
      return
    }
    runner.dns.usesStandby = settings.servesTasks && clientStorage?.keepsTasks == true
    if hadStandby, runner.dns.usesStandby { runner.dns.startStandby() }
    runner.dns.listen = { [unowned self] network throws(TaskFailure) in try serveTasks(in: network) }
    let bridge = getuid() == 0 ? TaskNetwork(subnet: configuration.groupNetworks.bridgeSubnet) : nil
    for network in [nil, bridge] + (saved?.host.networks.suffix(Self.taskNetworksMax / 2) ?? []).map(Optional.some) {
      do throws(TaskFailure) { _ = try serveTasks(in: network) } catch {
        agent.effects.log.logRateLimited(
          .warn, "discovery", "tasks cannot look up services by name", ["error": error.text], at: loop.now)
      }
    }
    // Ignore a catalog saved under another node ID, because the host may have joined another cluster since.
    guard let saved, saved.hasCatalog, saved.node.id == shell.machine.host.node.id else { return }
    if runner.privateNetwork != nil { shell.setPrivateNames(saved.privateNames) }
    if let shards = readingSavedDiscovery({ try saved.shards.decoded() }) { shell.restore(shards) }
  }

  /// Forwards queries for the domain `consul` to the real Consul from now on.
  func forwardConsulDomain() {
    let address = configuration.consulDNSAddress
    discovery?.changeHost { host in host.consulDNS = address }
    discoveryProgress.savedRevision = nil
  }

  func finishDiscoveryCall(_ call: LocalCallID, _ result: Result<[UInt8], RPCErrorMessage>) {
    guard call == discoveryProgress.call else { return }
    discoveryProgress.call = nil
    switch result {
    case .success(let reply): discovery?.replied(reply)
    case .failure(let error): discovery?.callFailed(error.text)
    }
  }

  func endDiscoveryTurn() {
    guard let discovery else { return }
    if networkLink != nil || runner?.dns.hasTasks == true { discovery.keepFollowing() }
    discovery.endTurn()
    discovery.effects.log.drain { line in
      let details = line.fields.map { field in "\(field.key): \(field.value)" }.joined(separator: ", ")
      agent.effects.log.log(line.level, line.module, line.message, ["details": details])
    }
    if let due = discoverySaveDue, due <= loop.now { save(discovery) }
  }

  var discoveryDeadline: Instant? { earliest(discovery?.machine.deadline, discoverySaveDue) }

  /// Stops serving, and lets the standby process answer the tasks' DNS queries.
  func closeDiscovery() {
    discovery.take()?.close()
    runner?.dns.close(isNeeded: true)
  }

  // MARK: Listening

  private func listenForDNS(_ shell: DiscoveryShell, apiHost host: IPAddress) throws(StartFailure) {
    // A DNS query carries no token, so with ACLs other hosts can query the catalog only if `dns_addresses` allows it.
    let staysLocal = host.isUnspecified || (configuration.acl.isEnabled && !host.isLoopback)
    let usual = SocketAddress(staysLocal ? .loopback : host, port: AgentConfiguration.defaultDNSPort)
    for address in configuration.dnsAddresses ?? [usual] {
      do { try shell.listenForDNS(at: address, forTasks: false) } catch {
        guard configuration.dnsAddresses == nil else { throw StartFailure(sentence: "dns_addresses: \(error)") }
        // Not fatal: several clients may share a host, with configurations that do not account for the DNS port.
        agent.effects.log.log(.info, "client", "not answering DNS queries", ["reason": "\(error)"])
      }
    }
  }

  /// The implementation of `TaskDNS.listen`.
  private func serveTasks(in network: TaskNetwork?) throws(TaskFailure) -> IPAddress? {
    guard let discovery else { return nil }
    if let network, !discovery.machine.host.networks.contains(network) {
      guard discovery.machine.host.networks.count < Self.taskNetworksMax else {
        throw TaskFailure(.setup, "the engine's bridge has changed its address too often; restart the agent")
      }
      discovery.changeHost { host in host.networks.append(network) }
      discoveryProgress.savedRevision = nil
    }
    listenForCatalog(discovery)
    guard configuration.discovery.servesTasks else { return nil }
    declareServices()
    let address = SocketAddress(network?.gateway ?? TaskNetwork.hostNameServer, port: 53)
    if !discovery.taskAddresses.contains(address) { discoveryProgress.savedRevision = nil }
    do { try discovery.listenForDNS(at: address, forTasks: true) } catch {
      throw TaskFailure(
        .setup, "\(error); bind the host's other name server to its own addresses, or set client.task_dns = false")
    }
    runner?.dns.share(discovery.taskSockets)
    return address.host
  }

  /// Opens the catalog's port wherever it is not open yet.
  private func listenForCatalog(_ shell: DiscoveryShell) {
    let settings = configuration.discovery
    let host = shell.machine.host
    guard settings.servesCatalog, !settings.allowed.isEmpty else { return }
    let wanted = [.loopback] + host.networks.map(\.gateway) + (settings.listensOnNodeAddress ? host.nodeAddresses : [])
    for address in wanted where !shell.machine.host.catalogAddresses.contains(address) {
      do throws(BindError) {
        try network.listen(.catalog, at: [SocketAddress(address, port: settings.catalogPort)])
        shell.changeHost { host in host.catalogAddresses.append(address) }
      } catch {
        let remedy = "if Consul has the port, set consul.address; otherwise change client.consul_catalog.port"
        agent.effects.log.logRateLimited(
          .warn, "discovery", "not serving Consul's catalog", ["error": "\(error)", "remedy": remedy], at: loop.now)
        guard address == .loopback else { continue }
        // The port's holder is probably Consul. Never try again, so that Consul finds its port free when it restarts.
        configuration.discovery.servesCatalog = false
        return
      }
    }
  }

  // MARK: The agent's part

  private func callForDiscovery(_ request: CatalogCall) {
    if let former = discoveryProgress.call { agent.cancelOwnCall(former, at: loop.moment) }
    // With ACLs, a node's signed identity may read the catalog.
    let body = request.body(region: configuration.region, token: agent.client?.ownToken ?? "")
    discoveryProgress.call = agent.call(request.method, body, at: loop.moment)
  }

  private func describeAgent(_ host: inout DiscoveryHost) {
    guard let client = agent.client else { return }
    let node = client.configuration.node
    let api = SocketAddress(node.httpAddress)
    host.node.id = client.persisted.nodeID
    host.node.name = node.name
    host.node.datacenter = node.datacenter
    host.node.address = api.map { address in "\(address.host)" } ?? ""
    host.node.port = Int64(api?.port ?? 0)
    host.nodeAddresses = [node.network?.addresses.first, api?.host].compactMap(\.self)
    host.servers = client.status.servers.sorted { first, second in first.description < second.description }
  }

  /// Tells the name server which services the jobs on this node have, whether or not they are registered.
  private func declareServices() {
    guard configuration.discovery.servesTasks, let jobs = agent.client?.jobs else { return }
    let known = discoveryProgress.declaredJobs
    for key in Set(known.keys).union(jobs.keys) where known[key] != jobs[key]?.modifyIndex {
      let names = jobs[key].map { job in SearchDomain.serviceNames(of: job.definition) }
      discovery?.declare(names, forJob: SearchDomain.label(for: key))
      discoveryProgress.declaredJobs[key] = jobs[key]?.modifyIndex
      if names?.isEmpty == false { discoveryProgress.savedRevision = nil }
    }
  }

  // MARK: Saving

  private var discoverySaveDue: Instant? {
    guard runner?.dns.listen != nil, let discovery, discovery.machine.revision != discoveryProgress.savedRevision
    else { return nil }
    return discoveryProgress.saveAllowedAt
  }

  private func save(_ shell: DiscoveryShell) {
    guard let path = runner?.dns.statePath else { return }
    let saved = SavedDiscovery(shell, configuration.discovery)
    let shards = shell.machine.shards
    let start = loop.now
    let pauseMin = Interval.milliseconds(5) * shell.machine.rowCount
    discoveryProgress.savedRevision = shell.machine.revision
    discoveryProgress.saveAllowedAt = nil
    loop.submitWork(in: .disk) {
      saved.write(with: shards, to: path)
    } completion: { [unowned self] failure in
      // The whole catalog is written, so a large one that keeps changing, or a slow disk, gets longer pauses.
      discoveryProgress.saveAllowedAt = loop.now + min(max((loop.now - start) * 10, pauseMin), .seconds(10))
      guard let failure else { return }
      discoveryProgress.savedRevision = nil
      discoveryProgress.saveAllowedAt = loop.now + .seconds(10)
      agent.effects.log.logRateLimited(
        .warn, "discovery", "cannot save the catalog for a restart of the agent", ["error": failure], at: loop.now)
    }
  }

  private func readingSavedDiscovery<Value>(_ read: () throws -> Value?) -> Value? {
    do { return try read() } catch {
      agent.effects.log.log(.warn, "discovery", "ignoring the saved copy of the catalog", ["error": "\(error)"])
      return nil
    }
  }
}

extension AgentConfiguration {
  /// Where a real Consul answers DNS queries. 8600 is Consul's default DNS port.
  var consulDNSAddress: SocketAddress {
    let host = client.rules.consul.address.flatMap { address in IPAddress(address.host) } ?? .loopback
    return discovery.consulDNS ?? SocketAddress(host, port: 8600)
  }
}

extension DiscoverySettings {
  /// The node attributes that tell the servers which discovery features this client offers, so that they can warn about
  /// a job that needs others.
  var attributes: [NodeAttribute] {
    let isOnNodeAddress = servesCatalog && listensOnNodeAddress
    return (servesTasks ? [NodeAttribute(DiscoveryAttribute.taskDNS, "true")] : [])
      + (servesCatalog ? [NodeAttribute(DiscoveryAttribute.consulCatalog, namespaces.joined(separator: ","))] : [])
      + (isOnNodeAddress ? [NodeAttribute(DiscoveryAttribute.catalogOnNodeAddress, "true")] : [])
  }
}
