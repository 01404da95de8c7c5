import JSON

// The forms in which a template, its inputs and its result travel between the agent and the process that renders it.
// Both are the same program, so the forms need no versions, and a missing member reads as empty.

extension TemplateQuery {
  /// The query as a message.
  public var json: JSONValue {
    [
      "kind": .string(kind.rawValue), "name": .string(name), "namespace": .string(namespace), "region": .string(region),
      "choice": .string(choice), "label": .string(label), "isPassingOnly": .bool(isPassingOnly),
    ]
  }

  /// Reads `json`; nil for an unknown kind.
  public init?(json: JSONValue) {
    guard let kind = Kind(rawValue: json.string("kind")) else { return nil }
    self.init(
      kind: kind, name: json.string("name"), namespace: json.string("namespace"), region: json.string("region"),
      choice: json.string("choice"), label: json.string("label"), isPassingOnly: json.flag("isPassingOnly"))
  }
}

extension TemplateInputs {
  /// The inputs as a message, without the closures.
  public var json: JSONValue {
    [
      "namespace": .string(namespace), "region": .string(region), "time": .integer(time.unixNanoseconds),
      "failsOnMissingKey": .bool(failsOnMissingKey), "usesConsul": .bool(usesConsul), "seed": .unsigned(seed),
      "deniedFunctions": .array(deniedFunctions.map { .string($0) }),
      "hasSecretEnvironment": .bool(hasSecretEnvironment),
    ]
  }

  /// Reads `json`. The closures have their defaults.
  public init(json: JSONValue) {
    self.init()
    namespace = json.string("namespace")
    region = json.string("region")
    time = .init(unixNanoseconds: json["time"]?.integer ?? 0)
    failsOnMissingKey = json.flag("failsOnMissingKey")
    usesConsul = json.flag("usesConsul")
    seed = json["seed"]?.unsigned ?? 0
    deniedFunctions = json.list("deniedFunctions").compactMap(\.string)
    hasSecretEnvironment = json.flag("hasSecretEnvironment")
  }
}

extension Template.Rendering {
  /// The rendering as a message. `text` is the output or the error's text, which JSON could make six times as long.
  public var message: (json: JSONValue, text: String) {
    var json: JSONObject = [
      "queries": .array(queries.map(\.json)), "unanswered": .array(unansweredQueries.map(\.json)),
      "work": .integer(Int64(work)),
    ]
    switch missingData {
    case .item(let name): json["missingItem"] = .string(name)
    case .service(let name): json["missingService"] = .string(name)
    case nil: break
    }
    switch result {
    case .success(let text): return (.object(json), text)
    case .failure(let error):
      json["errorLine"] = .integer(Int64(error.line))
      json["errorPipeline"] = .string(error.pipeline)
      return (.object(json), error.text)
    }
  }

  /// Reads `message`.
  public init(json: JSONValue, text: String) {
    var error = json["errorLine"]?.integer.map { TemplateError(text, line: Int($0)) }
    error?.pipeline = json.string("errorPipeline")
    result = error.map { .failure($0) } ?? .success(text)
    queries = Set(json.list("queries").compactMap(TemplateQuery.init(json:)))
    unansweredQueries = Set(json.list("unanswered").compactMap(TemplateQuery.init(json:)))
    work = Int(json["work"]?.integer ?? 0)
    missingData = json["missingItem"]?.string.map { .item($0) } ?? json["missingService"]?.string.map { .service($0) }
  }
}

extension JSONValue {
  fileprivate func string(_ name: String) -> String { self[name]?.string ?? "" }
  fileprivate func flag(_ name: String) -> Bool { self[name]?.bool ?? false }
  fileprivate func list(_ name: String) -> [JSONValue] { self[name]?.array ?? [] }
}
