import Base
import State
import Testing
import Wire
import Workload

@Suite struct VolumeStateTests {
  private var state = StateStore()
  private var volume = HostVolume()
  private let node = identifier(1)

  init() {
    (volume.config.id, volume.config.name, volume.config.namespace) = (identifier(7), "data", "default")
    (volume.config.nodeID, volume.capabilities) = (node, [HostVolume.Capability()])
    register(offering: false)
    apply(.hostVolumeUpsert, VolumeUpsert(volume))
  }

  @discardableResult
  private mutating func apply(_ type: MessageType, _ message: some Record) -> ApplyResult {
    state.apply(state.lastIndex + 1, [type.rawValue] + message.packed)
  }

  private mutating func register(offering: Bool, takingVolumesAlong: Bool = false) {
    var description = NodeDescription(id: node, secretID: identifier(2), name: "n", datacenter: "dc1", httpAddress: "")
    if offering {
      description.volumes = [NodeVolume(name: "data", path: "/d", isReadOnly: false, id: volume.config.id)]
    }
    description.gcVolumesOnNodeGC = takingVolumesAlong
    var entry = [MessageType.nodeRegister.rawValue]
    description.encodeRegister(WriteRequest(), into: &entry)
    state.apply(state.lastIndex + 1, entry)
  }

  private var stored: HostVolume? { state.hostVolume(volume.key) }

  @Test mutating func `of two decisions about its mirror only the first counts, and no other write undoes that`() {
    func decide(_ phase: VolumeMirror.Phase, after former: VolumeMirror) -> ApplyResult {
      var decided = volume
      decided.mirror = former.next(phase, at: WallTime(unixNanoseconds: 1))
      var upsert = VolumeUpsert(decided)
      upsert.changesOnlyMirror = true
      return apply(.hostVolumeUpsert, upsert)
    }
    #expect(decide(.equal, after: VolumeMirror()) == .done)
    let equal = stored?.mirror ?? VolumeMirror()
    #expect(decide(.alone, after: equal) == .done)
    #expect(decide(.handingOver, after: equal) != .done)
    volume.mirror = equal
    volume.config.bytes = 5
    #expect(apply(.hostVolumeUpsert, VolumeUpsert(volume)) == .done)
    #expect(stored?.mirror?.phase == .alone && stored?.config.bytes == 5)
    volume.config.nodeID = identifier(3)
    #expect(apply(.hostVolumeUpsert, VolumeUpsert(volume)) == .failed(.refused("its mirror has changed; try again")))
  }

  @Test mutating func `its state follows what its node offers`() throws {
    #expect(stored?.state == HostVolume.pending)
    register(offering: true)
    #expect(stored?.state == HostVolume.ready)
    #expect(state.profile(of: try NodeID(node))?.dynamicVolumes["data"] == VolumeAvailability(volume))
    #expect(
      state.profile(of: try NodeID(node), withholding: [volume.config.id])?.dynamicVolumes["data"]
        == VolumeAvailability(volume, isWithheld: true))
    register(offering: false)
    #expect(stored?.state == HostVolume.unavailable)
  }

  @Test(arguments: [false, true]) mutating func `it outlives its node unless that says otherwise`(goes: Bool) {
    register(offering: true, takingVolumesAlong: goes)
    apply(.nodeBatchDeregister, NodeBatchDeregistration([node]))
    #expect(stored?.state == (goes ? nil : HostVolume.unavailable))
  }

  @Test mutating func `it needs its node and its namespace`() {
    var (homeless, nameless) = (volume, volume)
    (homeless.config.nodeID, nameless.config.namespace) = (identifier(3), "gone")
    #expect(apply(.hostVolumeUpsert, VolumeUpsert(homeless)) != .done)
    #expect(apply(.hostVolumeUpsert, VolumeUpsert(nameless)) != .done)
    #expect(state.hostVolumes.count == 1)
  }

  @Test mutating func `it is deleted in its own namespace only`() {
    var deletion = VolumeDeletion()
    (deletion.namespace, deletion.volumeID) = ("other", volume.config.id)
    apply(.hostVolumeDelete, deletion)
    #expect(stored != nil)
    deletion.namespace = "default"
    apply(.hostVolumeDelete, deletion)
    #expect(stored == nil && !state.hasUnsupportedData)
  }
}
