import Base
import Compose
import HTTP

/// The release that `nomad env` makes from the running one. It is decided without I/O, and is what a deploy would make
/// from the changed files.
struct VariableRelease {
  private typealias Fallbacks = [String: VariableWiring.Fallback]

  private let running: RunningApplication
  private let runningValues: [String: String]
  private var job: JobView
  private var inputs: PrivateInputs
  private var wiring: VariableWiring
  private var secrets: ApplicationSecrets

  init(of running: RunningApplication) throws {
    guard let current: JobView = running.current else { throw ClientError(text: "\(running.name) is not deployed") }
    guard current.definition.isCompose else {
      throw ClientError(
        text: "\(running.name) comes from a job file; change its secrets with: "
          + "nomad var set nomad/jobs/\(running.name) NAME=VALUE")
    }
    guard !current.stop else {
      throw ClientError(text: "\(running.name) is stopped; first run: nomad job start \(running.name)")
    }
    guard let known: VariableWiring = running.privateInputs.wiring,
      running.privateInputs.number == running.origin.inputsNumber
    else {
      throw ClientError(text: "the cluster does not know where this release's variables go; run 'nomad deploy' once")
    }
    self.running = running
    runningValues = running.variableValues()
    job = JobView(json: current.json.without("VersionTag", "Stable", "Origin"))
    inputs = running.privateInputs
    wiring = known
    secrets = running.secrets
  }

  /// `file` takes a variable that no file has yet.
  mutating func set(_ name: String, to value: String, in file: String?) throws {
    try requireFree(name)
    var files: [String] = wiring.files(of: name, in: inputs.texts.mapValues(EnvFile.init))
    if files.isEmpty {
      files = [try home(ofNew: name, chosen: file)]
    } else if let file, !files.contains(file) {
      throw ClientError(text: "\(name) belongs to \(files.joined(separator: " and ")); leave out -in")
    }
    // A task that has the name already gets it from its `environment`, which wins over a file.
    let taken: [String: String] = job.environmentSlots
    let added: [String] = files.flatMap { wiring.readers[$0] ?? [] }.map { $0 + name }.filter { taken[$0] == nil }
    let known: VariableWiring.Route? = wiring.routes[name]
    guard known != nil || !added.isEmpty || files.contains(where: { wiring.mounted[$0] != nil }) else {
      throw unreachable(name)
    }
    let fallbacks: Fallbacks? = value.isEmpty ? try fallbacksIfEmpty(of: name) : nil
    record(name, value, in: files)
    guard known != nil || !added.isEmpty else { return }
    let spelled: String = name.uppercased().split { !$0.isLetter && !$0.isNumber }.joined(separator: "_")
    var route: VariableWiring.Route =
      known ?? .init(secret: (spelled.first?.isLetter == true ? "" : "SECRET_") + spelled, slots: [])
    // Another variable may be spelled alike, and its readers must keep their value.
    let used = secrets.running.map(ApplicationSecrets.secret) + wiring.routes.values.map(\.secret)
    while known == nil, used.contains(route.secret) || secrets.chosen[route.secret] != nil { route.secret += "_2" }
    route.slots = Set(route.slots + added).sorted()
    wiring.routes[name] = route
    if let fallbacks { return apply(fallbacks, otherwise: .text(""), to: route) }
    let item: String = store(value, as: route.secret)
    write(SecretReferences.reference(to: item), to: route.slots)
  }

  /// Each reference gets its default again. If one has none, the variable stays and is empty, which is what Compose
  /// makes of it, and what a deploy demands to be said.
  mutating func unset(_ name: String) throws {
    try requireFree(name)
    let route: VariableWiring.Route? = wiring.routes[name]
    let isReferenced: Bool = wiring.referenced.contains(name)
    if isReferenced, route?.ifUnset == nil { return try set(name, to: "", in: nil) }
    let files: [String] = wiring.files(of: name, in: inputs.texts.mapValues(EnvFile.init))
    guard route != nil || files.contains(where: { wiring.mounted[$0] != nil }) else {
      throw isInComposeFile(name) ? unreachable(name) : ClientError(text: "no service has \(name); see 'nomad env'")
    }
    record(name, nil, in: files)
    if let route { apply(route.ifUnset ?? [:], otherwise: .absent, to: route) }
    if !isReferenced { wiring.routes[name] = nil }
  }

  private func fallbacksIfEmpty(of name: String) throws -> Fallbacks {
    guard wiring.referenced.contains(name), let route = wiring.routes[name] else { return [:] }
    guard let known = route.ifEmpty else {
      throw ClientError(
        text: "\(name) needs a value here: the files demand one or put it into a longer text, or the application has "
          + "not been deployed since the upgrade; change it in a checkout, and run 'nomad deploy'")
    }
    return known
  }

