import Base
import Testing
import Wire
import Workload

@testable import Mesh

/// A region of three nodes, as the first sees it. Node `n` has the subnet 10.92.2n.0/23.
private struct Region {
  var shard = CatalogShard()
  var input: ServicePlan.Input
  var plan: ServicePlan
  var sweep: FlowSweep?

  init(_ range: String = PrivateNetwork.standardRange) throws {
    let network = try #require(PrivateNetwork(range))
    input = ServicePlan.Input(network, network.subnets[0])
    plan = ServicePlan(input)
    for number in 0..<3 {
      var (member, host) = (PrivateNetwork.Member(), CatalogShard.Host())
      (member.nodeID, member.subnet) = ("\(number)", "\(network.subnets[number])")
      (host.id, host.address) = ("\(number)", "192.0.2.\(number + 1)")
      shard.members.append(member)
      shard.hosts.append(host)
    }
    input.members = shard.members
  }

  /// Adds an instance on port 80, with its allocation and its job.
  mutating func run(_ name: String, of job: JobKey = JobKey(id: "shop"), at address: String, on node: Int) {
    var (row, instance) = (AllocationAddresses(), CatalogShard.Instance())
    (row.id, row.nodeID, row.job, row.addresses) = (address, "\(node)", job, [address])
    instance.host.id = row.nodeID
    instance.registration.key = ScopedName(address, in: job.namespace)
    (instance.registration.name, instance.registration.jobID) = (name, job.id)
    (instance.registration.allocationID, instance.registration.address) = (row.id, address)
    instance.registration.port = 80
    var (access, service) = (JobAccess(), JobAccess.Service())
    service.name = name
    (access.key, access.services) = (job, [service])
    shard.allocations.append(row)
    shard.instances.append(instance)
    if !shard.jobs.contains(access) { shard.jobs.append(access) }
  }

  @discardableResult mutating func follow() -> ServicePlan.Route? {
    var ended = input.directory.follow([shard], servers: [], pool: ServicePool(input.network, members: input.members))
    let next = ServicePlan(input)
    sweep = FlowSweep(from: plan, to: next, ended: &ended)
    plan = next
    return plan.routes.first
  }

  /// What becomes of a connection and of a UDP flow that the first stable address has led to `target`.
  func verdicts(_ target: String) throws -> [FlowSweep.Verdict] {
    let stable = try #require(SocketAddress("\(input.directory.services[0].address):80"))
    let (source, end) = (SocketAddress(input.subnet.container(9), port: 999), try #require(IPAddress(target)))
    return [FlowSweep.Flow.Kind.established, .datagrams].map {
      sweep?.verdict(on: FlowSweep.Flow($0, from: source, to: stable, target: end)) ?? .keep
    }
  }
}

@Suite struct ServicePlanTests {
  @Test func `a host connects for a tenant only to its own job, and to what the operator has opened`() throws {
    var region = try Region()
    let job = JobKey(namespace: "acme", id: "app")
    var policy = NetworkPolicy()
    (policy.isClosed, policy.tenants) = (true, ["acme"])
    region.shard.policies = [policy]
    region.run("web", of: job, at: "10.92.1.2", on: 0)
    region.run("db", at: "10.92.1.3", on: 0)
    let node = "\(region.input.subnet.node)"
    region.shard.allocations[0].ports = [25000, 9100].map { AllocatedPort("", value: $0, to: 80, hostIP: node) }
    region.shard.allocations[0].idlePorts = [9100]
    region.follow()
    let (directory, network) = (region.input.directory, region.input.network)
    let needs: [String: NetworkPrivilege?] = [
      "10.92.1.2:1": nil, "\(node):25000": nil, "\(node):9100": .jobs, "\(node):22": .jobs, "10.92.1.3:80": .jobs,
      "127.0.0.1:80": .hosts, "192.0.2.1:80": .hosts, "[::1]:80": .hosts, "169.254.169.254:80": .metadata,
    ]
    for (text, need) in needs {
      let target = try #require(SocketAddress(text))
      #expect(directory.lack(of: job, toCheck: target, in: network, tasks: []) == need, "\(text)")
      let own = directory.lack(of: JobKey(id: "shop"), toCheck: target, in: network, tasks: [])
      #expect(own == (need == .metadata ? need : nil), "\(text)")
    }
    let registries = ["127.0.0.2", "192.0.2.2", "10.92.1.3", "198.51.100.1"].compactMap { IPAddress($0) }
    #expect(registries.map { directory.lack(of: job, toPullFrom: $0, in: network) } == [.hosts, .hosts, .jobs, nil])
  }

