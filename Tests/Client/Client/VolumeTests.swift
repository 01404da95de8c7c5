import Base
import Testing
import Wire
import Workload

@testable import Client

/// A client that starts with the volume `data` on its disk.
@Suite struct HostVolumeTests {
  private let world: World
  private let server: FakeServer
  private var volume = HostVolumeConfig()
  private static let id = "77777777-2222-4333-8444-555555555555"

  init() {
    (volume.id, volume.name, volume.plugin, volume.path) = (Self.id, "data", "lvm", "/d")
    var stored = World.identity
    stored.volumes = [volume]
    world = World(World.configuration([1]), restoring: stored)
    server = world.addServer(1, list: [1])
    (server.allocations, server.allocationIndex) = ([], 10)
  }

  private var actions: [VolumeDirective.Action] {
    world.events.compactMap { if case .volume(let directive) = $0 { directive.action } else { nil } }
  }

  private var isStarted: Bool { world.events.contains { if case .task(.start) = $0 { true } else { false } } }

  private func giveWork() {
    var allocation = TestAllocation()
    allocation.group = [("Volumes", ["v": ["Name": "v", "Type": "host", "Source": "data"]])]
    server.allocations = [allocation]
  }

  private func finish(_ outcome: VolumeOutcome) {
    world.client.handleVolume(Self.id, outcome, at: world.now, effects: &world.clientEffects)
    world.run(.seconds(2))
  }

  private func call(_ method: RPCMethod, id: String = Self.id, name: String = "data") {
    server.call(method, ["ID": .text(id), "Name": .text(name), "PluginID": "lvm"], at: world.now)
    world.run(.seconds(1))
  }

  @Test func `no task starts on a volume before it is restored, which is tried again`() {
    giveWork()
    world.run(.seconds(2))
    finish(.failure("no disk"))
    #expect(!isStarted && world.client.core.dynamicVolumes.isEmpty)
    world.run(.seconds(15))
    #expect(actions == [.create, .create] && !isStarted)
    finish(.done(volume))
    #expect(isStarted && world.client.core.dynamicVolumes.count == 1)
  }

  @Test func `a restoration and an update know where the data was, and a new volume has no such place`() {
    world.run(.seconds(2))
    finish(.done(volume))
    call(.hostVolumeCreate)
    call(.hostVolumeCreate, id: "88888888-2222-4333-8444-555555555555", name: "new")
    var paths: [String?] = []
    for case .volume(let directive) in world.events { paths.append(directive.formerPath) }
    #expect(paths == ["/d", "/d", nil])
  }

  @Test func `a volume in use is not deleted, whatever a server says`() {
    giveWork()
    world.run(.seconds(2))
    finish(.done(volume))
    call(.hostVolumeDelete)
    world.run(.seconds(25))
    #expect(actions == [.create] && server.answers.last?.contains("in use by allocations") == true)
  }

  @Test func `it is forgotten only when its plugin has deleted it`() {
    world.run(.seconds(2))
    finish(.done(volume))
    call(.hostVolumeDelete)
    finish(.failure("busy"))
    #expect(server.answers == ["busy"] && world.client.persisted.volumes == [volume])
    call(.hostVolumeDelete)
    finish(.done(volume))
    #expect(server.answers == ["busy", ""] && world.client.persisted.volumes.isEmpty)
  }

  @Test(arguments: [(Int64(-30), Int64(70)), (0, 100), (30, 100)])
  func `a slow clock does not hide the writes to a copy that was given up`(skew: Int64, since: Int64) {
    func time(_ seconds: Int64) -> WallTime { WallTime(unixNanoseconds: seconds * 1_000_000_000) }
    var order = VolumeOrder()
    (order.abandonedAt, order.orderedAt) = (time(100), time(500))
    #expect(order.inOwnTime(at: time(500 + skew)).abandonedAt == time(since))
  }

  @Test func `no plugin runs for a hostile ID or name, or for a name that is taken`() {
    world.run(.seconds(2))
    let other = "88888888-2222-4333-8444-555555555555"
    call(.hostVolumeDelete, id: "../client")
    call(.hostVolumeCreate, id: other, name: "../x")
    call(.hostVolumeCreate, id: other)
    #expect(actions == [.create] && server.answers.count == 3 && !server.answers.contains(""))
  }
}
