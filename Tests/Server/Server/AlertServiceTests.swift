import Base
import Diagnostics
import JSON
import RPC
import Server
import Synchronization
import Testing
import Wire

@Suite struct AlertServiceTests {
  private final class Inbox: AlertReceiver {
    private let messages = Mutex<[String]>([])
    let isUp = Atomic(true)

    var texts: [String] { messages.withLock { $0 } }

    func deliver(_ message: AlertMessage) -> Result<String, RPCErrorMessage> {
      guard isUp.load(ordering: .relaxed) else { return .failure(RPCErrorMessage("down")) }
      messages.withLock { $0.append(message.text) }
      return .success("taken")
    }
  }

  private let record: JSONObject = ["Path": "nomadd/alerts"]

  @Test func `only what the receiver has taken is recorded, and only management reads the record`() throws {
    let inbox = Inbox()
    inbox.isUp.store(false, ordering: .relaxed)
    let server = try LoneServer.withACLs { $0.alertReceiver = inbox }
    server.pass(.minutes(1))
    #expect(try server.call(.variablesRead, record)["Data"] == .null)
    #expect(server.metrics().contains("nomad_alerts_failed_deliveries 3\n"))

    inbox.isUp.store(true, ordering: .relaxed)
    server.pass(.minutes(5))
    #expect(inbox.texts.count == 1 && inbox.texts.joined().hasPrefix("warning Cluster: There is no host yet"))
    #expect(server.metrics().contains("nomad_alerts_failed_deliveries 0\n"))
    #expect(
      try server.call(.variablesRead, record)["Data"]?["Items"]?["announced"]?.string?.contains("no-nodes") == true)
    let reader = try server.token(#"namespace "default" { variables { path "*" { capabilities = ["read"] } } }"#)
    #expect(try !server.denies(.variablesRead, ["Path": "other"], as: reader))
    #expect(try server.denies(.variablesRead, record, as: reader))

    let index = server.state.lastIndex
    server.pass(.minutes(2))
    #expect(server.state.lastIndex == index)
  }

  @Test func `a problem that a restore brings back is announced again`() throws {
    let inbox = Inbox()
    let server = try LoneServer { $0.alertReceiver = inbox }
    func count() -> Int { inbox.texts.count { $0.hasPrefix("warning Cluster: There is no host yet") } }
    server.pass(.minutes(1))
    let start = server.open(.operatorSnapshotSave, [:], as: "").start
    let saved = Array(server.streamed[start...])
    var reader = MessagePackReader(saved.bytes)
    try reader.skip()
    var upload: [UInt8] = []
    StreamChunk.encode(Array(saved[reader.offset...]), isLast: true, into: &upload)
    try server.addNode()
    server.pass(.minutes(3))
    #expect(count() == 1)

    let stream = server.open(.operatorSnapshotRestore, [:], as: "").stream
    server.drive { $0.sendStream(stream, upload, at: $1, effects: &$2) }
    server.pass(.minutes(2))
    #expect(count() == 2)
  }

  @Test(arguments: [false, true]) func `a task that waits for its volume says so`(isMissing: Bool) throws {
    let inbox = Inbox()
    let server = try LoneServer { $0.alertReceiver = inbox }
    let volumes: JSONValue = ["data": ["Name": "data", "Path": "/d"]]
    try server.addNode(volumes: volumes)
    try server.run(group: ["Volumes": ["v": ["Name": "v", "Type": "host", "Source": "data"]]])
    for _ in 0..<24 {
      try server.addNode(volumes: isMissing ? .null : volumes)
      server.pass(.seconds(5))
    }
    #expect(inbox.texts.joined().contains("Its volume data is unavailable") == isMissing)
  }

  @Test func `the metrics count problems, also without a receiver`() throws {
    let server = try LoneServer()
    #expect(server.metrics().contains(#"nomad_health_problems{severity="warning"} 1"#))
    try server.addNode()
    #expect(server.metrics().contains(#"nomad_health_problems{severity="warning"} 0"#))
    try server.run(task: ["Resources": ["MemoryMB": 100_000]])
    let series = #"nomad_health_problem{job="web",kind="unplaced",namespace="default",node_id="",severity="error"} 1"#
    #expect(server.metrics().contains(series))
  }
}
