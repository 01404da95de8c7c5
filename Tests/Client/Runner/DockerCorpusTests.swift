import Foundation
import HTTP
import Testing
import Workload

@testable import Client
@testable import Runner

/// Compares the containers that we request with those of Nomad 2.0.5. Where only nomadd asks for the operator's
/// consent, which `ConsentTests` covers, it is taken as given.
@Suite struct DockerCorpusTests {
  /// Cases where we differ, and why. Must only shrink.
  private static let known: [String: String] = {
    var known = [
      "args-node-and-job-meta": "conditions inside of texts are not evaluated",
      "config-several-mistakes": "we tell the first mistake only",
      "cpu-hard-limit-period-zero": "on purpose: 0 is the default period, where Nomad sets no limit",
      "cpuset-cpus": "on purpose: the cores are passed on, where Nomad drops them",
      "volumes-escape": "the path leads to a directory of the machine where it was recorded",
    ]
    for name in [
      "host-volume", "host-volume-bidirectional", "host-volume-host-to-task", "host-volume-read-only-group",
      "host-volume-read-only-mount", "host-volume-read-only-node", "host-volume-selinux",
    ] {
      known[name] = "host volumes are not mounted yet"
    }
    return known
  }()

  private static let lines: [JSONValue] = {
    let file = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Corpus/docker.jsonl")
    var text = (try? String(contentsOf: file, encoding: .utf8)) ?? ""
    for label in ["http", "other", "admin"] {
      text = text.replacingOccurrences(of: "PORT_\(label)", with: "\(dynamicPort(label))")
    }
    return text.split(separator: "\n").compactMap { try? JSONValue(parsing: Array($0.utf8)) }
  }()

  @Test func `containers are created as recorded`() {
    var agreeing = 0
    for line in Self.lines {
      let name = line["name"]?.string ?? ""
      let wanted = line["create"].map { Self.text($0) } ?? line["event"]?.string ?? ""
      // The recording has only the title of an error in `config`.
      let ours = Self.result(line).replacing(/(to parse config: \n\t\* [^:]+: ).+/) { "\($0.1)TEXT" }
      // After Nomad's words, our refusals name the setting that gives consent.
      if ours == wanted || ours.hasPrefix(wanted + "; in ") {
        agreeing += 1
        #expect(Self.known[name] == nil, "\(name) agrees now: take it out of the list")
      } else if Self.known[name] == nil {
        Issue.record("\(name)\n  ours:   \(ours)\n  wanted: \(wanted)")
      }
    }
    print("containers: \(agreeing) of \(Self.lines.count) agree")
    #expect(Self.lines.count > 200)
  }

  /// The body, or the error message.
  private static func result(_ line: JSONValue) -> String {
    do throws(TaskFailure) {
      let specification = try specification(line)
      let config = try DockerConfig(specification.config)
      let request = ContainerRequest(
        specification: specification, config: config, settings: try settings(line["agent"]?.string ?? ""),
        directory: TaskDirectory("ROOT", specification.id),
        readFile: { $0 == "SECCOMP" ? "{\"defaultAction\": \"SCMP_ACT_ALLOW\", \"syscalls\": []}" : nil })
      do throws(TaskFailure) { return text(strip(try request.body())) } catch {
        return "Failed to create container configuration for image \"\(config.image)\" (\"IMAGE_ID\"): \(error.text)"
      }
    } catch {
      return error.text
    }
  }

  private static func settings(_ agent: String) throws(TaskFailure) -> DockerSettings {
    var settings = DockerSettings()
    settings.hasSwappiness = true
    settings.cpuTotal = 5192
    settings.coreCount = 2
    if agent != "default" { settings.allowsVolumes = true }
    if agent == "open" {
      settings.allowsPrivileged = true
      settings.allowedCapabilities = ["all"]
      settings.allowedRuntimes.append("io.containerd.runc.v2")
    }
    if agent == "limited" {
      try settings.apply([
        "docker.caps.allowlist": "chown,NET_RAW,cap_kill", "docker.volumes.selinuxlabel": "z",
        "docker.pids_limit": "100",
        "docker.allowed_modes.pid": "host", "docker.allowed_modes.uts": "host", "docker.allowed_modes.userns": "host",
        "docker.allowed_modes.ipc": "shareable", "docker.extra_labels": "*", "docker.logging.max-file": "3",
        "docker.logging.max-size": "1m",
      ])
    }
    return settings
  }

