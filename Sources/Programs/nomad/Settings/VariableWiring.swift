import Base
import Compose
import HTTP

/// Where the variables of a release go. A deploy finds that out, so that `nomad env` needs no Compose file.
struct VariableWiring: Equatable {
  struct Route: Equatable {
    /// The secret that holds the value.
    var secret: String
    /// The entries of tasks' environments that are nothing but this value, each as `GROUP/TASK/NAME`.
    var slots: [String]
  }

  /// By variable. One that is not here reaches no task by itself.
  var routes: [String: Route] = [:]
  /// The variables that decide more than a value, such as an image or a port, so that only a deploy can change them.
  var fixed: Set<String> = []
  /// The variables that the files refer to, as in `${NAME}`.
  var referenced: Set<String> = []
  /// For each file of variables, the tasks that have it as an `env_file`, each as `GROUP/TASK/`.
  var readers: [String: [String]] = [:]
  /// By file of variables that is also mounted, the secret that holds its text.
  var mounted: [String: String] = [:]

  /// The files whose lines give a variable its value.
  func files(of name: String, in parsed: [String: EnvFile]) -> [String] {
    let own: [String] = readers.keys.filter { parsed[$0]?.value(of: name) != nil }
    return Set(own + (referenced.contains(name) ? [".env"] : [])).sorted()
  }
}

extension VariableWiring {
  init(_ json: JSONValue) {
    fixed = Set(json.texts("Fixed"))
    referenced = Set(json.texts("Referenced"))
    for row in json.rows("Routes") {
      routes[row.text("Name")] = Route(secret: row.text("Secret"), slots: row.texts("Slots"))
    }
    for row in json.rows("Files") {
      readers[row.text("Path")] = row.texts("Readers")
      mounted[row.text("Path")] = row["Secret"]?.string
    }
  }

  var json: JSONValue {
    let rows: [JSONValue] = routes.sorted { $0.key < $1.key }.map { name, route -> JSONValue in
      ["Name": .string(name), "Secret": .string(route.secret), "Slots": JSONValue(texts: route.slots)]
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
