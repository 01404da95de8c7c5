import Base
import Mesh
import Testing
import Wire
import Workload

@Suite struct MeshTests {
  private let network: PrivateNetwork
  private let key = Base64.encode([UInt8](repeating: 7, count: 32).bytes)
  private var own: PrivateNetwork.Subnet { network.subnets[0] }
  private var other: PrivateNetwork.Subnet { network.subnets[1] }

  init() throws { network = try #require(PrivateNetwork(PrivateNetwork.standardRange)) }

  private func peers(_ change: (inout PrivateNetwork.Member) -> Void = { _ in }) -> TunnelPeers {
    var member = PrivateNetwork.Member()
    member.subnet = "\(other)"
    member.key = key
    member.endpoints = ["192.168.1.5:4647"]
    member.observed = ["198.51.100.7:4647"]
    change(&member)
    var peers = TunnelPeers()
    peers.follow([member], in: network, own: own, hasMoved: false)
    return peers
  }

  private func device(received: Int = 0) -> TunnelPeers.Device {
    TunnelPeers.Device(dump: "a\tb\t4647\toff\n\(key)\t(none)\t203.0.113.9:5000\t\(other)\t1\t\(received)\t0\t25\n")
  }

  @Test(arguments: ["8.8.0.0/16", "10.92.0.1/14", "10.0.0.0/8", "10.1.0.0/24", "192.168.0.0/14", "fd00::/16", "off"])
  func `a range is private, aligned and of a useful size`(text: String) { #expect(PrivateNetwork(text) == nil) }

  @Test func `a new peer is added, a learnt endpoint is kept, and a former peer is removed`() {
    var peers = peers()
    let added = peers.changes(to: TunnelPeers.Device(dump: "")).joined(separator: " ")
    #expect(added == "peer \(key) endpoint 192.168.1.5:4647 allowed-ips 10.92.2.0/23 persistent-keepalive 25")
    #expect(peers.changes(to: device()) == [])
    peers.follow([], in: network, own: own, hasMoved: false)
    #expect(peers.changes(to: device()) == ["peer", key, "remove"])
  }

  @Test func `a member gets nothing but a subnet of its own, and only with a proper key`() {
    for subnet in ["0.0.0.0/0", "10.92.0.0/14", "10.92.3.0/23", "10.0.0.0/23", "\(own)"] {
      #expect(peers { $0.subnet = subnet }.isEmpty)
    }
    #expect(peers { $0.key = "remove" }.isEmpty)
  }

  @Test func `a silent peer is tried at each endpoint, and is reported until it answers`() {
    var peers = peers()
    var tried: [String] = []
    var requests: [TunnelPeers.Echo] = []
    for _ in 0..<5 {
      #expect(peers.attributes.isEmpty)
      requests = peers.probe(replies: [], device())
      tried += peers.changes(to: device()).suffix(1)
    }
    #expect(tried == ["198.51.100.7:4647", "192.168.1.5:4647"])
    #expect(peers.attributes == [NodeAttribute(PrivateNetwork.Attribute.unreachable, "\(other)")])
    _ = peers.probe(replies: Set(requests), device(received: 1))
    #expect(peers.attributes == [NodeAttribute(PrivateNetwork.Attribute.observed, "\(other)=203.0.113.9:5000")])
  }

  @Test func `the device is read only while the probes give a reason`() {
    var peers = peers { $0.observed = [] }
    let reply: Set = [TunnelPeers.Echo(other.node, isFull: true)]
    func reads(_ rounds: [Set<TunnelPeers.Echo>]) -> [Bool] {
      rounds.map { replies in
        let isRead = peers.needsDevice(after: replies)
        _ = peers.probe(replies: replies, isRead ? device(received: 1) : nil)
        return isRead
      }
    }
    #expect(reads([reply, reply]) == [true, false])
    #expect(peers.missesReply(among: []) && !peers.missesReply(among: reply))
    #expect(reads([[], []]) == [true, true])
    #expect(peers.changes(to: device()).last == "192.168.1.5:4647")
    #expect(reads([[], [], [], []]) == [true, true, true, false])
    #expect(peers.hasBrokenPath && !peers.missesReply(among: []))
    #expect(reads([reply, reply]) == [true, false])
  }

  @Test func `the last sixteenth of a range is kept for services`() {
    #expect([12, 14, 16, 20, 21].map { PrivateNetwork("10.0.0.0/\($0)")?.nodesMax } == [1920, 480, 120, 7, 3])
    #expect(network.serviceSubnets.first?.description == "10.95.192.0/23")
  }

  @Test func `ufw counts only while it denies by default`() {
    let chain = ":ufw-user-input - [0:0]\n-A ufw-user-input -p tcp --dport 81 -j ACCEPT\n-A other -p tcp --dport 80\n"
    #expect(HostFirewall(saved: ":INPUT ACCEPT [0:0]\n" + chain) == nil)
    let ufw = HostFirewall(saved: ":INPUT DROP [0:0]\n" + chain)
    #expect(ufw?.overlooked([HostPort(80, .tcp), HostPort(81, .tcp)], hasPublicAddress: true) == [HostPort(80, .tcp)])
  }

  @Test func `a path that drops full packets is reported`() {
    var peers = peers()
    for round in 1...5 { _ = peers.probe(replies: [.init(other.node, isFull: false)], device(received: round)) }
    #expect(peers.attributes.last == NodeAttribute(PrivateNetwork.Attribute.dropsFullPackets, "\(other)"))
  }

  @Test func `a task keeps its address, and another gets it only when there is no other`() throws {
    var leases = TaskLeases()
    func start(_ task: String) -> UInt8? {
      leases.begin(task, with: TaskLeases.Ports())
      return leases.addressNumber(of: task)
    }
    #expect(start("db") == 2)
    leases.end("db", hasFailed: false)
    leases = try TaskLeases(decoding: leases.packed.bytes)
    #expect([start("web"), start("db")] == [3, 2])
    for _ in 0..<25 { leases.age(running: ["web"]) }
    #expect((4...254).map { start("task\($0)") } == (4...254).map { UInt8($0) })
    #expect([start("last"), start("none")] == [2, nil])
    leases.end("web", hasFailed: false)
    #expect(start("none") == 3)
  }

  @Test func `a job that names the port of another program changes nothing for it`() {
    let wanted = [(22, "\(own.node)"), (80, "198.51.100.1"), (5432, "\(own.node)")]
    let ports = TaskLeases.Ports(
      wanted.map { AllocatedPort("", value: $0, hostIP: $1) }, usesHostNetwork: true, node: own.node,
      listeners: [SocketAddress(.any4, port: 22)])
    #expect(ports.admitted == [80, 5432] && ports.hidden == [5432])
  }

  @Test func `only a public port that no other program holds passes ufw`() throws {
    let wanted = [22, 80, 2049].map { AllocatedPort("", value: $0, hostIP: "198.51.100.1") }
    let listeners = [SocketAddress(.any4, port: 22), try #require(SocketAddress("198.51.100.1:2049"))]
    let ports = TaskLeases.Ports(wanted, usesHostNetwork: false, node: own.node, listeners: listeners)
    #expect(ports.published == ["198.51.100.1:80"])
  }

  @Test func `the table is replaced only when it differs`() throws {
    var firewall = PrivateFirewall(network, own)
    let script = try #require(firewall.script(replacing: ""))
    #expect(firewall.script(replacing: script) == nil)
    firewall.hidden = [HostPort(5432, .tcp)]
    #expect(firewall.script(replacing: script) != nil)
  }

  @Test func `a task's UDP ports are found, but neither those of its lookups nor those of the host`() {
    var listening = ListeningPorts()
    var searches = 0
    func round(lookup: Int) -> [String] {
      let own = ["a": 22, "b": 5353, "c": 50000, "\(lookup)": lookup].mapValues { HostPort($0, .udp) }
      let all = own.merging(["sshd": HostPort(22, .tcp), "avahi": HostPort(5353, .udp)]) { first, _ in first }
      listening.update(all, tasks: ["task"]) {
        searches += 1
        return ["task": Set(own.keys)]
      }
      return listening.ports["task"]?.map(\.description).sorted() ?? []
    }
    #expect(round(lookup: 40000) == ["22/udp"])
    for lookup in 40001...40003 { #expect(round(lookup: lookup) == ["22/udp", "50000/udp"]) }
    #expect(searches == 2)
  }

  @Test func `a public port is named unless ufw has a rule for it`() {
    let rules = [
      "-p tcp -m multiport --dports 443,4646:4648 -j ACCEPT", "-p tcp --dport 81 -j DROP", "-s 10.0.0.0/8 -j ACCEPT",
    ]
    let ufw = HostFirewall(ufw: rules.map { "-A ufw-user-input \($0)\n" }.joined())
    let closed: Set = [HostPort(80, .tcp), HostPort(4646, .udp)]
    let ports = closed.union(HostPort.both(443) + [HostPort(81, .tcp), HostPort(4647, .tcp)])
    #expect(ufw.overlooked(ports, hasPublicAddress: true) == closed)
    #expect(ufw.advice(toOpen: closed)?.description.contains("'ufw allow 4646/udp && ufw allow 80/tcp'") == true)
    #expect(ufw.advice(toOpen: ufw.overlooked(ports, hasPublicAddress: false)) == nil)
  }

  @Test func `a rule in the zone of the tasks opens no public port`() {
    let chains = [
      ("IN_nomadd_allow", "tcp dport 80 accept"), ("IN_public_allow", "tcp dport 81-89 accept"), ("INPUT", ""),
    ]
    let table = "table inet firewalld {" + chains.map { "\n\tchain filter_\($0) {\n\t\t\($1)" }.joined()
    let ports: Set = [HostPort(80, .tcp), HostPort(82, .tcp)]
    #expect(HostFirewall(firewalld: table)?.overlooked(ports, hasPublicAddress: false) == [HostPort(80, .tcp)])
    #expect(HostFirewall(firewalld: table + "goto filter_IN_trusted") == nil && HostFirewall(firewalld: "") == nil)
  }

  @Test func `a firewall that only the operator can open is named`() {
    let table = "table inet filter {\n\tchain input {\n\t\ttype filter hook input priority filter; policy drop;\n"
    #expect(PrivateFirewall.obstacle(in: table)?.description.contains("\"filter\"") == true)
    #expect(PrivateFirewall.obstacle(in: table + "\t\tiifname \"nomad-*\" accept\n") == nil)
    let forward = "\tchain through {\n\t\ttype filter hook forward priority filter; policy drop;\n"
    let advice =
      PrivateFirewall.obstacle(in: table + "\t\tiifname \"nomad-*\" accept\n\t}\n" + forward)?.description ?? ""
    #expect(advice.contains("insert rule inet filter through") && !advice.contains("filter input"))
  }
}
