import Base
import Membership
import Raft
import Testing
import Wire

@testable import Region

/// Server 1 of three has TLS and has heard server 2 describe itself. Then gossip tells it something else.
@Suite final class VerificationTests {
  private final class EmptyLog: LogReader {
    func entries(in range: ClosedRange<LogIndex>, byteCountMax: Int) -> [LogEntry] { [] }
    func term(at index: LogIndex) -> Term? { nil }
  }

  private var effects = Effects(seed: 1, logLevelMin: .error)
  private var region: RegionMachine
  private let identity: ServerIdentity
  private let genuine: ServerEntry

  init() throws {
    region = try Self.machine(1, at: 1)
    let identity = try Self.machine(2, at: 2).identity
    self.identity = identity
    genuine = try #require(identity.entry)
    gossip(genuine)
    answer(identity, at: 2)
  }

  @Test func `a twin does not pass a server off as Nomad's`() {
    var twin = genuine
    twin.gossipName = "a.global"
    twin.nomaddVersion = 0
    gossip(twin)
    #expect(!region.raft.campaignsLast)
    answer(ServerIdentity(), at: 2)
    #expect(region.raft.campaignsLast)
  }

  @Test func `forged tags and status do not count while the server answers`() {
    var forged = genuine
    forged.status = .failed
    forged.zone = "forged"
    forged.clientAddress = Self.address(9)
    gossip(forged)
    #expect(region.verifiedEntry(of: Self.server(2)) == genuine)
    #expect(region.serversForClients.map(\.rpcAdvertiseAddress) == ["\(Self.address(2))"])
    region.handleAnswer(.none("timeout"), to: .probe(Self.address(2)), effects: &effects)
    #expect(region.verifiedEntry(of: Self.server(2))?.status == .failed)
    #expect(region.serversForClients.isEmpty)
  }

  @Test func `requests follow a server only to an address that it names itself`() throws {
    var moved = genuine
    moved.address = Self.address(9)
    gossip(moved)
    #expect(region.raft.movedServers.isEmpty)
    answer(identity, at: 9)
    #expect(region.raft.movedServers.isEmpty)
    answer(try Self.machine(2, at: 9).identity, at: 9)
    #expect(region.raft.movedServers == ["s2": "\(Self.address(9))"])
  }

  @Test func `a relay is not verified under either Raft protocol`() {
    answer(identity, at: 3)
    let relay = Self.server(3)
    #expect(region.verifiedEntry(of: relay) == nil)
    #expect(region.verifiedEntry(of: RaftServer(id: relay.address, address: relay.address)) == nil)
  }

  @Test func `another region cannot claim the address of a Raft peer`() {
    var forged = genuine
    forged.region = "west"
    gossip(forged)
    #expect(region.directory.otherRegions.isEmpty)
  }

  @Test func `a request goes only to an address that is checked for its region`() {
    var directory = ServerDirectory(ownRegion: genuine.region)
    directory.update(genuine)
    let members: [(String, UInt16)] = [("east", 2), ("north", 9), ("west", 9)]
    for (name, place) in members {
      var member = genuine
      member.gossipName = "a." + name
      member.region = name
      member.address = Self.address(place)
      directory.update(member)
    }
    let counts = ["east", "north", "west"].map { directory.alive(inRegion: $0).count }
    #expect(counts == [0, 0, 1])
  }

  private func gossip(_ entry: ServerEntry) {
    region.directory.update(entry)
    region.directoryChanged(&effects)
  }

  private func answer(_ identity: ServerIdentity, at place: UInt16) {
    region.handleAnswer(.reply(identity.packed), to: .probe(Self.address(place)), effects: &effects)
  }

  private static func address(_ place: UInt16) -> SocketAddress { SocketAddress(.loopback, port: 4000 + place) }
  private static func server(_ number: UInt16) -> RaftServer {
    RaftServer(id: "s\(number)", address: "\(address(number))")
  }

  private static func machine(_ number: UInt16, at place: UInt16) throws -> RegionMachine {
    var effects = Effects(seed: 1, logLevelMin: .error)
    let configuration = RegionConfiguration(
      name: "global", serverName: "s\(number)", datacenter: "dc1", id: "s\(number)", build: "2.0.5",
      gossipAdvertise: SocketAddress(.loopback, port: 5000 + place), rpcAdvertise: address(place))
    let now = Moment(instant: .start + .minutes(1), wall: WallTime(unixNanoseconds: 0))
    var machine = try RegionMachine(
      configuration: configuration, restoring: RegionRestoredState(), facts: ReplicatedRegionSettings(),
      reader: EmptyLog(),
      at: now, effects: &effects)
    machine.raft.handshake = .dialServer(region: "global", orPlain: false)
    try machine.raft.bootstrap([1, 2, 3].map(server), at: now.instant, effects: &effects)
    return machine
  }
}
