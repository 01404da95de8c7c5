import Base
import SavedText

/// An application as `docker compose config` shows it.
struct ComposeProject {
  let name: String
  let root: ComposeValue
  /// The services of the active profiles, each with its complete `environment`.
  let services: [ComposeValue.Member]
  let variables: ComposeVariables
  /// See `ComposeConversion.files`.
  let files: [String]
  /// By absolute path.
  let variableFiles: [String: VariableFile]
  /// Whether a `.env` in the host's `directory` is read, or would be.
  let readsUsualVariables: Bool
  /// By service, the names in its `environment` that have no value, and whose variables are not set.
  let unsetEntries: [String: [String]]
  /// The references that have chosen the project's name, its files and its services.
  let choices: [TracedText.Reference]

  /// `.env` or an `env_file`.
  struct VariableFile {
    var names: [String] = []
    var isRaw: Bool = false
    /// The services that have it as an `env_file`.
    var readers: Set<String> = []
  }
}

/// Reads Compose files, with their variables, overrides, `include`, `extends` and profiles.
struct ComposeLoader {
  private let fence: ComposeFence
  private let host: ComposeHost
  private var variables: ComposeVariables
  private(set) var notes = ComposeNotes()
  /// The folders whose variables have been read.
  private var projectFolders: Set<String> = []
  private var filesRead: [String] = []
  /// See `ComposeProject` for these four.
  private var variableFiles: [String: ComposeProject.VariableFile] = [:]
  private var readsUsualVariables: Bool = false
  private var unsetEntries: [String: [String]] = [:]
  private var choices: [TracedText.Reference] = []
  /// By path, the services of the files that `extends` has named, for the variables that hold now.
  private var parents: [String: ComposeMembers] = [:]
  private var budget: ComposeBudget { variables.budget }
  private static let depthMax = 16
  /// Compose takes the first of these that a folder has, whichever of the usual files it has found.
  private static let overrides = [
    "compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml",
  ]

  init(_ fence: ComposeFence) {
    self.fence = fence
    host = fence.host
    variables = ComposeVariables(host.environment)
  }

  mutating func outline(_ given: [String], named wanted: String?) throws -> ComposeOutline {
    try outline(of: chooseFiles(given), named: wanted)
  }

  private mutating func outline(of paths: [String], named wanted: String?) throws -> ComposeOutline {
    let base = paths[0].parentFolder
    let chosen = variables.values["COMPOSE_PROJECT_NAME"].flatMap { $0.isEmpty ? nil : $0 }
    var written: ComposeValue?
    var services: Set<String> = []
    // `project` reads the files again, and they should count only once.
    let budget = ComposeBudget()
    for path in paths {
      for root in try parse(path, base: base, for: nil, budget) {
        services.formUnion(root["services"]?.members.map(\.name) ?? [])
        if let own = root["name"], try !own.string().isEmpty { written = own }
      }
    }
    if let written { try variables.expand(written, &notes) }
    let given = wanted ?? chosen ?? written?.text
    var name = (given ?? base.lastComponent).lowercased().filter { $0.isOfName || $0 == "-" }
    if name.slug.isEmpty, wanted ?? chosen == nil, given != nil, let written {
      throw written.expected("a name with a letter")
    }
    name = name.slug.isEmpty ? "app" : String(name.drop { !$0.isAlphanumeric })
    if wanted == nil, let chosen, chosen != name {
      throw ComposeError(
        "A name has lower-case letters, digits, dashes and underscores. Try COMPOSE_PROJECT_NAME=\(name).", at: nil)
    }
    if let wanted, wanted != name {
      throw ComposeError("A name has lower-case letters, digits, dashes and underscores. Try -name \(name).", at: nil)
    }
    return ComposeOutline(name: name, isNamed: given != nil, services: services)
  }

