import Base
import JSON
import JobRules
import JobSchema
import Testing

@Suite struct DifferenceTests {
  /// Nomad returns blocks without an identity, such as constraints, in random order. So they are sorted by their
  /// strings, while blocks with other names keep their positions.
  static func ordered(_ value: JSONValue, list: String = "Objects") -> JSONValue {
    switch value {
    case .object(let object):
      let members = object.members.map { member -> JSONObject.Member in
        let value = ordered(member.value, list: list)
        guard member.name == list, let objects = value.array else { return .init(name: member.name, value: value) }
        return .init(name: member.name, value: .array(sorted(objects)))
      }
      return .object(JSONObject(members: members).sorted)
    case .array(let elements): return .array(elements.map { ordered($0, list: list) })
    default: return value
    }
  }

  private static func sorted(_ objects: [JSONValue]) -> [JSONValue] {
    let names = objects.map { ($0["Name"] ?? $0["name"])?.string ?? "" }
    let entries = zip(names, objects).map { name, object in
      (place: names.firstIndex(of: name) ?? 0, text: Corpus.text(object, limit: .max), object: object)
    }
    return entries.sorted { ($0.place, $0.text) < ($1.place, $1.text) }.map(\.object)
  }

  /// The stored form of a posted job, as a plan compares it.
  static func prepared(_ posted: JSONValue?, like old: JobDefinition?) throws -> JobDefinition {
    var job = try Admission().canonicalize(try #require(posted?.object))
    var random = RandomSource(seed: 1)
    ScalingPolicies.identify(in: &job, like: old, using: &random)
    return job
  }

  @Test func `the diff of two jobs matches Nomad's`() throws {
    let results = try Corpus.lines("differences.jsonl").map { entry in
      let old = entry["old"]?.object.map(JobDefinition.init)
      let new = try entry["new"]?.object.map(JobDefinition.init) ?? Self.prepared(entry["posted"], like: old)
      var diff = JobDiff(from: old, to: new)
      if let updates = entry["updates"]?.object { diff.annotate(with: updates) }
      let real = Self.ordered(entry["diff"] ?? nil)
      return (entry["name"]?.string ?? "", Corpus.differences(real, Self.ordered(.object(diff.json))))
    }
    Corpus.check("compared jobs", results)
  }

  @Test func `a single change to a job is reported as in Nomad`() throws {
    let results = try Corpus.lines("changes.jsonl").map { entry in
      let old = try Self.prepared(entry["old"], like: nil)
      var diff = JobDiff(from: old, to: try Self.prepared(entry["posted"], like: old))
      diff.annotate(with: try #require(entry["updates"]?.object))
      let real = Self.ordered(entry["diff"] ?? nil, list: "objects")
      let ours = Self.ordered(Self.brief(.object(diff.json)), list: "objects")
      return (entry["name"]?.string ?? "", Corpus.differences(real, ours))
    }
    Corpus.check("changes of a job", results)
  }

  /// The recorded short form: unchanged or empty values are omitted, and a field is a list.
  static func brief(_ value: JSONValue) -> JSONValue {
    let names = [
      "Annotations": "notes", "Fields": "fields", "ID": "name", "Name": "name", "Objects": "objects",
      "TaskGroups": "taskgroups", "Tasks": "tasks", "Type": "type", "Updates": "updates",
    ]
    guard let object = value.object else { return value }
    if let old = object["Old"], let new = object["New"], let name = object["Name"] {
      return .array([name, old, new] + (object["Annotations"]?.array ?? []))
    }
    var result = JSONObject()
    for member in object.members {
      guard let name = names[member.name] else { continue }
      let isList = ["fields", "objects", "taskgroups", "tasks"].contains(name)
      let kept = member.value.array?.filter { $0["Type"] != "None" }
      if let kept, isList {
        if !kept.isEmpty { result[name] = .array(kept.map(brief)) }
      } else if !member.value.isNull {
        result[name] = member.value
      }
    }
    return .object(result)
  }
}
