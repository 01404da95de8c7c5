import Base
import Wire
import Workload

/// The answer to `Node.GetClientAllocs`: every allocation of this node, with the index at which it last changed for its
/// client.
struct AllocationList: Sendable {
  var meta = QueryMeta()
  /// Nil when the answer lacks the field, which is not the same as an empty list.
  var allocations: [AllocationID: UInt64]?
  var migrateTokens = DriverValue.null

  init(_ reader: inout MessagePackReader) throws(WireError) {
    for _ in 0..<(try reader.readMapHeader()) {
      let key = try reader.readRaw()
      if try meta.decode(field: key, from: &reader) { continue }
      guard key.equals("Allocs") else {
        if key.equals("MigrateTokens") { migrateTokens = try DriverValue(&reader) } else { try reader.skip() }
        continue
      }
      var list: [AllocationID: UInt64] = [:]
      for _ in 0..<(try reader.readMapHeader()) {
        guard let id = AllocationID(try reader.readString()) else { throw .malformed }
        list[id] = try reader.readUInt64()
      }
      allocations = list
    }
  }
}