  mutating func project(_ given: [String], named wanted: String?) throws -> ComposeProject {
    let paths = try chooseFiles(given)
    let name = try outline(of: paths, named: wanted).name
    let first = paths[0]
    let base = first.parentFolder
    variables.define("COMPOSE_PROJECT_NAME", as: name)
    let root = try load(paths, base: base, for: nil, depth: 0)
    noteVariables(at: root.place)
    if paths.count == 1, let path = override(of: first).map(host.relative) {
      notes.add("This file was not read. To merge it, name it too.", at: ComposePlace(file: path, base: base))
    }
    let active = variables.values["COMPOSE_PROFILES", default: ""].split(
      separator: ",", omittingEmptySubsequences: false
    )
    .map { String($0).trimmed() }
    var services: [ComposeValue.Member] = []
    for (name, service) in root["services"]?.members ?? [] {
      if let profiles = service["profiles"], let profile = profiles.texts.first, !active.contains("*"),
        !profiles.texts.contains(where: active.contains), service.peek("x-schedule")?.text ?? "" == ""
      {
        notes.add("\(name) is left out. To convert it, set COMPOSE_PROFILES=\(profile).", at: profiles.place)
        continue
      }
      for profile in service["profiles"]?.elements ?? [] {
        let chooser = variables.isRemembered("COMPOSE_PROFILES") ? "COMPOSE_PROFILES" : profile.rememberedSource
        if let chooser { throw ComposeError(remembered: chooser, chooses: "the service \(name)", at: profile.place) }
      }
      try completeEnvironment(of: service, named: name)
      services.append((name, service))
    }
    try ComposeConsistency.check(services, in: root, budget)
    return ComposeProject(
      name: name, root: root, services: services, variables: variables, files: filesRead.distinct,
      variableFiles: variableFiles, readsUsualVariables: readsUsualVariables, unsetEntries: unsetEntries,
      choices: choices)
  }

  // MARK: Compose's own variables

  /// Reads the project's variables, and returns the absolute paths of its Compose files, at least one.
  private mutating func chooseFiles(_ given: [String]) throws -> [String] {
    let named = given.map { host.absolute($0, from: host.directory) }
    guard let first = named.first else { throw ComposeError("Name a Compose file.", at: nil) }
    var paths = named.flatMap(files)
    if named.count == 1, case .folder = host.entry(first) {
      paths = try filesOfVariable(in: first) ?? paths
      // A later deploy that lacks the variable must not release the override for development.
      variables.passed.append(("COMPOSE_FILE", variables.values["COMPOSE_FILE", default: ""]))
    }
    try addProjectVariables(in: paths[0].parentFolder)
    if paths == named, let list = variables.values["COMPOSE_FILE"], !list.isEmpty {
      let place = ComposePlace(file: host.relative(first), base: first.parentFolder)
      notes.add("COMPOSE_FILE is left out, because the files were named.", at: place)
    }
    return paths
  }

  /// The files that `COMPOSE_FILE` names, in the shell or in the folder's `.env`; nil if it names none.
  mutating func filesOfVariable(in folder: String) throws -> [String]? {
    try addProjectVariables(in: folder)
    guard let list = variables.values["COMPOSE_FILE"], !list.isEmpty else { return nil }
    // To ignore a remembered value would release other files than the last time.
    for name in ["COMPOSE_FILE", "COMPOSE_PATH_SEPARATOR"] where variables.isRemembered(name) {
      throw ComposeError(remembered: name, chooses: "the Compose files", at: nil)
    }
    let separator = variables.values["COMPOSE_PATH_SEPARATOR"].flatMap { $0.isEmpty ? nil : $0 } ?? ":"
    let paths = list.split(separator: separator).map { host.absolute(String($0), from: folder) }
    return paths.isEmpty ? nil : paths
  }

  /// Reads a folder's `.env`, or what the shell asks for instead.
  private mutating func addProjectVariables(in folder: String) throws {
    guard projectFolders.insert(folder).inserted else { return }
    let others = host.environment["COMPOSE_ENV_FILES", default: ""].fields(",")
    let isDisabled = host.environment["COMPOSE_DISABLE_ENV_FILE"]?.lowercased().isOne(of: "1 t true") == true
    guard others.isEmpty else {
      return try addVariables(from: others.map { host.absolute($0, from: host.directory) }, for: nil)
    }
    guard !isDisabled else { return }
    if folder == host.directory { readsUsualVariables = true }
    try addVariables(from: usualVariables(in: folder), for: nil)
  }

  /// The folder's `.env`, if it has or had one. A folder of that name is a Python environment.
  private func usualVariables(in folder: String) -> [String] {
    let path = folder + "/.env"
    switch host.entry(path) {
    case .file, .other: return [path]
    case .missing: return host.remembered(path) == nil ? [] : [path]
    case .folder: return []
    }
  }

  private mutating func noteVariables(at place: ComposePlace) {
    for (name, value) in variables.values where name.hasPrefix("COMPOSE_") && !value.isEmpty {
      let isUsed = variables.uses.contains { $0.name == name }
      let unknown: ComposeKey.Fate = isUsed ? .moot : .leftOut("Compose has no such variable.")
      guard
        case .leftOut(let remedy) = ComposeKey.variables.first(where: { $0.path == name })?.fate(of: value) ?? unknown
      else { continue }
      notes.add(ComposeKey.omission(of: name, remedy), at: place)
    }
  }

  // MARK: Files