  @Test(arguments: 0..<8) func `the group of a download bars exactly what its job lacks`(choice: Int) {
    let all: [NetworkPrivilege] = [.metadata, .hosts, .jobs]
    let allowed = Set(all.indices.filter { choice >> $0 & 1 == 1 }.map { all[$0] })
    let group = Reach(allowed: allowed, isTenant: true).downloadGroup ?? 0
    #expect(Set(all.filter { !Reach.downloadGroups(without: $0).contains(group) }) == allowed)
  }

  @Test func `a far instance gets new connections only if no near one is as healthy, and keeps its own`() throws {
    var region = try Region()
    region.run("web", at: "10.92.3.2", on: 1)
    region.run("web", at: "10.92.5.2", on: 2)
    region.input.distances = ["1": .milliseconds(80), "2": .milliseconds(100)]
    #expect(region.follow()?.targets == ["10.92.3.2", "10.92.5.2"])
    region.input.distances["1"] = nil
    #expect(region.follow()?.targets == ["10.92.3.2"])
    #expect(try region.verdicts("10.92.5.2") == [.keep, .keep])
    region.input.unreached = ["1"]
    #expect(region.follow()?.targets == ["10.92.5.2"])
  }

  @Test(arguments: [false, true]) func `an instance elsewhere changes elements, and no rule`(isClosed: Bool) throws {
    var region = try Region()
    var policy = NetworkPolicy()
    policy.isClosed = isClosed
    region.shard.policies = [policy]
    func firewall() -> PrivateFirewall {
      region.follow()
      var firewall = PrivateFirewall(region.input.network, region.input.subnet)
      firewall.services = region.plan.rules
      return firewall
    }
    region.run("web", at: "10.92.1.2", on: 0)
    region.run("db", at: "10.92.3.2", on: 1)
    let first = firewall()
    for number in 3...5 { region.run("db", at: "10.92.3.\(number)", on: 1) }
    let second = firewall()
    #expect(second.changes(from: first) != nil && first.changes(from: second) != nil)
    #expect(second.script(replacing: first.script(replacing: "") ?? "") != nil)
    region.run("db", at: "10.92.5.2", on: 2)
    #expect(firewall().changes(from: second) == nil)
  }

  @Test func `a full pool keeps its addresses across a restart, and then gives out those that rest`() throws {
    var region = try Region("10.92.0.0/21")
    for number in 0..<508 { region.run("s\(number)", at: "10.92.3.2", on: 1) }
    region.follow()
    let before = region.plan.routes
    #expect(Set(before.compactMap(\.address)).count == 508)
    let bytes = region.input.directory.packed
    region.input.directory = try ServiceDirectory(decoding: bytes.bytes)
    region.run("late", at: "10.92.3.2", on: 1)
    #expect(region.follow()?.address == nil)
    #expect(Array(region.plan.routes.dropFirst()) == before)
    region.shard.instances.removeFirst()
    #expect(region.follow()?.address == nil)
    region.shard.jobs.removeFirst()
    #expect(region.follow()?.address == before[0].address)
  }

  @Test(arguments: [
    ("192.0.2.2", ["192.0.2.2"]), ("0.0.0.0", ["10.0.0.2", "192.0.2.2"]), ("10.0.0.2", ["10.0.0.2", "192.0.2.2"]),
  ])
  func `a public port is open only at the addresses that lead to it`(bound: String, open: [String]) throws {
    var region = try Region()
    region.run("web", at: "10.92.3.2", on: 1)
    region.input.members[1].endpoints = ["10.0.0.2:4649"]
    region.shard.allocations[0].ports = [AllocatedPort("", value: 2049, to: 80, hostIP: bound)]
    region.follow()
    #expect(Separation(region.plan).publicPorts.filter { $0.number == 2049 }.map(\.address).sorted() == open)
  }

