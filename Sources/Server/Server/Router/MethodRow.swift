import ACL
import Base
import State
import Wire
import Workload

/// One row of the method table: who answers an RPC, and the function that does. The router has checked the method's
/// permission before any of these functions runs, and turns what they throw into the reply.
enum MethodRow {
  typealias Handler = (inout ServerMachine, borrowing AuthorizedRequest, inout Effects) throws -> Void
  typealias StreamHandler = (inout StreamService, StreamRequest, inout ServerCore, inout Effects) -> Void

  /// Every server answers for itself, whatever region the request names.
  case everyServer(Handler)
  /// The leader, or any server if the caller accepts stale data.
  case anyReplica(ReadRow)
  /// The leader. With `needsRootKey` it first makes the region's root key, if there is none yet.
  case leader(needsRootKey: Bool = false, Handler)
  /// The client agent that the request names by `NodeID`. `as` is the name that the method has on clients.
  case client(as: RPCMethod)
  /// Like `client`, for the client agent that runs the allocation `AllocID`.
  case clientOfAllocation(as: RPCMethod)
  /// The server or client agent that the request names.
  case agent(Handler)
  /// A streaming RPC. Its handler serves it, or relays it to the agent that can.
  case stream(StreamReplies, StreamHandler)
  /// Nomad servers only. If one of them leads, the request is forwarded to it.
  case nomad
  /// No server serves this method; servers only call it on clients.
  case nobody

  var isWrite: Bool { if case .leader = self { true } else { false } }
}

/// How a method reads the replicated state.
struct ReadRow {
  /// This server cannot answer if these tables hold Nomad data that nomadd does not model.
  var unsupportedTables = UnsupportedTables.none
  var traits: Traits = []
  let prepare: (borrowing AuthorizedRequest, ServerCore) throws -> PreparedRead

  struct Traits: OptionSet {
    let rawValue: UInt8

    /// An empty answer from a lagging state would be harmful. Implied by `unsupportedTables`.
    static let needsCurrentState = Traits(rawValue: 1)
    /// A client stops tasks or renders templates based on the answer.
    static let affectsRunningTasks = Traits(rawValue: 2)
    /// The leader first makes the region's root key, if there is none yet.
    static let needsRootKey = Traits(rawValue: 4)
    /// A server that has no leader and has not caught up since its start (`lacksState`) cannot resolve tokens, so it
    /// treats the caller as anonymous.
    static let ignoresTokenWithoutState = Traits(rawValue: 8)
    /// The read helps to diagnose an outage, so even a server that `lacksState` answers it.
    static let isDiagnostic = Traits(rawValue: 16)
  }
}

/// A read that is ready to be answered: what a blocking query waits for, and how to make the reply.
struct PreparedRead {
  /// Nil if the read never blocks.
  var topic: WatchTopic?
  /// The index at which the answer last changed.
  var index: UInt64 = 0
  /// Whether the query waits for `topic`; nil if that follows from `index`.
  var blocks: Bool?
  /// Whether the reply is expensive enough to be built on a worker thread.
  var isLong: () -> Bool = { false }
  /// Whether a follower should forward the read to the leader even if the caller accepts stale data.
  var prefersLeader = false
  /// If not empty, the allocations to send to a client once their workload identities are signed; `content` is then not
  /// used.
  var unsignedAllocations: [Allocation] = []
  /// The position in the catalog from which the caller would take the changes as a stream, instead of this reply.
  var subscription: UInt64?
  let content: Content

  /// Makes the reply, on any thread, so it works on a copy of the state.
  enum Content: Sendable {
    case whole(@Sendable (QueryMeta) throws -> [UInt8])
    /// A list that can be sent in chunks.
    case rows(@Sendable () throws -> Rows)

    func reply(_ meta: QueryMeta) throws -> [UInt8] {
      switch self {
      case .whole(let encode): try encode(meta)
      case .rows(let select): try select().reply(meta) ?? []
      }
    }
  }
}

extension PreparedRead {
  /// A reply that `encode` builds as a single message.
  init(
    topic: WatchTopic? = nil, index: UInt64 = 0, isLong: @escaping () -> Bool = { false },
    encode: @escaping @Sendable (QueryMeta) throws -> [UInt8]
  ) {
    self.init(topic: topic, index: index, isLong: isLong, content: .whole(encode))
  }

