import Base
import JSON
import JobRules
import Server
import State
import Testing
import Wire
import Workload

/// What is acknowledged can be read back, and everything else is refused.
@Suite struct ReadableStateTests {
  private let server: LoneServer
  private let web = JobKey(id: "web")

  init() throws {
    server = try LoneServer()
    try server.addNode()
  }

  private func restored() throws -> StateStore {
    return try readBack(server.state)
  }

  private func readBack(_ state: StateStore) throws -> StateStore {
    var snapshot = Spool()
    try state.writeSnapshot { snapshot.append($0) }
    return try StateStore(snapshot: snapshot, index: state.lastIndex)
  }

  /// Writes what an earlier release accepted.
  private func write(_ type: MessageType, _ message: JSONObject) {
    var entry = [type.rawValue]
    message.packJob(into: &entry)
    server.drive { $0.proposeRawEntry(entry, at: $1, effects: &$2) }
  }

  @Test func `a scaling event is refused if it is too deep or too long`() throws {
    try server.run()
    func event(_ meta: JSONValue) -> JSONObject { ["JobID": "web", "Target": ["Group": "g"], "Meta": meta] }
    _ = try server.call(.jobScale, event(nested(23)))
    #expect(try restored().scalingEvents(of: web) == server.state.scalingEvents(of: web))
    #expect(try server.refusal(.jobScale, event(nested(24))).contains("24 levels"))
    let long = JSONValue.string(String(repeating: "x", count: 70_000))
    #expect(try server.refusal(.jobScale, event(["a": long])).contains("the limit is 65536"))
  }

  @Test func `a state with a deep event or a huge version is restored and listed`() throws {
    var job = try #require(registration()["Job"]?.object)
    job["Version"] = .unsigned(1 << 63)
    job["Namespace"] = "default"
    write(.jobRegister, ["Job": .object(job)])
    write(
      .scalingEvent, ["JobID": "web", "Namespace": "default", "TaskGroup": "g", "ScalingEvent": ["Meta": nested(30)]])
    #expect(try restored().scalingEvents(of: web)["g"] != nil)
    _ = try server.call(.jobScaleStatus, ["JobID": "web"])
    #expect(try server.call(.jobStatuses, [:])["Jobs"]?.array?.first?["Version"] == .unsigned(1 << 63))
    #expect(try server.call(.searchFuzzySearch, ["Context": "jobs", "Text": "true"])["Matches"]?["commands"] != nil)
    #expect(try server.call(.jobList, ["Filter": "Version != 0"])["Jobs"]?.array?.count == 1)
  }

  @Test func `a record that cannot be decoded is set aside and kept`() throws {
    try server.run()
    var bytes = server.state.encodedSnapshot() + [1]
    (["ID": "odd", "Type": "unheard-of"] as JSONObject).packJob(into: &bytes)
    let state = try StateStore(snapshot: bytes.bytes, index: 1)
    #expect(state.job(web) != nil && state.unreadableCount == 1)
    #expect(try readBack(state).unreadableCount == 1)
  }

  @Test func `fields that servers own are not taken from a caller`() throws {
    let forged: JSONObject = [
      "Version": .integer(.max), "ParentID": "other", "VersionTag": ["Name": "x"], "DispatchIdempotencyToken": "x",
    ]
    _ = try server.call(.jobRegister, registration("web", forged))
    let job = try #require(server.state.job(web))
    #expect(job.version == 0 && job.parentID == "" && job.tagName == nil && job.idempotencyToken == "")
  }

  @Test func `a tag stays with its version`() throws {
    _ = try server.call(.jobRegister, registration())
    _ = try server.call(.jobTagVersion, ["JobID": "web", "Name": "good", "Tag": ["Name": "good"], "Version": 0])
    let read = try #require(try server.call(.jobGetJob, ["JobID": "web"])["Job"])
    _ = try server.call(.jobRegister, ["Job": read])
    _ = try server.call(.jobScale, ["JobID": "web", "Target": ["Group": "g"], "Count": 2])
    #expect(server.state.versions(of: web).map(\.tagName) == [nil, "good"])
  }

  @Test func `a report of the wrong type is refused, and one that is too long loses its events`() throws {
    let id = try server.run()
    func report(_ event: JSONValue) -> JSONObject {
      ["Alloc": [["ID": id, "ClientStatus": "running", "TaskStates": ["t": ["State": "running", "Events": [event]]]]]]
    }
    let text = try server.refusal(.nodeUpdateAllocation, report(["Time": "soon"]))
    #expect(text.contains("TaskStates.t.Events[0].Time must be an integer"))
    _ = try server.call(.nodeUpdateAllocation, report(["Message": .string(String(repeating: "x", count: 2 << 20))]))
    let task = try #require(server.allocation?.taskStates()["t"])
    #expect(task.state == .running && task.events.isEmptyValue)
  }

  @Test func `a report with too many tasks or events is accepted without them`() throws {
    let id = try server.run()
    func report(_ states: JSONObject) -> JSONObject {
      ["Alloc": [["ID": id, "ClientStatus": "running", "TaskStates": .object(states)]]]
    }
    var states = JSONObject()
    for number in 0...1024 { states["t\(number)"] = .object(JSONObject()) }
    _ = try server.call(.nodeUpdateAllocation, report(states))
    let stored = try #require(server.allocation)
    #expect(stored.clientStatus == .running && stored.taskStates().isEmpty)
    let events = JSONValue.array([JSONValue](repeating: .object(JSONObject()), count: 5000))
    _ = try server.call(.nodeUpdateAllocation, report(["t": ["State": "running", "Events": events]]))
    let task = try #require(server.allocation?.taskStates()["t"])
    #expect(task.state == .running && task.events.isEmptyValue)
  }

  @Test func `what describes a node must have its types`() throws {
    let id = try #require(LoneServer.nodeID.string)
    var events = JSONObject()
    events[id] = [["Message": 5]]
    #expect(try server.refusal(.nodeEmitEvents, ["NodeEvents": .object(events)]).contains("Message must be a string"))
    let drain: JSONObject = ["NodeID": LoneServer.nodeID, "DrainStrategy": ["Deadline": 1], "Meta": ["a": [1]]]
    #expect(try server.refusal(.nodeUpdateDrain, drain).contains("Meta.a must be a string"))
    let node: JSONValue = [
      "ID": LoneServer.nodeID, "SecretID": LoneServer.secret, "Name": "box", "Datacenter": "dc1",
      "Attributes": ["a": "b"], "Drivers": ["exec": ["Healthy": "yes"]],
    ]
    #expect(try server.refusal(.nodeRegister, ["Node": node]).contains("Node.Drivers.exec.Healthy"))
  }
}
