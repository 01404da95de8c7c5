import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// What a job leaves behind: versions with their files and tags, and events.
@Suite struct HistoryTests {
  private let server: LoneServer
  private let stream = LocalStreamID(number: 1)

  init() throws { server = try LoneServer() }

  @Test func `a tagged version and its file outlive later versions and garbage collection`() throws {
    func source(_ version: JSONValue) throws -> String? {
      try server.call(.jobGetJobSubmission, ["JobID": "web", "Version": version])["Submission"]?["Source"]?.string
    }
    for number in 0...1 { try server.run(source: "v\(number)") }
    _ = try server.call(.jobTagVersion, ["JobID": "web", "Name": "good", "Tag": [:], "Latest": true])
    #expect(
      try server.refusal(.jobTagVersion, ["JobID": "web", "Name": "good", "Tag": [:]]).contains("already exists"))
    for number in 2...8 { try server.run(source: "v\(number)") }
    _ = try server.call(.jobRevert, ["JobID": "web", "JobVersion": 1])
    _ = try server.call(.jobDeregister, ["JobID": "web"])
    _ = try server.call(.systemGarbageCollect, [:])
    #expect(server.state.versions(of: JobKey(id: "web")).map(\.version) == [10, 9, 8, 7, 6, 5, 1])
    #expect(try [source(0), source(1), source(8), source(10)] == [nil, "v1", "v8", "v1"])
    _ = try server.call(.jobTagVersion, ["JobID": "web", "Name": "good"])
    _ = try server.call(.systemGarbageCollect, [:])
    #expect(try source(1) == nil)
  }

  @Test func `tags, files, locks, keys and identities survive a snapshot`() throws {
    try server.addNode()
    try server.run(task: ["Identity": ["Env": true]], group: ["Scaling": ["Max": 3]], source: "first")
    _ = try server.call(.jobTagVersion, ["JobID": "web", "Name": "good", "Tag": [:]])
    _ = try server.call(.variablesApply, ["Op": "lock-acquire", "Var": ["Path": "a"]])
    _ = try server.call(.keyringRotate, ["Full": true])
    for number in 0...7 {
      let bytes = server.state.encodedSnapshot()
      let restored = try StateStore(snapshot: bytes.bytes, index: server.state.lastIndex)
      #expect(restored.digest() != nil && restored.digest() == server.state.digest())
      try server.run(source: "v\(number)")
      if number == 6 { _ = try server.call(.jobTagVersion, ["JobID": "web", "Name": "good"]) }
    }
    #expect(server.state.rootKeys.map(\.state).sorted() == ["active", "inactive"])
  }

  @Test func `a silent node is disconnected until lost_after has passed`() throws {
    try server.addNode()
    let id = try server.run(group: ["Disconnect": ["LostAfter": 600_000_000_000]])
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": "running"]]])
    for (node, allocation) in [("disconnected", ClientStatus.unknown), ("down", .lost)] {
      server.pass(.minutes(6))
      #expect(try server.call(.nodeGetNode, ["NodeID": LoneServer.nodeID])["Node"]?["Status"]?.string == node)
      #expect(server.allocation?.clientStatus == allocation)
    }
  }

  @Test func `a finished job stays dead when its evaluations are deleted`() throws {
    try server.addNode()
    let id = try server.run(type: "batch")
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": "complete"]]])
    let key = JobKey(id: "web")
    var entry = [MessageType.evaluationDelete.rawValue]
    WorkDeletion(evaluations: server.state.evaluations(of: key).map(\.id), allocations: [])
      .pack(WriteRequest(region: "global"), into: &entry)
    server.drive { $0.proposeRawEntry(entry, at: $1, effects: &$2) }
    #expect(server.state.evaluations(of: key).isEmpty && server.state.job(key)?.status == "dead")
  }

  // MARK: Events

  private func subscribe(to topic: String, _ key: String) {
    var request = EncodedFields("Topics", [topic: [key]])
    request.append("Region", "global")
    server.drive { $0.openStream(stream, .eventStream, request: request.packed, at: $1, effects: &$2) }
  }

  /// The events after the first heartbeat; the test server leaves them in MessagePack.
  private func received() throws -> [String] {
    let bytes = server.streamed
    var reader = MessagePackReader(bytes.bytes)
    _ = try StreamChunk(&reader)
    var events: [String] = []
    while !reader.isAtEnd {
      let piece = try StreamChunk(&reader)
      if let error = piece.error { return events + [error.text] }
      let line = piece.payload
      for event in try line.bytes.field("Events", or: [Encoded<Untyped>]()).map(\.bytes) {
        events.append(try event.bytes.field("Topic", or: "") + " " + event.bytes.field("Type", or: ""))
      }
    }
    return events
  }

  @Test func `a subscriber gets past and future events for its key`() throws {
    try server.addNode()
    try server.run()
    subscribe(to: "*", "web")
    _ = try server.call(.jobDeregister, ["JobID": "web", "Purge": true])
    let events = try received()
    #expect(events.starts(with: ["Job JobRegistered", "Evaluation JobRegistered"]))
    #expect(Set(events).isSuperset(of: ["Job PlanResult", "Allocation PlanResult", "Job JobDeregistered"]))
  }

  @Test func `a slow subscriber misses nothing, and one that would is disconnected`() throws {
    subscribe(to: "NodePool", "*")
    server.drive { $0.pauseStream(stream, true, at: $1, effects: &$2) }
    for _ in 0..<150 { _ = try server.call(.nodePoolUpsertNodePools, ["NodePools": [["Name": "a"]]]) }
    server.drive { $0.pauseStream(stream, false, at: $1, effects: &$2) }
    #expect(try received().count == 150)

    server.drive { $0.pauseStream(stream, true, at: $1, effects: &$2) }
    let pools = Array(repeating: ["Name": "a"], count: 1024)
    let entry = [MessageType.nodePoolUpsert.rawValue] + EncodedFields("NodePools", pools).packed
    for _ in 0...EventBuffer.unreadMax / 1024 + 1 { server.drive { $0.proposeRawEntry(entry, at: $1, effects: &$2) } }
    server.drive { $0.pauseStream(stream, false, at: $1, effects: &$2) }
    #expect(try received().last == "subscription closed by server, client should resubscribe")
  }
}