  /// A reply that is one list.
  static func list(
    _ topic: WatchTopic?, index: UInt64, isLong: @autoclosure @escaping () -> Bool,
    _ rows: @escaping @Sendable () throws -> Rows
  ) -> PreparedRead {
    PreparedRead(topic: topic, index: index, isLong: isLong, content: .rows(rows))
  }

  /// A reply of these fields and those of `QueryMeta`.
  init(
    _ topic: WatchTopic?, index: UInt64, isLong: @autoclosure @escaping () -> Bool = false,
    _ fields: @escaping @Sendable () throws -> EncodedFields
  ) {
    self.init(topic: topic, index: index, isLong: isLong) { meta in
      var fields = try fields()
      var meta = meta
      var reply = [UInt8]()
      reply.reserveCapacity(fields.bytes.count + 64)
      Fields.write(into: &reply) { field in
        field.rest(&fields)
        field.embed(&meta)
      }
      return reply
    }
  }

  /// A complete reply that never blocks.
  init(of reply: some WireValue) { self.init { [bytes = reply.packed] _ in bytes } }
}

/// A write that becomes one log entry.
struct PreparedWrite {
  let type: MessageType
  /// The records (job, node, ...) that the write depends on. It waits while a pending entry changes one of them.
  var needs: [PendingWrites.Subject] = []
  /// The records that the write changes. Later writes that depend on them wait until it is applied.
  var changes: [PendingWrites.Subject] = []
  var answer = ProposalAnswer.writeMeta
  /// Checks the request, and returns the log message.
  let message: () throws -> EncodedFields
}

/// The common forms of rows.
extension MethodRow {
  /// Every server answers from its local state.
  static func status(_ reply: @escaping (ServerCore) -> some WireValue) -> MethodRow {
    .everyServer { server, request, effects in server.core.respond(request.caller, &effects, with: reply(server.core)) }
  }

  /// The leader answers with a function that needs no subsystem's state.
  static func leader(
    needsRootKey: Bool = false,
    _ handle: @escaping (borrowing AuthorizedRequest, inout ServerCore, inout Effects) throws -> Void
  ) -> MethodRow {
    .leader(needsRootKey: needsRootKey) { (server: inout ServerMachine, request, effects) in
      try handle(request, &server.core, &effects)
    }
  }

  /// A read of the replicated state. This server does not answer it if `tables` hold data that nomadd does not support.
  static func read(
    of tables: UnsupportedTables = [], with traits: ReadRow.Traits = [],
    _ prepare: @escaping (StateQuery) throws -> PreparedRead
  ) -> MethodRow {
    .anyReplica(
      ReadRow(unsupportedTables: tables, traits: traits) { request, core in try prepare(StateQuery(request, core)) })
  }

  /// A read whose request has fields of its own.
  static func read<Body: Record>(
    of tables: UnsupportedTables = [], with traits: ReadRow.Traits = [],
    _ prepare: @escaping (Body, StateQuery) throws -> PreparedRead
  ) -> MethodRow {
    .anyReplica(
      ReadRow(unsupportedTables: tables, traits: traits) { request, core in
        try prepare(Body(decoding: request.body), StateQuery(request, core))
      })
  }

  /// A read that waits for any change to one table of the state store.
  static func read(
    _ table: CatalogTable, of tables: UnsupportedTables = [], with traits: ReadRow.Traits = [],
    isLong: @escaping (StateQuery) -> Bool = { _ in false },
    _ fields: @escaping @Sendable (StateQuery) throws -> EncodedFields
  ) -> MethodRow {
    read(of: tables, with: traits) { query in
      PreparedRead(.catalog(table), index: query.state.index(ofCatalog: table), isLong: isLong(query)) {
        try fields(query)
      }
    }
  }

  static func write(_ prepare: @escaping (StateQuery) throws -> PreparedWrite) -> MethodRow {
    .leader { server, request, effects in
      let prepared = try prepare(StateQuery(request, server.core))
      if server.core.deferIfWritePending(request, until: prepared.needs, &effects) { return }
      let previousIndex = server.core.region.raft.lastLogIndex
      let message = try prepared.message()
      let entry = try server.core.entry(prepared.type, message)
      server.core.propose(entry, prepared.answer, request.caller, &effects)
      if server.core.region.raft.lastLogIndex > previousIndex { server.core.recordChange(to: prepared.changes) }
    }
  }
}
