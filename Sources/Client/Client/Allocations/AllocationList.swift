import Base
import Wire
import Workload

/// The answer to `Node.GetClientAllocs`: every allocation of this node, with the index at which it last changed for its
/// client.
struct AllocationList: Record, Sendable {
  var meta = QueryMeta()
  /// Nil when the answer lacks the field, which is not the same as an empty list.
  var allocations: [AllocationID: UInt64]?
  /// Sent only by nomadd's servers, and only if their epoch differs from the one that the client knows.
  var digest: NodeDigest?
  /// By allocation ID.
  var migrateTokens: NameMap<String> = [:]

  mutating func declare(_ field: inout Fields) {
    field.converted(
      ReplyField.allocs.name, allocations.map { Pairs($0.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }) }
    ) {
      allocations = Dictionary($0?.list ?? []) { _, last in last }
    }
    field("Digest", &digest)
    field.embed(&meta)
    field("MigrateTokens", &migrateTokens)
  }
}