  @Test func `only so many addresses rest`() throws {
    var region = try Region()
    for number in 0...ServiceDirectory.restingMax { region.run("s\(number)", at: "10.92.3.2", on: 1) }
    region.follow()
    region.shard = CatalogShard()
    region.follow()
    #expect(region.input.directory.resting.count == ServiceDirectory.restingMax)
  }

  @Test func `the pool avoids a subnet that a node holds`() throws {
    var input = try Region().input
    #expect(ServicePool(input.network, members: input.members)?.description == "10.95.192.0/18")
    input.members[1].subnet = "10.95.194.0/23"
    #expect(ServicePool(input.network, members: input.members)?.description == "10.95.224.0/19")
    input.members[1].subnet = "10.95.254.0/23"
    #expect(ServicePool(input.network, members: input.members) == nil)
  }

  @Test func `an instance that drains keeps its connections, and one that has ended loses them`() throws {
    var region = try Region()
    region.run("db", at: "10.92.3.2", on: 1)
    region.follow()
    region.shard.instances = []
    #expect(region.follow()?.targets == ["10.92.3.2"])
    region.run("db", at: "10.92.5.2", on: 2)
    #expect(region.follow()?.targets == ["10.92.5.2"])
    #expect(try region.verdicts("10.92.3.2") == [.keep, .keep])
    region.shard.allocations.removeFirst()
    region.follow()
    #expect(try region.verdicts("10.92.3.2") == [.reset, .move])
    #expect(try region.verdicts("10.92.5.2") == [.keep, .keep])
  }

  @Test(arguments: [true, false]) func `a crashed container keeps its name, and gets no connections`(isListed: Bool)
    throws
  {
    var region = try Region()
    region.run("db", at: "10.92.3.2", on: 1)
    let before = region.follow()
    var row = region.shard.allocations.removeFirst()
    if !isListed { region.shard.instances = [] }
    for _ in 0..<2 {
      let route = region.follow()
      #expect(route?.address == before?.address && route?.targets == [] && region.plan.owners.isEmpty)
    }
    if !isListed { row.addresses = ["10.92.3.9"] }
    region.shard.allocations = [row]
    #expect(region.follow()?.targets == row.addresses)
  }

  @Test func `a sidecar does not stand in for a crashed container, and a successor replaces it`() throws {
    var region = try Region()
    region.run("db", at: "10.92.3.2", on: 1)
    region.shard.allocations[0].addresses.append("10.92.3.3")
    region.follow()
    region.shard.allocations[0].addresses.removeFirst()
    region.shard.instances = []
    #expect(region.follow()?.targets == [])
    region.run("db", at: "10.92.5.2", on: 2)
    region.follow()
    #expect(region.input.directory.services[0].instances.map(\.address) == ["10.92.5.2"])
  }

  @Test func `a silent node gets no new connections, and is lost only if the leader agrees`() throws {
    var region = try Region()
    region.run("db", at: "10.92.3.2", on: 1)
    region.run("db", at: "10.92.5.2", on: 2)
    region.shard.instances[1].isFailing = true
    #expect(region.follow()?.targets == ["10.92.3.2"])
    region.input.unreached = ["1"]
    #expect(region.follow()?.targets == ["10.92.5.2"])
    #expect(try region.verdicts("10.92.3.2") == [.keep, .move])
    region.shard.hosts[1].isReachable = false
    region.follow()
    #expect(try region.verdicts("10.92.3.2") == [.reset, .move])
  }

  @Test func `callers wait for the only instance on a lost node, until there is another`() throws {
    var region = try Region()
    region.run("db", at: "10.92.3.2", on: 1)
    region.follow()
    region.input.unreached = ["1"]
    region.shard.hosts[1].isReachable = false
    #expect(region.follow()?.targets == ["10.92.3.2"])
    #expect(try region.verdicts("10.92.3.2") == [.keep, .keep])
    region.run("db", at: "10.92.5.2", on: 2)
    #expect(region.follow()?.targets == ["10.92.5.2"])
    #expect(try region.verdicts("10.92.3.2") == [.reset, .move])
  }

