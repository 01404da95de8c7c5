import Base
import CSI
import State
import Testing
import Wire
import Workload

@Suite struct CSITablesTests {
  /// The states of the release are those that a leader of Nomad 1.11.3 wrote for one allocation.
  @Test func `a claim keeps out a second writer and a removal until it is free, also in a snapshot`() throws {
    var state = StateStore()
    var watches = WatchTable()
    var request = CSIRequest()
    let key = ScopedName("v", in: "default")
    request.volumes = [CSIVolume()]
    request.volumes[0].key = key
    request.volumeIDs = [key.name]
    request.namespace = key.namespace
    func apply(_ type: MessageType, _ body: [UInt8]) {
      let entry = [type.rawValue] + body
      state.apply(index: state.lastIndex + 1, entry.bytes, waking: &watches)
    }
    func change(_ allocation: String, to next: CSIClaim.State) {
      var claim = CSIClaim()
      claim.allocationID = allocation
      claim.accessMode = next == .taken ? "single-node-writer" : ""
      claim.writes = true
      claim.state = next
      apply(.csiVolumeClaim, CSIClaimChange(claim, on: key).packed)
    }
    for next in [CSIClaim.State.taken, .unmounting, .unmounted, .unmounting, .unmounted] {
      apply(.csiVolumeRegister, request.packed)
      change("first", to: next)
      change("second", to: .taken)
      apply(.csiVolumeDeregister, request.packed)
      #expect(state.csi[key]?.claims.mapValues { $0.state } == ["first": next])
      let snapshot = state.encodedSnapshot()
      #expect(try StateStore(snapshot: snapshot.bytes, index: state.lastIndex) == state)
    }
    for late in [CSIClaim.State.free, .free, .unmounted] { change("first", to: late) }
    apply(.csiVolumeDeregister, request.packed)
    #expect(state.csi[key] == nil && !state.hasUnsupportedData)
  }
}
