import Base
import Mesh
import Testing
import Workload

@Suite struct PeerReachTests {
  private var reach = PeerReach()
  private let peers = (1...400).map { IPAddress.v4($0) }

  @Test mutating func `a silent peer is unreached within four seconds of its last answer, until it answers`() throws {
    reach.follow(Array(peers.prefix(2)))
    _ = reach.probe(answered: [])
    var elapsed = try #require(reach.pause)
    _ = reach.probe(answered: [peers[0], peers[1]])
    while reach.unreached.isEmpty, elapsed < .seconds(10) {
      elapsed = elapsed + (try #require(reach.pause))
      _ = reach.probe(answered: [peers[0]])
    }
    #expect(reach.unreached == [peers[1]])
    #expect(elapsed == .seconds(4))
    _ = reach.probe(answered: [peers[0], peers[1]])
    #expect(reach.unreached.isEmpty)
  }

  @Test mutating func `a peer that answers one probe of five raises no alarm`() {
    reach.follow([peers[0]])
    for round in 0..<50 {
      _ = reach.probe(answered: round % 5 == 0 ? [peers[0]] : [])
      #expect(reach.unreached.isEmpty)
    }
  }

  @Test mutating func `a distance is the least of the recent round trips, and does not follow their jitter`() {
    reach.follow([peers[0]])
    _ = reach.probe(answered: [])
    func distance(after milliseconds: [Int64]) -> Interval? {
      for time in milliseconds { reach.record(.milliseconds(time), to: peers[0]) }
      return reach.distances[peers[0]]
    }
    #expect(distance(after: [900, 300, 1, 80, 90, 200, 70, 60, 50]) == nil)
    #expect(distance(after: [Int64](repeating: 100, count: 8)) == .milliseconds(100))
    #expect(distance(after: [Int64](repeating: 115, count: 8) + [90]) == .milliseconds(100))
    #expect(distance(after: [2]) == .milliseconds(2))
    reach.follow([])
    #expect(distance(after: [Int64](repeating: 100, count: 8)) == nil)
  }

  @Test mutating func `hundreds of peers take turns, and none need no timer`() {
    reach.follow(peers)
    var (asked, all) = (Set<IPAddress>(), Set<IPAddress>())
    for _ in 0..<13 {
      asked = Set(reach.probe(answered: asked))
      all.formUnion(asked)
      #expect(asked.count == PeerReach.turnMax)
    }
    #expect(all == Set(peers))
    reach.follow([])
    #expect(reach.pause == nil)
  }
}

@Suite struct SubstituteRulesTests {
  private let translation =
    "-d 10.92.0.1/32 ! -i nomad-ct -p tcp -m tcp --dport 80 -j DNAT --to-destination 10.92.1.2:8"
  private let rules: SubstituteRules

  init() throws {
    let subnet = try #require(PrivateNetwork(PrivateNetwork.standardRange)).subnets[0]
    let (host, container) = (SocketAddress(subnet.node, port: 80), SocketAddress(subnet.container(2), port: 8))
    rules = SubstituteRules(subnet, mappings: [.init(.tcp, from: host, to: container)])
  }

  @Test func `lost rules are replaced, behind the operator's restrictions`() {
    let script = rules.script(for: "*filter\n:DOCKER-USER - [0:0]\nCOMMIT\n", hasBridge: true)
    for part in ["-N DOCKER\n", "NOMADD-PORTS \(translation)", "-F NOMADD-PASS\n-A NOMADD-PASS -j DOCKER-USER"] {
      #expect(script.contains(part))
    }
  }

  @Test func `the substitutes go when Docker has its rules again`() {
    let saved = """
      *filter
      :DOCKER - [0:0]
      -A FORWARD -i nomad-ct ! -o nomad-ct -j ACCEPT
      COMMIT
      *nat
      :DOCKER - [0:0]
      -A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER
      -A OUTPUT -m addrtype --dst-type LOCAL -j DOCKER
      -A POSTROUTING -s 10.92.1.0/24 ! -o nomad-ct -j MASQUERADE
      -A DOCKER \(translation)

      """
    #expect(rules.script(for: saved, hasBridge: true) == "")
    let script = rules.script(for: saved + ":NOMADD-OUT - [0:0]\n-A POSTROUTING -j NOMADD-OUT\n", hasBridge: true)
    #expect(script == "*nat\n-D POSTROUTING -j NOMADD-OUT\n-F NOMADD-OUT\n-X NOMADD-OUT\nCOMMIT\n")
  }
}