  @Test func `an instance is rid of the connections of a caller that has ended elsewhere`() throws {
    var region = try Region()
    for (name, address, node) in [("db", "10.92.1.2", 0), ("web", "10.92.3.2", 1), ("api", "10.92.3.3", 1)] {
      region.run(name, at: address, on: node)
    }
    region.follow()
    region.shard.allocations.remove(at: 1)
    region.shard.instances.remove(at: 1)
    region.follow()
    let database = try #require(SocketAddress("10.92.1.2:80"))
    let verdicts = try ["10.92.3.2:999", "10.92.3.3:999"].map {
      let flow = FlowSweep.Flow(
        .established, from: try #require(SocketAddress($0)), to: database, target: database.host)
      return region.sweep?.verdict(on: flow)
    }
    #expect(verdicts == [.release, .keep])
  }

  @Test func `the shorter catalog of an older server changes no route`() throws {
    var region = try Region()
    region.run("db", at: "10.92.3.2", on: 1)
    let route = region.follow()
    (region.shard.members, region.shard.jobs, region.shard.allocations) = ([], [], [])
    #expect(region.follow() == route)
    #expect(region.sweep == nil)
  }

  @Test func `a grant opens one port, and a job cannot claim another's address`() throws {
    var region = try Region()
    let (blog, guest) = (JobKey(id: "blog"), JobKey(namespace: "guests", id: "shop"))
    region.run("db", at: "10.92.3.2", on: 1)
    region.run("web", of: blog, at: "10.92.1.2", on: 0)
    region.run("claim", of: guest, at: "10.92.1.3", on: 0)
    region.shard.instances[2].registration.address = "10.92.3.2"
    region.follow()
    #expect(region.plan.routes[2].targets == [])
    #expect(Separation(region.plan).addresses["10.92.3.2"] == [blog])
    region.shard.jobs[0].isClosed = true
    region.shard.jobs[0].services[0].callers = [guest]
    region.follow()
    let (access, stable) = (Separation(region.plan), try #require(region.plan.routes[1].address))
    #expect(
      access.ports == [.init(address: stable, number: 80): [guest], .init(address: "10.92.3.2", number: 80): [guest]])
    #expect(access.addresses[stable] == [] && access.addresses["10.92.3.2"] == [])
    let destination = try #require(SocketAddress("\(stable):80"))
    let expected = NetworkRefusal(caller: blog, target: .init(JobKey(id: "shop"), service: "db"), port: 80)
    #expect(region.plan.refusal(from: region.input.subnet.container(2), to: destination) == expected)
  }
}

@Suite struct SidecarRulesTests {
  /// Where the upstream `db` of the job `web` leads.
  private func targets(_ region: inout Region) throws -> [Substring] {
    region.follow()
    let upstream = (service: "db", listener: try #require(SocketAddress("127.0.0.1:5432")))
    let rules = SidecarRules(of: JobKey(id: "web"), at: "10.92.0.2", upstreams: [upstream], inbound: [:])
    return rules.script(in: region.plan).split(separator: "\n").filter { $0.contains("dport 5432") }
      .compactMap { $0.split(separator: " ").last }
  }

  @Test func `an upstream leads to its own job first, and never into another namespace`() throws {
    var region = try Region()
    func stable(_ job: String) -> String { "\(region.plan.routes.first { $0.job.id == job }?.address ?? ""):80" }
    region.run("db", of: JobKey(namespace: "guests", id: "squatter"), at: "10.92.3.2", on: 1)
    #expect(try targets(&region) == [])
    region.run("db", at: "10.92.3.3", on: 1)
    #expect(try targets(&region).map(String.init) == [stable("shop")])
    region.run("db", of: JobKey(id: "web"), at: "10.92.3.4", on: 1)
    #expect(try targets(&region).map(String.init) == [stable("web")])
  }

  @Test func `instances with different ports are listed`() throws {
    var region = try Region()
    region.run("db", at: "10.92.3.2", on: 1)
    region.run("db", at: "10.92.5.2", on: 2)
    #expect(try targets(&region).count == 1)
    region.shard.instances[1].registration.port = 81
    #expect(try targets(&region) == ["10.92.3.2:80", "10.92.5.2:81"])
  }
}
