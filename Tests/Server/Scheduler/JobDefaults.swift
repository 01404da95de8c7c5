import Base
import JSON
import Wire
import Workload

/// Applies the API's job defaults that matter to the scheduler.
enum JobDefaults {
  private static let second: Int64 = 1_000_000_000

  private static let job: JSONValue = [
    "Namespace": "default", "Type": "service", "Priority": 50, "Datacenters": ["*"], "NodePool": "default",
  ]
  private static let update: JSONValue = [
    "Stagger": .integer(30 * second), "MaxParallel": 1, "HealthCheck": "checks",
    "MinHealthyTime": .integer(10 * second), "HealthyDeadline": .integer(300 * second),
    "ProgressDeadline": .integer(600 * second),
  ]
  private static let migrate: JSONValue = [
    "MaxParallel": 1, "HealthCheck": "checks", "MinHealthyTime": .integer(10 * second),
    "HealthyDeadline": .integer(300 * second),
  ]
  private static let serviceReschedule: JSONValue = [
    "Delay": .integer(30 * second), "DelayFunction": "exponential", "MaxDelay": .integer(3600 * second),
    "Unlimited": true,
  ]
  private static let batchReschedule: JSONValue = [
    "Attempts": 1, "Interval": .integer(86400 * second), "Delay": .integer(5 * second), "DelayFunction": "constant",
  ]
  private static let group: JSONValue = ["Count": 1, "EphemeralDisk": ["SizeMB": 300]]
  private static let task: JSONValue = [
    "KillTimeout": .integer(5 * second), "LogConfig": ["MaxFiles": 10, "MaxFileSizeMB": 10],
  ]

  static func fill(_ given: JSONValue) -> JSONValue {
    var result = merge(merge(given, job), ["Name": given["ID"] ?? ""])
    let type = result["Type"]?.string ?? ""
    let isCounted = type == "service" || type == "batch"
    result[member: "TaskGroups"] = .array(
      (given["TaskGroups"]?.array ?? []).map { given in
        var filled = merge(given, group)
        if type == "service" || type == "system" {
          filled[member: "Update"] = merge(merge(filled["Update"] ?? [:], result["Update"] ?? [:]), update)
        }
        if type == "service" { filled[member: "Migrate"] = merge(filled["Migrate"] ?? [:], migrate) }
        if isCounted {
          let policy = type == "service" ? serviceReschedule : batchReschedule
          filled[member: "ReschedulePolicy"] = merge(filled["ReschedulePolicy"] ?? [:], policy)
        }
        filled[member: "Tasks"] = .array((given["Tasks"]?.array ?? []).map { merge($0, task) })
        return filled
      })
    result[member: "Update"] = nil
    return result
  }

  /// The first wins, member by member.
  private static func merge(_ first: JSONValue, _ second: JSONValue) -> JSONValue {
    guard case .object(var result) = first, case .object(let others) = second else { return first }
    for member in others.members {
      let mine = result[member.name]
      result[member.name] = mine.map { merge($0, member.value) } ?? member.value
    }
    return .object(result)
  }
}

extension JSONValue {
  subscript(member name: String) -> JSONValue? {
    get { object?[name] }
    set {
      guard case .object(var object) = self else { return }
      object[name] = newValue
      self = .object(object)
    }
  }

  /// Appends the same value as MessagePack.
  func pack(into out: inout [UInt8]) {
    switch self {
    case .null: out.packNil()
    case .bool(let flag): out.pack(flag)
    case .integer(let number): out.pack(signed: number)
    case .unsigned(let number): out.pack(unsigned: number)
    case .number(let number): out.pack(number)
    case .string(let text): out.pack(text)
    case .array(let elements):
      out.packArrayHeader(elements.count)
      for element in elements { element.pack(into: &out) }
    case .object(let object):
      out.packMapHeader(object.members.count)
      for member in object.members {
        out.pack(member.name)
        member.value.pack(into: &out)
      }
    }
  }
}

extension Job {
  /// A job as users write it; what is absent has its default.
  init(_ given: JSONValue) throws {
    var bytes: [UInt8] = []
    JobDefaults.fill(given).pack(into: &bytes)
    var reader = MessagePackReader(bytes.bytes)
    self = try Job(&reader)
  }
}
