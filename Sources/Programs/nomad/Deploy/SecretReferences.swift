import Compose
import HTTP

/// The places where a converted job reads items of its variable: `${secret.job.ITEM}` in a task's `env` and `config`,
/// and a `SecretTemplate`.
enum SecretReferences {
  static let start = "${secret.job."

  static func reference(to item: String) -> String { start + item + "}" }

  /// A text of a task's `env`, with what `value` returns for each item in the place of its reference.
  static func filling(_ text: String, with value: (String) -> String) -> String {
    let parts: [String] = text.parts(separatedBy: start)
    let rest: [String] = parts.dropFirst().map { part in
      let item: String = String(decoding: part.utf8.prefix { $0 != UInt8(ascii: "}") }, as: UTF8.self)
      return value(item) + String(decoding: part.utf8.dropFirst(item.utf8.count + 1), as: UTF8.self)
    }
    return parts[0] + rest.joined()
  }

  /// Nil unless the template is nothing but an item.
  static func item(ofTemplate text: String, job: String) -> String? {
    var items: [String] = []
    _ = SecretTemplate.redirecting(text, at: "nomad/jobs/" + job) {
      items.append($0)
      return $0
    }
    return items.first.flatMap { text == SecretTemplate.reading($0, at: "nomad/jobs/" + job) ? $0 : nil }
  }

  static func items(of job: JobView) -> Set<String> {
    var items: Set<String> = []
    _ = redirecting(job) {
      items.insert($0)
      return $0
    }
    return items
  }

  /// The job, in which each reference leads to the item that `choose` returns for its present one.
  static func redirecting(_ job: JobView, to choose: (String) -> String) -> JSONValue {
    job.json.changingEach("TaskGroups") { group in
      group.changingEach("Tasks") { task in
        guard var object = task.object else { return task }
        for key in ["Env", "Config"] where !task.rows("Secrets").isEmpty {
          if let value = object[key] { object[key] = redirecting(value, choose) }
        }
        return JSONValue.object(object).changingEach("Templates") { template in
          guard var object = template.object,
            let text = SecretTemplate.redirecting(template.text("EmbeddedTmpl"), at: "nomad/jobs/" + job.id, to: choose)
          else { return template }
          object["EmbeddedTmpl"] = .string(text)
          return .object(object)
        }
      }
    }
  }

  private static func redirecting(_ value: JSONValue, _ choose: (String) -> String) -> JSONValue {
    switch value {
    case .array(let elements): return .array(elements.map { redirecting($0, choose) })
    case .object(let object):
      return .object(
        JSONObject(members: object.members.map { .init(name: $0.name, value: redirecting($0.value, choose)) }))
    case .string(let text) where text.utf8.contains(UInt8(ascii: "$")):
      let parts = text.parts(separatedBy: start)
      let rest = parts.dropFirst().map { part in
        let item = part.utf8.prefix { $0 != UInt8(ascii: "}") }
        return start + choose(String(Substring(item))) + Substring(part.utf8[item.endIndex...])
      }
      return .string(parts[0] + rest.joined())
    default: return value
    }
  }
}

extension JSONValue {
  /// Changes the elements of a member that is an array.
  func changingEach(_ name: String, _ change: (JSONValue) -> JSONValue) -> JSONValue {
    guard var object, let elements = object[name]?.array else { return self }
    object[name] = .array(elements.map(change))
    return .object(object)
  }
}
