import Base
import Testing

@testable import Region

/// When a server may propose the first configuration, and what it reports otherwise.
@Suite struct BootstrapStatusTests {
  private func peer(
    _ number: Int, expect: Int = 3, isAlive: Bool = true, alone: Bool = false, speaks: Bool = true
  ) -> BootstrapView.Peer {
    BootstrapView.Peer(
      server: BootstrapServer(id: "id\(number)", address: "127.0.0.\(number):4647"), name: "s\(number)", expect: expect,
      isAlive: isAlive, bootstrapsAlone: alone, supportsBootstrapRPC: speaks)
  }

  private func bootstrapStatus(
    _ peers: [BootstrapView.Peer], expect: Int = 3, unreached: Int = 0, isVoter: Bool = true, hasJoined: Bool = true
  ) -> BootstrapMachine.BootstrapStatus {
    let own = BootstrapServer(id: "id1", address: "127.0.0.1:4647")
    let view = BootstrapView(
      peers: peers, unreachedJoinAddresses: unreached, isPristine: true,
      hasSynced: hasJoined)
    return BootstrapMachine(
      configuration: .init(own: own, name: "s1", expect: expect, isVoter: isVoter), restoring: BootstrapRecord(),
      view: view, at: .start
    ).bootstrapStatus
  }

  @Test func `waits until the expected number of servers is alive`() {
    #expect(bootstrapStatus([peer(2)]) == .tooFew(have: 2, need: 3))
    #expect(bootstrapStatus([peer(2), peer(3, isAlive: false)]) == .tooFew(have: 2, need: 3))
    #expect(bootstrapStatus([peer(2), peer(3)]) == .ready)
  }

  @Test func `a dead server neither counts nor blocks`() {
    #expect(bootstrapStatus([peer(2), peer(3), peer(4, isAlive: false)]) == .ready)
  }

  @Test func `a conflicting bootstrap_expect blocks bootstrapping`() {
    #expect(bootstrapStatus([peer(2), peer(3), peer(4, expect: 5)]) == .conflicting(names: ["s4"]))
    #expect(bootstrapStatus([peer(2), peer(3, alone: true)]) == .conflicting(names: ["s3"]))
  }

  @Test func `enough unreachable servers for another quorum block bootstrapping`() {
    let dead = (4...6).map { peer($0, isAlive: false) }
    #expect(
      bootstrapStatus([peer(2), peer(3)] + dead) == .tooManyOutside(names: ["s4", "s5", "s6"], joinAddresses: 0))
    #expect(bootstrapStatus([peer(2), peer(3)], unreached: 3) == .tooManyOutside(names: [], joinAddresses: 3))
    #expect(bootstrapStatus([peer(2), peer(3)], unreached: 2) == .ready)
  }

  @Test func `a server that has not synced with any peer proposes nothing`() {
    #expect(bootstrapStatus([peer(2), peer(3)], hasJoined: false) == .notJoined)
  }

  /// Nomad writes the first configuration by itself, under its own rules; our proposal could conflict with it.
  @Test func `leaves bootstrapping to a Nomad server`() {
    #expect(bootstrapStatus([peer(2), peer(3, speaks: false)]) == .leftToPeer(name: "s3"))
    #expect(bootstrapStatus([peer(2, speaks: false)]) == .tooFew(have: 2, need: 3))
  }

  @Test func `a server without bootstrap_expect or a vote waits for a leader`() {
    #expect(bootstrapStatus([peer(2), peer(3)], expect: 0) == .waitsForLeader)
    #expect(bootstrapStatus([peer(2), peer(3)], isVoter: false) == .waitsForLeader)
  }

  @Test func `a single server writes its own configuration immediately`() {
    let own = BootstrapServer(id: "id1", address: "127.0.0.1:4647")
    let machine = BootstrapMachine(
      configuration: .init(own: own, name: "s1", expect: 1), restoring: BootstrapRecord(),
      view: BootstrapView(peers: [], unreachedJoinAddresses: 0, isPristine: true), at: .start)
    #expect(machine.directives == [.bootstrap([own], campaign: true)])
    #expect(machine.isFinished)
  }
}
