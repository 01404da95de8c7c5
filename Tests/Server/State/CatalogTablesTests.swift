import Base
import State
import Testing
import Wire
import Workload

@Suite struct CatalogTablesTests {
  private func entry(_ type: MessageType, _ name: StaticString, _ value: some WireValue) -> [UInt8] {
    [type.rawValue] + EncodedFields(name, value).packed
  }

  @Test func `records and their unknown fields survive a snapshot`() throws {
    var state = StateStore()
    let record = ["ID": "1", "Name": "edge", "ServiceName": "web", "Future": "kept"]
    state.apply(2, entry(.serviceUpsert, "Services", [record]))
    state.apply(3, entry(.serviceUpsert, "Services", [record]))
    state.apply(4, entry(.nodePoolUpsert, "NodePools", [record]))
    state.apply(5, entry(.scalingEvent, "ScalingEvent", record))
    #expect(state.index(ofCatalog: .services) == 2, "registering the same again changes nothing")
    let restored = try StateStore(snapshot: state.encodedSnapshot(), at: 5)
    #expect(restored == state)
    #expect(try Value(restored.services.first.packed)["Future"]?.string == "kept")
  }

  @Test func `a root key that only a key service can unwrap is foreign`() throws {
    var state = StateStore()
    var key = EncodedFields("KeyID", "1")
    key.append("State", "active")
    key.append("WrappedKeys", [["Provider": "awskms"]])
    state.apply(2, entry(.rootKeyUpsert, "WrappedRootKeys", key))
    #expect(state.unsupportedTables == .variables)
    #expect(try StateStore(snapshot: state.encodedSnapshot(), at: 2).unsupportedTables == .variables)
  }
}
