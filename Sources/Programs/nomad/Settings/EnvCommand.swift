import Base
import Compose
import Flags
import HTTP

/// `nomad env`, `env set` and `env unset`.
enum EnvCommand {
  private static let hidden: String = "[hidden]"
  private static var releasing: [Option] {
    [
      Option(.detach, help: "Do not wait for the outcome of the release."),
      Option(.force, help: "Go on despite a running migration."),
      Option(.lose, .strings, "snapshot", "Go on if the snapshot before a migration fails."),
    ]
  }

  static var list: ApplicationVerb {
    ApplicationVerb(
      name: "env", synopsis: "List, set and unset an application's variables", usage: "[<application>]",
      examples: [
        "env": "The variables, and who gets them", "env set shop MODE=fast": "Release shop with this value",
        "env unset MODE": "Release the application in this folder without it",
      ], help: "A change needs no checkout, outlasts later deploys, and goes back with 'nomad rollback'.",
      essentials: [.reveal, .json],
      options: [Option(.reveal, help: "Show the values that are not in the Compose file."), JobCommands.json]
    ) { subject, call in
      if let word: String = subject.words.first, subject.service == nil {
        let action: String = word == "unset" ? word : "set"
        let rest: [String] = subject.words.filter { $0 != action }
        let line: String = (["nomad", "env", action, subject.application] + rest).map(\.shellQuoted).joined(
          separator: " ")
        return call.fail("To change a variable, run: " + line)
      }
      guard let client: APIClient = call.client() else { return 1 }
      return call.attempt("Error listing variables") {
        let running: RunningApplication = try RunningApplication.read(subject.application, withSecrets: true, client)
        return print(rows(of: running, reveals: call.flags.bool(.reveal)), of: subject.service, call)
      }
    }
  }

  static var set: ApplicationVerb {
    ApplicationVerb(
      name: "env set", synopsis: "Release an application with other values", usage: "[<application>] <name>=<value>...",
      examples: ["env set MODE=fast": "The application in this folder", "env set shop A=1 B=2": "From any folder"],
      help: "A new variable goes to the services that have an env_file. NAME= makes one empty.",
      essentials: [.in, .detach, .json],
      options: [Option(.in, .string, "<file>", "The env_file that gets a new variable. Default: .env")] + releasing,
      operands: .ofApplication, reportsOutcome: true
    ) { subject, call in
      release(subject, call) { change, word in
        let name: String = String(decoding: word.utf8.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self)
        let value: String = String(decoding: word.utf8.dropFirst(name.utf8.count + 1), as: UTF8.self)
        // The word may be half of a password, so the message does not show it.
        guard name != word else { throw ClientError(text: "write each variable as NAME=VALUE, or NAME= for none") }
        try change.set(name, to: value, in: call.flags.ifGiven(.in, call.flags.string))
      }
    }
  }

  static var unset: ApplicationVerb {
    ApplicationVerb(
      name: "env unset", synopsis: "Release an application without some variables", usage: "[<application>] <name>...",
      examples: ["env unset MODE": "The application in this folder", "env unset shop A B": "From any folder"],
      help: "${NAME:-default} gets its default again, ${NAME} becomes empty, and a line of an env_file goes.",
      essentials: [.detach, .json], options: releasing,
      operands: .ofApplication, reportsOutcome: true
    ) { subject, call in release(subject, call) { change, word in try change.unset(word) } }
  }

  private static func release(
    _ subject: Subject, _ call: Invocation, _ apply: (inout VariableRelease, String) throws -> Void
  ) -> Int32 {
    guard !subject.words.isEmpty else { return call.failWithUsage("Name at least one variable") }
    guard let client: APIClient = call.client() else { return 1 }
    guard client.namespace != "*" else { return call.failWithUsage("Name one namespace with -namespace") }
    var command: DeployCommand?
    let code: Int32 = call.attempt("Nothing was changed") {
      let running: RunningApplication = try RunningApplication.read(subject.application, withSecrets: true, client)
      var change: VariableRelease = try VariableRelease(of: running)
      for word in subject.words { try apply(&change, word) }
      command = try DeployCommand(releasing: change.application(), after: running, client, call)
      return 0
    }
    guard var command else { return code }
    return call.attempt("Error releasing") { try command.release() }
  }

  // MARK: Listing

  struct Row: Equatable {
    let name: String
    let value: String
    /// The files that `set` would change; empty for what only a deploy can.
    let files: [String]
    var services: [String]
  }

  static func rows(of running: RunningApplication, reveals: Bool) -> [Row] {
    guard let job: JobView = running.current else { return [] }
    let inputs: PrivateInputs = running.privateInputs
    var slots: [String: String] = job.environmentSlots
    var rows: [Row] = []
    var readers: [String: [String]] = [:]
    for group in job.taskGroups {
      let part: JobView = JobView(json: ["ID": .string(job.id), "TaskGroups": .array([group.json])])
      for secret in Set(SecretReferences.items(of: part).map(ApplicationSecrets.secret)) {
        readers[secret, default: []].append(group.name)
      }
    }
    let parsed: [String: EnvFile] = inputs.texts.mapValues(EnvFile.init)
    for (name, value) in running.variableValues() {
      guard let route: VariableWiring.Route = inputs.wiring?.routes[name] else { continue }
      let files: [String] = inputs.wiring?.files(of: name, in: parsed) ?? []
      rows.append(Row(name: name, value: reveals ? value : hidden, files: files, services: readers[route.secret] ?? []))
      for slot in route.slots where slot.hasSuffix("/" + name) { slots[slot] = nil }
    }
    for (slot, text) in slots.sorted(by: { $0.key < $1.key }) {
      let parts: [String] = slot.split(separator: "/", maxSplits: 2).map(String.init)
      guard parts.count == 3 else { continue }
      let value: String = SecretReferences.filling(text) { reveals ? running.variable.items[$0] ?? "" : hidden }
      if let index: Int = rows.firstIndex(where: { $0.name == parts[2] && $0.value == value && $0.files.isEmpty }) {
        rows[index].services.append(parts[0])
      } else {
        rows.append(Row(name: parts[2], value: value, files: [], services: [parts[0]]))
      }
    }
    return rows.sorted { ($0.name, $0.services.joined()) < ($1.name, $1.services.joined()) }
  }

  private static func print(_ all: [Row], of service: String?, _ call: Invocation) -> Int32 {
    let rows: [Row] = all.filter { service.map($0.services.contains) ?? true }
    if call.wantsJSONOrTemplate {
      let objects: [JSONValue] = rows.map { row -> JSONValue in
        [
          "Name": .string(row.name), "Value": .string(row.value), "Files": JSONValue(texts: row.files),
          "Services": JSONValue(texts: row.services),
        ]
      }
      return call.printJSONOrTemplate(JSONValue.array(objects))
    }
    let cells: [[String]] = rows.map { row -> [String] in
      let source: String = row.files.isEmpty ? "-" : row.files.joined(separator: ", ")
      return [row.name, source, row.services.joined(separator: ", "), row.value].map { $0.withoutControls() }
    }
    call.console.print(rows.isEmpty ? "No variables" : table([["Name", "File", "Services", "Value"]] + cells))
    return 0
  }
}