  private static func specification(_ line: JSONValue) throws(TaskFailure) -> TaskSpecification {
    let allocation = AllocationID(high: 1, low: 2)
    var task = TaskSpecification(id: TaskID(allocation: allocation, task: line["task"]?.string ?? ""))
    let name = line["name"]?.string ?? ""
    let parent = name.hasPrefix("dispatch") ? name : ""
    let job = parent.isEmpty ? name : "\(name)/dispatch-1797497160-c0b7b7f1"
    task.labels = [
      "job_id": job, "job_name": job, "namespace": "default", "node_id": "NODE", "node_name": "c",
      "parent_job_id": parent, "task_group_name": "g", "task_name": task.id.task,
    ]
    // For output that is collected, nomadd asks the engine to keep more of it than Nomad does.
    task.keepsLogs = false
    task.user = line["user"]?.string ?? ""
    task.cpu = line["resources"]?["cpu"]?.integer ?? 100
    task.memoryMB = line["resources"]?["memory"]?.integer ?? 300
    if line["agent"]?.string == "open" { task.memoryMaxMB = line["resources"]?["memory_max"]?.integer ?? 0 }
    if let cores = line["resources"]?["cores"]?.integer {
      task.cores = (0..<UInt16(cores)).map(\.self)
      task.cpu = 2596 * cores
    }
    task.memoryMB += line["resources"]?["secrets"]?.integer ?? 0
    if line["dns"] != nil { task.files = [.init(path: TaskSpecification.resolverPath, bytes: [])] }
    task.ports = ports(line["ports"])
    task.ownPorts = ports(line["taskPorts"])
    for entry in line["env"]?.array ?? [] {
      let parts = (entry.string ?? "").split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      if parts.count == 2 { task.environment[String(parts[0])] = String(parts[1]) }
    }
    task.environment["NOMAD_TASK_DIR"] = "/local"
    var host = TaskHost()
    host.datacenter = "dc1"
    host.attributes = ["kernel.name": "linux"]
    host.meta = ["owner": "ops"]
    let variables = Dictionary(uniqueKeysWithValues: task.environment.map { ($0.name, $0.value) })
    let owner = JobKey(namespace: "default", id: "job")
    task.config = try ConfigWork(
      owner: owner, config: map(line["config"]), variables: variables, secrets: [:], host: host
    )
    .evaluate(with: InProcessInterpreter())
    task.environment = [:]
    return task
  }

  private static func ports(_ list: JSONValue?) -> [AllocatedPort] {
    (list?.array ?? []).map { port in
      let label = port["label"]?.string ?? ""
      let number = port["static"]?.integer ?? 0
      let to = port["to"]?.integer ?? 0
      let value = number > 0 ? Int(number) : dynamicPort(label)
      return AllocatedPort(label, value: value, to: to < 0 ? value : Int(to), hostIP: "127.0.0.1")
    }
  }

  private static func dynamicPort(_ label: String) -> Int { 30_000 + label.utf8.reduce(0) { $0 + Int($1) } }

  private static func map(_ value: JSONValue?) -> NameMap<DriverValue> {
    NameMap((value?.object?.members ?? []).map { (name: $0.name, value: driverValue($0.value)) })
  }

  private static func driverValue(_ value: JSONValue) -> DriverValue {
    switch value {
    case .null: .null
    case .bool(let flag): .bool(flag)
    // As servers pass them on.
    case .integer(let number): .number(Double(number))
    case .unsigned(let number): .integer(Int64(clamping: number))
    case .number(let number): .number(number)
    case .string(let text): .text(text)
    case .array(let list): .list(list.map(driverValue))
    case .object: .map(map(value))
    }
  }

  // MARK: Comparing

  private static let unordered: Set<String> = ["CapAdd", "CapDrop", "Ulimits"]

  private static let empty: [JSONValue] = [nil, "", 0, false, [], [:]]

  /// Without empty members, like the recording, and without the second `MacAddress`, which is for older engines.
  private static func strip(_ value: JSONValue) -> JSONValue {
    switch value {
    case .object(let object):
      var result = JSONObject()
      for member in object.members where member.name != "MacAddress" || object["Image"] == .none {
        let inner = strip(member.value)
        let isKept = ["BindOptions", "TmpfsOptions", "VolumeOptions", "Entrypoint", "MemorySwappiness"]
          .contains(member.name)
        if isKept || !empty.contains(inner) { result[member.name] = inner }
      }
      return .object(result)
    case .array(let list): return .array(list.map(strip))
    default: return value
    }
  }

  private static func text(_ value: JSONValue) -> String {
    var writer = JSONWriter()
    writer.write(sorted(value))
    var text = String(decoding: writer.finish(), as: UTF8.self)
    let allocation = "\(AllocationID(high: 1, low: 2))"
    text = text.replacingOccurrences(of: "ROOT/\(allocation)", with: "ALLOC_DIR")
    return text.replacingOccurrences(of: allocation, with: "ALLOC")
  }

  private static func sorted(_ value: JSONValue) -> JSONValue {
    switch value {
    case .object(let object):
      .object(
        JSONObject(
          members: object.sorted.members.map {
            var inner = sorted($0.value)
            if unordered.contains($0.name), let list = inner.array {
              inner = .array(list.sorted { "\($0)" < "\($1)" })
            }
            return .init(name: $0.name, value: inner)
          }))
    case .array(let list): .array(list.map(sorted))
    default: value
    }
  }
}
