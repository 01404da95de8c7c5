import Base
import State
import Testing
import Wire

@Suite struct CatalogTablesTests {
  private func entry(_ type: MessageType, _ fill: (inout FieldMap) -> Void) -> [UInt8] {
    var message = FieldMap()
    fill(&message)
    return [type.rawValue] + message.encoded
  }

  @Test func `records and their unknown fields survive a snapshot`() throws {
    var state = StateStore()
    let record = FieldMap(texts: ["ID": "1", "Name": "edge", "ServiceName": "web", "Future": "kept"])
    state.apply(2, entry(.serviceUpsert) { $0.set("Services", maps: [record]) })
    state.apply(3, entry(.serviceUpsert) { $0.set("Services", maps: [record]) })
    state.apply(4, entry(.nodePoolUpsert) { $0.set("NodePools", maps: [record]) })
    state.apply(5, entry(.scalingEvent) { $0.set("ScalingEvent", map: record) })
    #expect(state.index(ofCatalog: .services) == 2, "registering the same again changes nothing")
    let restored = try StateStore(snapshot: state.encodedSnapshot(), at: 5)
    #expect(restored == state)
    #expect(try restored.services.first?.fields.text("Future") == "kept")
  }

  @Test func `a root key that only a key service can unwrap is foreign`() throws {
    var state = StateStore()
    var key = FieldMap(texts: ["KeyID": "1", "State": "active"])
    key.set("WrappedKeys", maps: [FieldMap(texts: ["Provider": "awskms"])])
    state.apply(2, entry(.rootKeyUpsert) { $0.set("WrappedRootKeys", map: key) })
    #expect(state.foreignTables == .variables)
    #expect(try StateStore(snapshot: state.encodedSnapshot(), at: 2).foreignTables == .variables)
  }
}
