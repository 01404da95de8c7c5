import Base
import Gossip
import Membership
import MessagePack
import Testing

/// What other programs send to the wrong port, as a packet and as a stream, plain and encrypted.
@Suite struct StrayInputTests {
  @Test(arguments: ["GET / HTTP/1.1\r\nHost: a\r\n\r\n", "SSH-2.0-client\r\n", "requests:1|c\n"])
  func `bytes of other protocols have no effect`(text: String) {
    let bytes = Array(text.utf8)
    for key in [nil, [UInt8](repeating: 9, count: 16)] {
      var effects = Effects(seed: 1)
      var now = Instant.start
      let peer = TestNetwork.address(1)
      var configuration = MembershipConfiguration(
        gossip: .wan(name: "us", address: TestNetwork.address(0)), tags: TestNetwork.tags("us"))
      configuration.admission = .anybody
      let cipher = key.map { FakeCipher(keys: [$0]) }
      var machine = MembershipMachine(configuration: configuration, cipher: cipher, at: now, effects: &effects)

      var packet = bytes
      if var cipher { cipher.seal(&packet, from: 0, header: RawSpan(), label: RawSpan()) }
      machine.handleDatagram(packet.bytes, from: peer, at: now, effects: &effects)
      machine.handleDatagram(bytes.bytes, from: peer, at: now, effects: &effects)

      let id = effects.outbox.makeConnectionID()
      machine.handleAccepted(id, from: peer, at: now, effects: &effects)
      for offset in bytes.indices {
        machine.handleReceived(id, bytes.bytes.extracting(offset..<(offset + 1)), at: now, effects: &effects)
      }
      machine.handleDisconnected(id, .finished, at: now, effects: &effects)
      for _ in 0..<200 {
        now += .milliseconds(100)
        if let deadline = machine.deadline, deadline <= now { machine.handleTimeout(at: now, effects: &effects) }
        effects.outbox.removeAll()
      }
      #expect(machine.local.status == .alive)
      #expect(machine.memberCount == 1)
      #expect(machine.gossip.nodes.count == 1)
      #expect(!machine.owns(id))
    }
  }
}
