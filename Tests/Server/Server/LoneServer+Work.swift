import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// One node and one job, `web`.
extension LoneServer {
  static let nodeID: JSONValue = "11111111-2222-4333-8444-555555555555"
  static let secret: JSONValue = "99999999-2222-4333-8444-555555555555"

  @discardableResult
  func addNode(
    isOurs: Bool = false, token: String = "", attributes more: JSONObject = [:], volumes: JSONValue = .null
  ) throws -> JSONObject {
    var attributes: JSONObject = ["kernel.name": "linux", "driver.raw_exec": "1", "nomad.version": "2.0.5"]
    for member in more.members { attributes[member.name] = member.value }
    if isOurs {
      attributes[NodeAttribute.nomaddMarker.name] = "1"
      attributes[VolumeOrder.probeAttribute.name] = "1"
    }
    let resources: JSONValue = ["Cpu": ["CpuShares": 4000], "Memory": ["MemoryMB": 4000], "Disk": ["DiskMB": 10000]]
    let node: JSONValue = [
      "ID": Self.nodeID, "SecretID": Self.secret, "Name": "box", "Datacenter": "dc1", "Status": "ready",
      "Attributes": .object(attributes), "NodeResources": resources, "HostVolumes": volumes,
      "Drivers": ["raw_exec": ["Detected": true, "Healthy": true]],
    ]
    return try call(.nodeRegister, ["Node": node, "AuthToken": .string(token)])
  }

  /// Registers the job with additional fields, and returns the ID of an allocation.
  @discardableResult
  func run(
    count: JSONValue = 1, task: JSONObject = [:], group: JSONObject = [:], source: String = "",
    type: JSONValue = "service"
  ) throws
    -> JSONValue
  {
    var (task, group) = (task, group)
    task.members += (["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]] as JSONObject).members
    group.members += (["Name": "g", "Count": count, "Tasks": [.object(task)]] as JSONObject).members
    let job: JSONValue = [
      "ID": "web", "Name": "web", "Type": type, "Meta": ["source": .string(source)], "TaskGroups": [.object(group)],
    ]
    _ = try call(.jobRegister, ["Job": job, "Submission": ["Source": .string(source)]])
    pass(.seconds(1))
    return allocation.map { .string("\($0.id)") } ?? .null
  }

  var allocation: Allocation? { state.allocations(of: JobKey(id: "web")).first }

  func refusal(_ method: RPCMethod, _ fields: JSONObject) throws -> String {
    try #require(throws: RPCErrorMessage.self) { try call(method, fields) }.text
  }
}