  private func files(at path: String) -> [String] {
    guard case .folder(let names) = host.entry(path) else { return [path] }
    let usual = ComposeOutline.usualFiles
    let main = path + "/" + (usual.first(where: names.contains) ?? usual[0])
    return [main, override(of: main)].compactMap { $0 }
  }

  private func override(of path: String) -> String? {
    let stem = path[..<(path.lastIndex(of: ".") ?? path.endIndex)]
    let isUsual = ComposeOutline.usualFiles.contains(path.lastComponent)
    let paths =
      isUsual
      ? Self.overrides.map { (path + "/../" + $0).normalizedPath } : ["yml", "yaml"].map { "\(stem).override.\($0)" }
    return paths.first { host.entry($0) != .missing }
  }

  private mutating func text(_ path: String, for user: ComposeValue?, _ budget: ComposeBudget) throws -> String {
    try fence.admit(path, at: user?.place)
    let name = host.relative(path)
    filesRead.append(name)
    let entry = host.entry(path)
    if case .file(let size, _) = entry, size > ComposeBudget.fileBytesMax {
      throw ComposeError("\(name) is larger than the limit of 4 MiB. Check that it is the right file.", at: user?.place)
    }
    guard case .file = entry, let bytes = host.read(path) else {
      throw ComposeError("\(name) \(entry == .missing ? "does not exist" : "is no readable file").", at: user?.place)
    }
    try budget.spend(files: 1, bytes: bytes.count, at: user?.place)
    do { return try String(saved: bytes).streamSafe } catch {
      throw ComposeError("\(name): \(error.reason).", at: nil)
    }
  }

  private mutating func parse(_ path: String, base: String, for user: ComposeValue?, _ budget: ComposeBudget) throws
    -> [ComposeValue]
  {
    let file = ComposePlace(file: host.relative(path), base: base)
    return try ComposeYAML.documents(in: text(path, for: user, budget), of: file, budget)
  }

  private func path(_ value: ComposeValue) throws -> String {
    let path = host.absolute(try value.string(), from: value.place.base)
    if host.entry(path) != .missing { try value.requireLocalChoice(of: "a file") }
    return path
  }

  /// The documents of one file, with their variables replaced and their short forms widened so that they merge.
  private mutating func documents(_ path: String, base: String, for user: ComposeValue?) throws -> [ComposeValue] {
    let roots = try parse(path, base: base, for: user, budget)
    for root in roots {
      try variables.expand(root, &notes)
      let choosers = (root.peek("services")?.members ?? []).flatMap { [$1.peek("extends"), $1.peek("profiles")] }
      choices += (choosers + [root.peek("include")]).flatMap { $0?.references ?? [] }
      try ComposeShape.file.widen(root, name: ComposeShape.fileName)
      if let services = root.peek("services"), !services.isReset {
        guard case .map = services.content else { throw services.expected("a map of services") }
      }
    }
    return roots
  }

  private mutating func load(_ paths: [String], base: String, for user: ComposeValue?, depth: Int) throws
    -> ComposeValue
  {
    guard depth < Self.depthMax else { throw ComposeError("The files include each other.", at: user?.place) }
    var result = ComposeValue(.map([]), at: ComposePlace(file: host.relative(paths[0]), base: base))
    for file in paths {
      for var root in try documents(file, base: base, for: user) {
        if let list = root.peek("include"), !list.isReset {
          try ComposeShape.file.member("include")?.settle(list, name: "include", budget)
          // Of two included files, the earlier one wins.
          for entry in list.elements { root = try ComposeShape.file.merge(included(entry, depth: depth), root, budget) }
        }
        if let services = root.peek("services"), !services.isReset {
          let own = ComposeMembers(services.members)
          services.content = .map(try own.all.map { ($0.name, try extended($0.value, among: own, depth: 0)) })
        }
        result = try ComposeShape.file.merge(result, root, budget)
        try result.dropTags(budget)
        try ComposeShape.file.settle(result, name: ComposeShape.fileName, budget)
      }
    }
    for (_, service) in result.peek("services")?.members ?? [] {
      guard let build = service.peek("build"), build.peek("context") == nil else { continue }
      let place = ComposePlace(file: build.place.file, base: base, line: build.place.line)
      build.set("context", ComposeValue(.text("."), at: place))
    }
    return result
  }