  /// `otherwise` is for the slots that an `env_file` has added since the last deploy.
  private mutating func apply(
    _ fallbacks: Fallbacks, otherwise: VariableWiring.Fallback, to route: VariableWiring.Route
  ) {
    for slot in route.slots {
      switch fallbacks[slot] ?? otherwise {
      case .absent: write(nil, to: [slot])
      case .text(let text): write(text, to: [slot])
      case .secret(let value):
        let item: String = store(value, as: route.secret)
        write(SecretReferences.reference(to: item), to: [slot])
      }
    }
  }

  func application() throws -> Application {
    var secrets: ApplicationSecrets = secrets
    secrets.wanted = SecretReferences.items(of: job)
    try secrets.makeRoom(among: running.versions)
    var inputs: PrivateInputs = inputs
    inputs.wiring = wiring
    return Application(running, as: job, from: inputs.numbered(among: running.record.recentInputs), secrets)
  }

  private func requireFree(_ name: String) throws {
    guard EnvFile.isSettable(name) else {
      throw ClientError(
        text: "\(name.quoted) cannot be changed; a name has letters, digits and _, and is not HOME or COMPOSE_*")
    }
    guard wiring.fixed.contains(name) else { return }
    throw ClientError(
      text: "\(name) is a part of something else, such as an image, a port or another value; change it in a checkout, "
        + "and run 'nomad deploy'")
  }

  private func home(ofNew name: String, chosen: String?) throws -> String {
    let all: [String] = wiring.readers.filter { !$0.value.isEmpty || wiring.mounted[$0.key] != nil }.keys.sorted()
    guard !all.isEmpty else { throw unreachable(name) }
    let file: String = chosen ?? (all.count == 1 ? all[0] : ".env")
    guard all.contains(file) else {
      throw ClientError(text: "say which file gets \(name), with -in " + all.joined(separator: " or -in "))
    }
    return file
  }

  private func isInComposeFile(_ name: String) -> Bool {
    job.environmentSlots.keys.contains { $0.hasSuffix("/" + name) }
  }

  private func unreachable(_ name: String) -> ClientError {
    let cause: String = isInComposeFile(name) ? "the Compose file sets \(name)" : "no service would get \(name)"
    return ClientError(
      text: "\(cause); write '\(name): ${\(name)}' into a service's environment, and run 'nomad deploy'")
  }

  /// Changes the remembered files, and keeps what a deploy needs to tell an outdated file from a new one.
  private mutating func record(_ name: String, _ value: String?, in files: [String]) {
    var former: Set<String> = inputs.edits[name]?.former ?? []
    if let now: String = runningValues[name] { former.insert(VariableEdit.mark(now)) }
    if let exported: String = inputs.exported.removeValue(forKey: name) { former.insert(exported) }
    for path in files {
      let file: EnvFile = EnvFile(inputs.texts[path] ?? "")
      let text: String = file.setting(name, to: value)
      former.insert(VariableEdit.mark(file.value(of: name)))
      inputs.texts[path] = text
      inputs.claims[path]?.hash = ApplicationSecrets.mark(text)
      if let secret: String = wiring.mounted[path] { _ = store(text, as: secret) }
    }
    // The next deploy must not miss a value that has been taken away on purpose.
    if value?.isEmpty != false { inputs.variables.removeAll { $0 == name } }
    inputs.edits[name] = VariableEdit(value: value, files: files, former: former)
  }

  /// Returns the item, which all readers of the secret now read.
  private mutating func store(_ value: String, as secret: String) -> String {
    let item: String = secrets.assign(secret, value: value)
    job = JobView(json: SecretReferences.redirecting(job) { ApplicationSecrets.secret(of: $0) == secret ? item : $0 })
    return item
  }

  private mutating func write(_ text: String?, to slots: [String]) {
    let block: JSONValue = ["Name": "job", "Provider": "nomad", "Path": .string(running.variable.path)]
    let edited: JSONValue = job.json.changingEach("TaskGroups") { group in
      group.changingEach("Tasks") { task in
        let prefix: String = "\(group.text("Name"))/\(task.text("Name"))/"
        let names: [String] = slots.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
        guard !names.isEmpty, var object: JSONObject = task.object else { return task }
        var environment: JSONObject = task["Env"]?.object ?? JSONObject()
        environment.members.removeAll { names.contains($0.name) }
        if let text { for name in names { environment[name] = .string(text) } }
        object["Env"] = .object(environment)
        let texts: String = JSONValue.object(environment).text() + (task["Config"]?.text() ?? "")
        let blocks: [JSONValue] = task.rows("Secrets").isEmpty ? [block] : task.rows("Secrets")
        object["Secrets"] = JSONValue.array(texts.includes(SecretReferences.start) ? blocks : [])
        return .object(object)
      }
    }
    job = JobView(json: edited)
  }
}
