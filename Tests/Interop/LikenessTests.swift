import Base
import HTTP
import Harness
import Testing

/// Debian's Serf agent and one of our machines receive the same bytes from scripted members and must answer alike.
/// Everything that each of them does is recorded as text, and the two transcripts must be equal line by line.
@Suite(.serialized, .enabled(if: SerfAgent.isInstalled, "needs Debian's package serf"), .timeLimit(.minutes(15)))
struct LikenessTests {
  let directory: TemporaryDirectory

  init() throws { directory = try TemporaryDirectory(prefix: "interop-likeness") }

  @Test func `the same bytes get the same answers`() throws { try compare(keys: []) { try $0.play() } }

  @Test func `the same encrypted bytes get the same answers`() throws {
    try compare(keys: [[UInt8](repeating: 1, count: 32)]) { try $0.playSealed() }
  }

  @Test func `both kinds join, send events and leave the same way`() throws {
    try compare(keys: []) { try $0.playJourney() }
  }

  @Test func `both kinds detect a silent member the same way`() throws { try compare(keys: []) { try $0.playDeath() } }

  /// The only intended difference: memberlist counts a member that reads about a suspicion as another accuser, which
  /// shortens its timeouts more than the evidence justifies. Ours only counts members whose own probes failed.
  @Test func `only memberlist counts second-hand suspicions`() throws {
    let (theirs, ours) = try transcripts(keys: []) { try $0.playRepeatedSuspicion() }
    let suspicion = "suspicion: suspect victim 1 from speaker"
    #expect(theirs == [suspicion, "suspicion in a list: suspect victim 1 from target"])
    #expect(ours == [suspicion, "suspicion in a list: silence"])
  }

  private func compare(keys: [[UInt8]], _ play: (LikenessScript) throws -> [String]) throws {
    let (theirs, ours) = try transcripts(keys: keys, play)
    #expect(theirs.count == ours.count)
    for (their, our) in zip(theirs, ours) {
      if let answer = Self.toStrangers.first(where: { their.hasPrefix($0) }) {
        #expect(our == answer + " with nothing")
      } else {
        #expect(our == their)
      }
    }
  }

  /// Also intended: a sender that is not a member yet only learns that we are there, without anything that makes the
  /// answer longer.
  private static let toStrangers = ["ping by name: ack 1", "ping for anybody: ack 2"]

  /// Returns the transcripts of an agent and of a machine.
  private func transcripts(
    keys: [[UInt8]], _ play: (LikenessScript) throws -> [String]
  ) throws -> ([String], [String]) {
    let agent = try SerfAgent(
      "target", tags: ["kind": "target"], key: keys.first.map { Base64.encode($0.bytes) }, in: directory)
    let agentStage = Stage()
    agentStage.enter(agent)
    // The protocol version that Nomad's servers announce.
    try agent.start(serfProtocol: 4)
    try agentStage.wait("the agent starts", state: { agent.log }) { !agent.view.isEmpty }
    let theirs = try play(LikenessScript(target: agent, at: agent.address, keys: keys, on: agentStage))

    let machine = try MachineMember("target", tags: ["kind": "target"], keys: keys)
    let machineStage = Stage()
    machineStage.enter(machine)
    try machine.start()
    let ours = try play(LikenessScript(target: machine, at: machine.address, keys: keys, on: machineStage))
    return (theirs, ours)
  }
}