  /// What an entry of `include` adds. It is read with its own variables, which do not outlast it.
  private mutating func included(_ entry: ComposeValue, depth: Int) throws -> ComposeValue {
    let files = try (entry["path"] ?? entry).elements.map(path)
    guard let first = files.first else { throw entry.expected("a file to include") }
    let folder = try entry["project_directory"].map(path) ?? first.parentFolder
    let outer = (variables: variables, parents: parents)
    parents = [:]
    try addVariables(from: entry["env_file"]?.elements.map(path) ?? usualVariables(in: folder), for: entry)
    let result = try load(files, base: folder, for: entry, depth: depth + 1)
    for (_, service) in result.peek("services")?.members ?? [] {
      // In a map, a name without a value is left to the variables of the including file.
      guard let environment = service.peek("environment"), environment.wasList else { continue }
      environment.content = .map(
        environment.members.map { name, value in
          let isOwn = outer.variables.values[name] == nil && variables.values[name] != nil
          return (name, isOwn ? passing(name, value) : value)
        })
    }
    variables.restore(outer.variables)
    parents = outer.parents
    result.content = .map(result.members.filter { !$0.name.isOne(of: "name version include") })
    return result
  }

  private mutating func extended(_ service: ComposeValue, among services: ComposeMembers, depth: Int) throws
    -> ComposeValue
  {
    guard let link = service.peek("extends"), !link.isReset else { return service }
    guard depth < Self.depthMax else { throw ComposeError("The services extend each other.", at: link.place) }
    try ComposeShape.service.member("extends")?.settle(link, name: "extends", budget)
    let source = try link["file"].map { try self.services(in: path($0), for: link) } ?? services
    let name = try (link["service"] ?? link).string()
    try (link["service"] ?? link).requireLocalChoice(of: "a service")
    guard let parent = source[name] else {
      throw ComposeError("There is no service \(name) to extend.", at: link.place)
    }
    let inherited = try extended(parent, among: source, depth: depth + 1).clone(budget, for: link.place)
    try inherited.dropTags(budget)
    let result = try ComposeShape.service.merge(inherited, service, budget).copy()
    result.set("extends", nil)
    (result.place, result.tag) = (service.place, service.tag)
    return result
  }

  /// The services of a file that `extends` names.
  private mutating func services(in file: String, for link: ComposeValue) throws -> ComposeMembers {
    if let known = parents[file] { return known }
    var root = ComposeValue(.map([]), at: link.place)
    for next in try documents(file, base: file.parentFolder, for: link) {
      root = try ComposeShape.file.merge(root, next, budget)
      try root.dropTags(budget)
    }
    let services = ComposeMembers(root.peek("services")?.members ?? [])
    parents[file] = services
    return services
  }

  // MARK: Files of variables

  private mutating func readVariables(_ path: String, for user: ComposeValue?) throws -> ComposeVariables.File {
    let file = ComposePlace(file: host.relative(path), base: path.parentFolder)
    let substitute = host.substitute(for: path)
    try budget.spend(bytes: substitute?.utf8.count ?? 0, at: user?.place)
    let content = try substitute ?? text(path, for: user, budget)
    let format = user?.peek("format")
    if let format, format.text != "raw" { throw ComposeError("Write raw, or remove it.", at: format.place) }
    format?.markUsed()
    let assignments = try ComposeEnvFile.assignments(in: content, of: file, isRaw: format != nil)
    variableFiles[path, default: .init()].names = assignments.map(\.name)
    if format != nil { variableFiles[path]?.isRaw = true }
    return (assignments, substitute != nil)
  }

  private mutating func addVariables(from paths: [String], for user: ComposeValue?) throws {
    let files = try paths.map { try readVariables($0, for: user) }
    try variables.add(files, &notes)
  }

  /// An entry of `environment`. One without a value gets that of the project's variable, if there is one.
  private mutating func passing(_ name: String, _ value: ComposeValue) -> ComposeValue {
    guard value.text == nil else { return value }
    variables.passed.append((name, variables.values[name] ?? ""))
    guard var traced = variables.traced(name) else { return value }
    traced.references.append(.init(passing: name, at: value.place))
    let result = ComposeValue(traced, at: value.place)
    result.tracedName = value.tracedName
    return result
  }

  private mutating func completeEnvironment(of service: ComposeValue, named serviceName: String) throws {
    let own = (service.peek("environment")?.members ?? []).map { ($0.name, passing($0.name, $0.value)) }
    var files: [ComposeVariables.File] = []
    for entry in service["env_file"]?.elements ?? [] {
      let file = try path(entry["path"] ?? entry)
      if entry["required"]?.isTrue == false, host.entry(file) == .missing, host.remembered(file) == nil { continue }
      files.append(try readVariables(file, for: entry))
      variableFiles[file]?.readers.insert(serviceName)
    }
    unsetEntries[serviceName] = own.filter { $0.1.text == nil }.map(\.0)
    var all = try variables.members(of: files, beside: own, &notes)
    for (name, value) in own { all[name] = value }
    service.set("environment", ComposeValue(.map(all.all.filter { $0.value.text != nil }), at: service.place))
  }
}
