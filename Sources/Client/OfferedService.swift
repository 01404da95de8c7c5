import Base
import Wire
import Workload

/// A `service` block with the provider "nomad", with its variables replaced and its ports looked up.
struct OfferedService: Hashable, Sendable {
  let id: String
  /// The task is empty for a service of the group.
  let owner: TaskID
  let name: String
  let namespace: String
  let jobID: String
  let tags: [String]
  let address: String
  let port: UInt16
  private(set) var checks: [ServiceCheck] = []

  init(_ block: DriverValue, of task: String, _ preparation: TaskPreparation) throws(TaskFailure) {
    let interpolation = Interpolation(variables: preparation.variables, host: preparation.host)
    let text = { (value: DriverValue) in interpolation.replacing(value.string) }
    let label = text(block["PortLabel"])
    owner = TaskID(allocation: preparation.allocation.id, task: task)
    name = text(block["Name"])
    id = "_nomad-task-\(owner.allocation)-\(task.isEmpty ? "group-" + preparation.group.name : task)-\(name)-\(label)"
    namespace = preparation.job.specification.key.namespace
    jobID = preparation.job.specification.key.id
    let usesCanaryTags = preparation.allocation.health?.isCanary == true && !block["CanaryTags"].elements.isEmpty
    tags = block[usesCanaryTags ? "CanaryTags" : "Tags"].elements.map(text)
    let custom = text(block["Address"])
    let found = try Self.find(label, mode: block["AddressMode"].string, in: preparation.ports, for: name)
    address = custom.isEmpty ? found.host : custom
    port = found.port
    for check in block["Checks"].elements {
      let (own, mode) = (text(check["PortLabel"]), check["AddressMode"].string)
      var target = try Self.find(own.isEmpty ? label : own, mode: mode, in: preparation.ports, for: name)
      if !custom.isEmpty, mode != "host" { target.host = custom }
      checks.append(try ServiceCheck(check, of: task, host: target.host, port: target.port, text: text))
    }
  }

  private static func find(
    _ label: String, mode: String, in ports: [AllocatedPort], for service: String
  ) throws(TaskFailure) -> (host: String, port: UInt16) {
    guard ["", "auto", "host"].contains(mode) else {
      throw TaskFailure(.validation, "service \"\(service)\": this client does not support address_mode \"\(mode)\"")
    }
    if let port = ports.last(where: { $0.label == label }) { return (port.hostIP, UInt16(clamping: port.value)) }
    guard let number = label.isEmpty ? 0 : UInt16(label) else {
      throw TaskFailure(.validation, "service \"\(service)\": invalid port \"\(label)\": port label not found")
    }
    return ("", number)
  }

  func packRegistration(on host: TaskHost, into bytes: inout [UInt8]) {
    let texts: [(String, String)] = [
      ("ID", id), ("ServiceName", name), ("Namespace", namespace), ("NodeID", host.nodeID),
      ("Datacenter", host.datacenter), ("JobID", jobID), ("AllocID", "\(owner.allocation)"), ("Address", address),
    ]
    bytes.packMapHeader(texts.count + 2)
    for (key, text) in texts {
      bytes.pack(key)
      bytes.pack(text)
    }
    bytes.pack("Tags")
    bytes.pack(tags)
    bytes.pack("Port")
    bytes.pack(signed: Int64(port))
  }
}
