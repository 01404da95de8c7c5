import Base
import Wire

/// The type that readers expect of a value which the state keeps encoded. The leader checks it before the value enters
/// the log. Nil fits every type, and fields that are not named may be anything: newer peers send some.
public indirect enum FieldType: Sendable {
  case text, integer, unsigned, flag, time
  case list(FieldType)
  /// Strings to values.
  case map(FieldType)
  case record([String: FieldType])

  /// Throws a refusal that names the first misfit, as a path that begins with `name`.
  public func check(_ value: RawSpan, named name: String) throws(RequestError) {
    var reader = MessagePackReader(value)
    guard let (path, expected) = misfit(&reader) else { return }
    throw .refused("invalid request: \(name)\(path.prefix(256)) must be \(expected)")
  }

  private func misfit(_ reader: inout MessagePackReader) -> (path: String, expected: String)? {
    do throws(WireError) {
      switch self {
      case .text: _ = try reader.readRaw()
      case .integer: _ = try reader.readInt64()
      case .unsigned: _ = try reader.readUInt64()
      case .flag: _ = try reader.readBool()
      case .time: _ = try reader.readGoTime()
      case .list(let element):
        for index in 0..<(try reader.readArrayHeader()) {
          if let (path, expected) = element.misfit(&reader) { return ("[\(index)]\(path)", expected) }
        }
      case .map, .record:
        for _ in 0..<(try reader.readMapHeader()) {
          let key = try reader.readRaw()
          guard let type = type(of: key) else {
            try reader.skip()
            continue
          }
          if let (path, expected) = type.misfit(&reader) { return (".\(key.text())\(path)", expected) }
        }
      }
      return nil
    } catch {
      return ("", noun)
    }
  }

  private func type(of key: RawSpan) -> FieldType? {
    if case .record(let fields) = self { return fields[key.text()] }
    if case .map(let value) = self { return value }
    return nil
  }

  private var noun: String {
    switch self {
    case .text: "a string"
    case .integer: "an integer"
    case .unsigned: "an integer that is not negative"
    case .flag: "true or false"
    case .time: "a time"
    case .list: "a list"
    case .map, .record: "an object"
    }
  }
}

/// What clients report.
extension FieldType {
  /// `TaskStates` of an allocation.
  public static let taskStates = map(
    fields(
      texts: "Paused State", flags: "Failed", times: "FinishedAt LastRestart StartedAt",
      ["Events": list(taskEvent), "Restarts": unsigned]))
  /// `NetworkStatus` of an allocation.
  public static let networkStatus = fields(texts: "Address AddressIPv6 InterfaceName", ["DNS": resolver])

  static let node = fields(
    texts: """
      CgroupParent ComputedClass Datacenter HTTPAddr ID IdentitySigningKeyID Name NodeClass NodePool \
      SchedulingEligibility SecretID Status StatusDescription
      """,
    integers: "NodeMaxAllocs StatusUpdatedAt", flags: "GCVolumesOnNodeGC TLSEnabled",
    [
      "Attributes": map(text), "Links": map(text), "Meta": map(text), "Events": list(nodeEvent), "DrainStrategy": drain,
      "CreateIndex": unsigned, "ModifyIndex": unsigned, "LastAllocUpdateIndex": unsigned,
      "LastMissedHeartbeatIndex": unsigned, "CSIControllerPlugins": map(fields()), "CSINodePlugins": map(fields()),
      "Drivers": map(
        fields(texts: "HealthDescription", flags: "Detected Healthy", times: "UpdateTime", ["Attributes": map(text)])),
      "HostNetworks": map(fields(texts: "CIDR Interface Name ReservedPorts")),
      "HostVolumes": map(fields(texts: "ID Name Path", flags: "ReadOnly")),
      "LastDrain": fields(texts: "AccessorID Status", times: "StartedAt UpdatedAt", ["Meta": map(text)]),
      "NodeResources": fields(
        integers: "MaxDynamicPort MinDynamicPort",
        ["Cpu": cpu, "Devices": list(fields()), "Disk": disk, "Memory": memory, "Networks": list(network)]),
      "ReservedResources": fields([
        "Cpu": cpu, "Disk": disk, "Memory": memory, "Networks": fields(texts: "ReservedHostPorts"),
      ]),
    ])
  static let nodeEvent = fields(texts: "Message Subsystem", times: "Timestamp", ["Details": map(text)])
  /// The requests that change the status, the drain or the eligibility of a node.
  static let nodeChange = fields(["DrainStrategy": drain, "Meta": map(text), "NodeEvent": nodeEvent])
  static let schedulerConfiguration = fields(
    flags: "MemoryOversubscriptionEnabled PauseEvalBroker RejectJobRegistration",
    [
      "NodeLimitForFeasibilityChecks": unsigned,
      "PreemptionConfig": fields(
        flags: "BatchSchedulerEnabled ServiceSchedulerEnabled SysBatchSchedulerEnabled SystemSchedulerEnabled"),
    ])

  private static let taskEvent = fields(
    texts: """
      DisplayMessage DownloadError DriverError DriverMessage FailedSibling GenericSource KillError KillReason Message \
      RestartReason SetupError TaskSignal TaskSignalReason Type ValidationError VaultError
      """,
    integers: "DiskLimit ExitCode KillTimeout Signal StartDelay Time", flags: "FailsTask", ["Details": map(text)])
  private static let drain = fields(integers: "Deadline", flags: "IgnoreSystemJobs", times: "ForceDeadline StartedAt")
  private static let cpu = fields(integers: "CpuShares TotalCpuCores")
  private static let disk = fields(integers: "DiskMB")
  private static let memory = fields(integers: "MemoryMB")
  private static let network = fields(texts: "CIDR Device Hostname IP Mode", integers: "MBits", ["DNS": resolver])
  private static let resolver = fields(["Options": list(text), "Searches": list(text), "Servers": list(text)])

  /// A record. Names are separated by spaces.
  private static func fields(
    texts: String = "", integers: String = "", flags: String = "", times: String = "",
    _ others: [String: FieldType] = [:]
  ) -> FieldType {
    var all = others
    for (names, type) in [(texts, text), (integers, integer), (flags, flag), (times, time)] {
      for name in names.split(separator: " ") { all[String(name)] = type }
    }
    return record(all)
  }
}
