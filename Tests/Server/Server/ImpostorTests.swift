import ACL
import Base
import JSON
import JobRules
import State
import Testing
import Wire
import Workload

@testable import Server

/// What a host that is neither a server nor a client gets from the RPC port.
@Suite struct ImpostorTests {
  private let server: LoneServer
  private let allocation: JSONValue
  private let connection = ConnectionID(number: 1 << 40)
  private let stranger = IPAddress.v4(0x0A02_0001)

  init() throws {
    server = try LoneServer()
    try server.addNode()
    allocation = try server.run()
    server.drive {
      $0.handleAccepted(connection, from: SocketAddress(stranger, port: 1), on: .rpc, at: $1, effects: &$2)
    }
    send([1])
  }

  private func send(_ bytes: [UInt8]) {
    server.drive { $0.handleReceived(connection, bytes.bytes, at: $1, effects: &$2) }
    server.pass(.milliseconds(100))
  }

  private func request(_ method: RPCMethod, _ fields: JSONObject) -> [UInt8] {
    var (bytes, fields) = ([UInt8](), fields)
    fields["Region"] = "global"
    fields["Namespace"] = "default"
    (["Seq": 1, "ServiceMethod": .string(method.name)] as JSONObject).packJob(into: &bytes)
    fields.packJob(into: &bytes)
    return bytes
  }

  private func mayCall(_ method: RPCMethod) -> Bool {
    method.audience == .members && server.machine.core.isMember(stranger, calling: method)
  }

  @Test func `a client reports only on its own node and its allocations`() {
    let report: JSONValue = [["ID": allocation, "ClientStatus": "running"]]
    send(request(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "down"]))
    send(request(.nodeUpdateAllocation, ["Alloc": report]))
    #expect(server.allocation?.clientStatus == .pending)
    send(request(.nodeUpdateAllocation, ["Alloc": report, "AuthToken": LoneServer.secret]))
    #expect(server.allocation?.clientStatus == .running)
  }

  @Test func `acting as a client requires the node's secret`() {
    send(request(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "ready"]))
    send(request(.nodeRegister, ["Node": ["ID": LoneServer.nodeID, "SecretID": "guess"]]))
    #expect([.variablesRead, .variablesList, .jobRegister].map(mayCall) == [false, false, false])
    send(request(.nodeGetClientAllocations, ["NodeID": LoneServer.nodeID, "SecretID": LoneServer.secret]))
    #expect([.variablesRead, .variablesList, .keyringGet].map(mayCall) == [true, true, false])
  }

  @Test func `scaling cannot bypass job_max_count`() throws {
    let text = try server.refusal(.jobScale, ["JobID": "web", "Target": ["Group": "g"], "Count": .integer(.max)])
    #expect(text.contains("job_max_count"))
  }

  @Test func `a caller gains nothing by closing its connection`() {
    let other = ConnectionID(number: connection.number + 1)
    let call = request(.jobDeregister, ["JobID": "web", "Purge": true])
    // A yamux frame that opens a stream, and then one that ends the session.
    var bytes: [UInt8] = [3, 0, 0, 0, 1, 0, 0, 0, 1]
    bytes.append(bigEndian: UInt32(call.count))
    bytes += call + [UInt8](repeating: 0xFF, count: 12)
    server.drive {
      $0.handleAccepted(other, from: SocketAddress(stranger, port: 2), on: .rpc, at: $1, effects: &$2)
      $0.handleReceived(other, bytes.bytes, at: $1, effects: &$2)
    }
    server.pass(.seconds(1))
    #expect(server.state.job(JobKey(id: "web")) != nil)
  }
}
