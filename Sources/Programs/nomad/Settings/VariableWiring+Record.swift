import Base
import Compose
import HTTP

extension VariableWiring {
  init(_ json: JSONValue) {
    self.init()
    fixed = Set(json.texts("Fixed"))
    referenced = Set(json.texts("Referenced"))
    for row in json.rows("Routes") {
      var route = Route(secret: row.text("Secret"), slots: row.texts("Slots"))
      (route.ifEmpty, route.ifUnset) = (Self.fallbacks(row["IfEmpty"]), Self.fallbacks(row["IfUnset"]))
      routes[row.text("Name")] = route
    }
    for row in json.rows("Files") {
      readers[row.text("Path")] = row.texts("Readers")
      mounted[row.text("Path")] = row["Secret"]?.string
    }
  }

  var json: JSONValue {
    let rows: [JSONValue] = routes.sorted { $0.key < $1.key }.map { name, route -> JSONValue in
      var row: JSONObject = ["Name": .string(name), "Secret": .string(route.secret)]
      row["Slots"] = JSONValue(texts: route.slots)
      (row["IfEmpty"], row["IfUnset"]) = (route.ifEmpty.map(Self.json), route.ifUnset.map(Self.json))
      return .object(row)
    }
    let files: [JSONValue] = readers.sorted { $0.key < $1.key }.map { path, tasks -> JSONValue in
      let secret: JSONValue = mounted[path].map(JSONValue.string) ?? .null
      return ["Path": .string(path), "Readers": JSONValue(texts: tasks), "Secret": secret]
    }
    return [
      "Routes": .array(rows), "Files": .array(files), "Fixed": JSONValue(texts: fixed.sorted()),
      "Referenced": JSONValue(texts: referenced.sorted()),
    ]
  }

  private static func fallbacks(_ json: JSONValue?) -> [String: Fallback]? {
    guard let rows = json?.array else { return nil }
    let pairs = rows.map { row -> (String, Fallback) in
      (
        row.text("Slot"),
        row["Secret"]?.string.map(Fallback.secret) ?? row["Text"]?.string.map(Fallback.text) ?? .absent
      )
    }
    return Dictionary(pairs) { first, _ in first }
  }

  private static func json(_ fallbacks: [String: Fallback]) -> JSONValue {
    let rows = fallbacks.sorted { $0.key < $1.key }.map { slot, fallback -> JSONValue in
      switch fallback {
      case .absent: ["Slot": .string(slot)]
      case .text(let text): ["Slot": .string(slot), "Text": .string(text)]
      case .secret(let text): ["Slot": .string(slot), "Secret": .string(text)]
      }
    }
    return .array(rows)
  }
}

extension JobView {
  /// The environments of all tasks; see `VariableWiring.Route.slots`.
  var environmentSlots: [String: String] {
    var result: [String: String] = [:]
    for group in taskGroups {
      for task in group.tasks {
        for entry in task.env.object?.members ?? [] {
          result["\(group.name)/\(task.name)/\(entry.name)"] = entry.value.string
        }
      }
    }
    return result
  }
}

extension RunningApplication {
  /// The values that the tasks have for the variables, without those that are empty. It reads the whole job.
  func variableValues() -> [String: String] {
    guard let wiring: VariableWiring = privateInputs.wiring, let current else { return [:] }
    let items: [String: String] = Dictionary(
      SecretReferences.items(of: current).map { (ApplicationSecrets.secret(of: $0), $0) }, uniquingKeysWith: max)
    return wiring.routes.compactMapValues { route in items[route.secret].flatMap { variable.items[$0] } }
  }
}
