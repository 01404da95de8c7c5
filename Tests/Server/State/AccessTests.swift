import ACL
import ACLRecords
import Base
import Foundation
import Testing
import Wire

@testable import State

/// The corpus has the ACL entries of a Nomad 1.11.3 server's log, and the ACL records of its snapshot at index 26.
@Suite struct AccessTests {
  private var state = StateStore()
  private var watches = WatchTable()

  private static func lines(_ name: String) throws -> [(index: UInt64, bytes: [UInt8])] {
    let file = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Corpus/\(name).txt")
    return try String(contentsOf: file, encoding: .utf8).split(separator: "\n").map { line in
      let words = line.split(separator: " ")
      return (UInt64(words[0]) ?? 0, bytes(String(words[words.count - 1])))
    }
  }

  @discardableResult
  private mutating func replay(_ indexes: ClosedRange<UInt64>) throws -> [ApplyResult] {
    try Self.lines("access-log").filter { indexes.contains($0.index) }.map {
      state.apply(index: $0.index, $0.bytes.bytes, waking: &watches)
    }
  }

  @discardableResult
  private mutating func write<Object: StoredACLObject>(_ objects: Object...) -> ApplyResult {
    let entry = [Object.storage.upsert.rawValue] + ACLUpsert(objects).packed
    return state.apply(index: state.lastIndex + 1, entry.bytes, waking: &watches)
  }

  private let secret = "ad442c24-bdcb-4537-8782-38f8c1261c67"

  @Test mutating func `Nomad's log gives Nomad's snapshot`() throws {
    #expect(try replay(1...26).allSatisfy { $0 == .done })
    let snapshot = [0x80] + (try Self.lines("access-snapshot")).flatMap(\.bytes)
    var restored = try StateStore(snapshot: snapshot.bytes, index: 26)
    // Nomad leaves the parsed rules in a policy that it has once shown.
    var shown = try #require(restored.access.policies["j"])
    shown.parsedRules = Encoded()
    restored.access.replace("j", with: shown)
    #expect(restored == state && state.access.tokens.count == 5 && state.bootstrapIndex == 8)
    #expect(!state.hasUnsupportedData && state.canSnapshot)
    let again = try StateStore(snapshot: state.encodedSnapshot().bytes, index: 26)
    #expect(again == state)
    #expect(again.access.rights(of: try #require(again.access.token(secret: secret))).allows(.read, on: .node))
  }

  @Test mutating func `fallback hashes are Nomad's`() throws {
    try replay(1...26)
    func count<Object>(_ table: ACLTable<Object>) -> Int { table.filter { $0.hash == $0.fallbackHash }.count }
    let access = state.access
    #expect(count(access.tokens) == 5 && count(access.policies) == 3)
    #expect(count(access.roles) == 2 && count(access.bindingRules) == 1)
    var long = ACLPolicy()
    long.rules = String(repeating: "x", count: 256)
    let hash = long.fallbackHash
    #expect(Base64.encode(hash.bytes) == "y51GgCK5MNUtpNmwIm75yZfgrMEZ7rCK/vuCGbxTlys=")
  }

  @Test mutating func `deletions take rights away and make events without secrets`() throws {
    watches.eventBuffer.capacity = 100
    try replay(1...26)
    let token = try #require(state.access.token(secret: secret.uppercased()))
    _ = watches.watch(.access(.roles), WaiterID(number: 1))
    #expect(try replay(27...29) == [.done, .failed(.refused("ACL auth method not found")), .done])
    #expect(!state.access.rights(of: token).allows(.read, on: .node) && watches.hasWoken)
    try replay(30...31)
    #expect(state.access.token(secret: secret) == nil)
    #expect(state.access.oneTimeToken(secret: "debf40f2-b50c-d172-2630-752b23a652b0") == nil)
    let lines = watches.eventBuffer.positions.compactMap { watches.eventBuffer[$0] }
    #expect(lines.suffix(4).map(\.type) == ["BindingRule", "Role", "Policy", "Token"].map { "ACL\($0)Deleted" })
    let payloads = lines.flatMap(\.events).map { String(decoding: $0.payload.packed, as: UTF8.self) }.joined()
    #expect(payloads.contains(token.accessorID) && !payloads.contains(secret))
  }

  @Test mutating func `a second bootstrap needs the index of the first`() throws {
    try replay(8...8)
    var message = ACLBootstrap()
    message.token.accessorID = "second"
    for (reset, isDone) in [(0, false), (7, false), (8, true), (8, false)] as [(UInt64, Bool)] {
      message.resetIndex = reset
      let entry = [MessageType.aclBootstrap.rawValue] + message.packed
      #expect((state.apply(index: state.lastIndex + 1, entry.bytes, waking: &watches) == .done) == isDone)
    }
    #expect(state.bootstrapIndex == 11)
  }

  @Test mutating func `a policy bound to a task counts for no other`() throws {
    try replay(1...26)
    var policy = try #require(state.access.policies["j"])
    policy.rules = #"agent { policy = "read" }"#
    write(policy)
    let own = TaskScope(namespace: "default", job: "a", group: "g", task: "t")
    #expect(state.access.rights(of: own).allows(.read, on: .agent))
    for part in [\TaskScope.namespace, \.job, \.group, \.task] {
      var other = own
      other[keyPath: part] = "x"
      #expect(!state.access.rights(of: other).allows(.read, on: .agent))
    }
    policy.job = nil
    write(policy)
    #expect(!state.access.rights(of: own).allows(.read, on: .agent))
  }

  @Test mutating func `a policy that cannot be read leaves its tokens nothing`() throws {
    try replay(1...26)
    var policy = try #require(state.access.policies["j"])
    policy.rules = "node {"
    #expect(write(policy) == .done)
    #expect(!state.access.rights(of: try #require(state.access.token(secret: secret))).allows(.read, on: .node))
  }

  @Test mutating func `a refused entry changes nothing`() throws {
    try replay(1...26)
    let before = state.access
    var (fine, clashing) = (ACLRole(), ACLRole())
    (fine.id, fine.name, clashing.id, clashing.name) = ("1", "new", "2", "r")
    #expect(write(fine, clashing) == .failed(.refused("ACL role with name r already exists")))
    #expect(state.access == before)
  }
}
