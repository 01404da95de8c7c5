import Base
import Foundation
import JSON
import Wire
import Workload

/// One recorded scenario: see `Corpus/README.md`.
struct Scenario: Sendable {
  let id: String
  let json: JSONValue

  static let all: [Scenario] = {
    let file = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Corpus/scheduling.jsonl")
    let lines = ((try? Data(contentsOf: file)) ?? Data()).split(separator: 10)
    return lines.compactMap { line in
      guard let json = try? JSONValue(parsing: [UInt8](line)), let id = json["id"]?.string else { return nil }
      return Scenario(id: id, json: json)
    }
  }()
}

extension SchedulerSettings {
  init(json: JSONValue?) {
    var bytes: [UInt8] = []
    json?.pack(into: &bytes)
    self.init(try? SchedulerConfiguration(decoding: bytes.bytes))
  }
}

extension NodeProfile {
  /// `json` specifies what differs from a node with 4000 MHz and 8192 MB.
  init(name: String, number: Int, _ json: JSONValue) {
    self.init(id: RecordID(high: UInt64(number), low: 1), name: name)
    datacenter = json["dc"]?.string ?? "dc1"
    pool = json["pool"]?.string ?? "default"
    nodeClass = json["class"]?.string ?? ""
    status = .ready
    attributes = [
      "kernel.name": "linux", "cpu.arch": "amd64", "nomad.version": "2.0.5", "nomad.service_discovery": "true",
      "os.signals": "SIGHUP,SIGINT,SIGKILL,SIGTERM", "unique.hostname": name,
    ]
    for (name, value) in json["attr"]?.members ?? [] { attributes[name] = value.string }
    for (name, value) in json["meta"]?.members ?? [] { meta[name] = value.string }
    drivers = ["exec": true]
    if let given = json["drivers"] { drivers = NameMap(given.members.map { (name: $0.0, value: $0.1.bool ?? true) }) }
    for name in drivers.names { attributes["driver.\(name)"] = "1" }
    for (name, isReadOnly) in json["volumes"]?.members ?? [] { hostVolumes[name] = isReadOnly.bool }
    resources = NodeResources(json)
  }
}

extension NodeResources {
  fileprivate init(_ json: JSONValue) {
    self.init()
    cpu = json["cpu"]?.integer ?? 4000
    coreCount = Int(json["cores"]?.integer ?? 4)
    cores = (0..<UInt16(coreCount)).map { $0 }
    memoryMB = json["mem"]?.integer ?? 8192
    diskMB = json["disk"]?.integer ?? 100_000
    let reserved = json["reserved"]
    reservedCPU = reserved?["cpu"]?.integer ?? 0
    reservedMemoryMB = reserved?["mem"]?.integer ?? 0
    reservedDiskMB = reserved?["disk"]?.integer ?? 0
    reservedCores = (reserved?["cores"]?.array ?? []).compactMap { $0.integer.map(UInt16.init) }
    reservedPorts = PortRanges(reserved?["ports"]?.string ?? "")
    networkModes = json["bridge"]?.bool == false ? ["host"] : ["host", "bridge"]
    addresses = (json["addresses"] ?? ["default": "10.0.0.1"]).members.map {
      Address(alias: $0.0, address: $0.1.string ?? "")
    }
    if let ends = json["dynamic"]?.array?.compactMap(\.integer), ends.count == 2 {
      dynamicPorts = Int(ends[0])...Int(ends[1])
    }
    allocationCountMax = Int(json["max"]?.integer ?? 0)
    for (name, stock) in json["devices"]?.members ?? [] {
      var devices = Devices()
      let parts = name.split(separator: "/").map(String.init)
      devices.kind = DeviceKind(vendor: parts[0], type: parts[1], name: parts[2])
      devices.ids = (stock["ids"]?.members ?? []).filter { $0.1.bool == true }.map(\.0)
      for (name, value) in stock["attr"]?.members ?? [] {
        if let text = value.string {
          devices.attributes[name] = .text(text)
        } else if let pair = value.array, let number = pair.first?.number {
          devices.attributes[name] = .number(number, unit: pair.last?.string ?? "")
        } else if let number = value.number {
          devices.attributes[name] = .number(number, unit: "")
        }
      }
      self.devices.append(devices)
    }
  }
}

extension JSONValue {
  var members: [(String, JSONValue)] { object?.members.map { ($0.name, $0.value) } ?? [] }
}
