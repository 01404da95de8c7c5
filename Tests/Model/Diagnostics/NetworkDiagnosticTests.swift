import Base
import Diagnostics
import Testing
import Wire
import Workload

@Suite struct NetworkDiagnosticTests {
  private typealias Attribute = PrivateNetwork.Attribute

  /// The nodes `n0`, `n1` and so on, with the subnets `s0`, `s1` and these further attributes.
  private func network(_ reports: [NameMap<String>]) throws -> Scene {
    var scene = try Scene()
    scene.nodes = []
    for (number, var attributes) in reports.enumerated() {
      attributes[Attribute.range] = PrivateNetwork.standardRange
      attributes[Attribute.subnet] = "s\(number)"
      try scene.node("n\(number)") { $0.attributes = Encoded(attributes) }
    }
    return scene
  }

  @Test func `a closed port is reported once, and not for a node that is down`() throws {
    var scene = try network(["s1,s2", "s0", "s0"].map { [Attribute.unreachable: $0] })
    #expect(scene.overview().diagnostics.map(\.summary) == ["Tasks on n0 cannot reach those on n1 and n2."])
    #expect(scene.diagnostic.remedy.contains("ufw allow 4647/udp"))
    scene.nodes[0].status = Node.down
    #expect(scene.overview().diagnostics.map(\.kind) == [.nodeDown])
  }

  @Test func `a fault and lost full packets have their own remedies`() throws {
    var report = NameMap<String>()
    for each in NetworkFault(.tableBlocks, "mine", command: "nft 'a; b'").attributes { report[each.name] = each.value }
    let faulty = try network([report])
    #expect(faulty.diagnostic.cause == "The nftables table \"mine\" blocks the private network.")
    #expect(faulty.diagnostic.remedy == "Add these rules to its file, and run: nft 'a; b'.")
    let uncoded = try network([[Attribute.fault: "there is no wg; install it"], [Attribute.unreachable: "s0"]])
    #expect(uncoded.said == ["error n0: Tasks on n0 cannot reach those on n1. There is no wg; install it."])
    #expect(try network([[:], [Attribute.dropsFullPackets: "s0"]]).diagnostic.remedy.contains("MTU"))
  }

  @Test func `a node outside the network is only a note`() throws {
    var scene = try network([[:]])
    try scene.node("old")
    try scene.node("user") { $0.attributes = Encoded([Attribute.fault: "it needs root; be root"]) }
    let notes = scene.overview().notes
    try #require(notes.count == 2)
    #expect(notes[0].contains("Nomad's agent") && notes[1].contains("needs root") && scene.said == [])
  }

  @Test(arguments: ["s0", "gone"]) func `a job is not blamed while its node is cut off`(peer: String) throws {
    var scene = try network([[:], [Attribute.unreachable: peer]])
    try scene.job("web")
    scene.allocation(.pending, restarts: 3, [.started(9), .exited(8, 1), .restarting(8)])
    let crash = try #require(scene.overview().diagnostics.first { $0.jobID == "web" })
    #expect(crash.cause.contains("n1 and n0 cannot reach each other") == (peer == "s0"))
    #expect(crash.remedy.contains("correct the job") == (peer != "s0"))
  }

  @Test func `an address is lost only when it has been missing for a while`() {
    var lost = LostAddresses()
    for (second, isMissing) in [(0, true), (10, true), (12, false), (20, true), (30, true), (35, true), (36, false)] {
      _ = lost.update(missing: isMissing ? [.v4(0x0A00_0001), .loopback] : [], at: .start + .seconds(Int64(second)))
      #expect(lost.text == (second == 35 ? "10.0.0.1" : ""))
    }
  }
}
