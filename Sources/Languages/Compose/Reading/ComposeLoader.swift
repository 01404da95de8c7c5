import Base

/// An application as `docker compose config` shows it.
struct ComposeProject {
  let name: String
  let root: ComposeValue
  /// The services of the active profiles, each with its complete `environment`.
  let services: [ComposeValue.Member]
  let variables: ComposeVariables
  /// See `ComposeConversion.files`.
  let files: [String]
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
  private static let depthMax = 16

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
    var name = base.lastComponent
    var isNamed = wanted != nil || variables.values["COMPOSE_PROJECT_NAME"] != nil
    var services: Set<String> = []
    for path in paths {
      let root = try parse(path, base: base, for: nil)
      services.formUnion(root["services"]?.members.map(\.name) ?? [])
      guard let own = root["name"] else { continue }
      isNamed = true
      try variables.expand(own, &notes)
      name = try own.string()
    }
    name = wanted ?? variables.values["COMPOSE_PROJECT_NAME"] ?? name
    name = name.lowercased().filter { $0.isOfName || $0 == "-" }
    name = name.slug.isEmpty ? "app" : String(name.drop { !$0.isAlphanumeric })
    if let wanted, wanted != name {
      throw ComposeError("A name has lower-case letters, digits, dashes and underscores. Try -name \(name).", at: nil)
    }
    return ComposeOutline(name: name, isNamed: isNamed, services: services)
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
    let active = variables.values["COMPOSE_PROFILES", default: ""].fields(",").map { $0.trimmed() }
    var services: [ComposeValue.Member] = []
    for (name, service) in root["services"]?.members ?? [] {
      if let profiles = service["profiles"], let profile = profiles.texts.first, !active.contains("*"),
        !profiles.texts.contains(where: active.contains)
      {
        notes.add("\(name) is left out. To convert it, set COMPOSE_PROFILES=\(profile).", at: profiles.place)
        continue
      }
      for profile in service["profiles"]?.elements ?? [] {
        let chooser = variables.fromMemory.contains("COMPOSE_PROFILES") ? "COMPOSE_PROFILES" : profile.rememberedSource
        if let chooser { throw ComposeError(remembered: chooser, chooses: "the service \(name)", at: profile.place) }
      }
      try completeEnvironment(of: service)
      services.append((name, service))
    }
    return ComposeProject(name: name, root: root, services: services, variables: variables, files: filesRead.distinct)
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
    for name in ["COMPOSE_FILE", "COMPOSE_PATH_SEPARATOR"] where variables.fromMemory.contains(name) {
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
    for path in others.reversed().map({ host.absolute($0, from: host.directory) }) {
      if host.substitute(for: path) == nil { _ = try text(path, for: nil) }
      try addVariables(from: path)
    }
    let isDisabled = host.environment["COMPOSE_DISABLE_ENV_FILE"]?.lowercased().isOne(of: "1 t true") == true
    if others.isEmpty, !isDisabled { try addVariables(from: folder + "/.env") }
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
    return ["yml", "yaml"].map { "\(stem).override.\($0)" }.first { host.entry($0) != .missing }
  }

  private mutating func text(_ path: String, for user: ComposeValue?) throws -> String {
    try fence.admit(path, at: user?.place)
    filesRead.append(host.relative(path))
    if let text = host.text(path) { return text }
    let problem = host.entry(path) == .missing ? "does not exist" : "is no readable text file"
    throw ComposeError("\(host.relative(path)) \(problem).", at: user?.place)
  }

  private mutating func parse(_ path: String, base: String, for user: ComposeValue?) throws -> ComposeValue {
    try ComposeYAML.value(of: text(path, for: user), in: ComposePlace(file: host.relative(path), base: base))
  }

  private func path(_ value: ComposeValue) throws -> String {
    let path = host.absolute(try value.string(), from: value.place.base)
    if host.entry(path) != .missing { try value.requireLocalChoice(of: "a file") }
    return path
  }

  /// One file, with its variables replaced and its short forms widened so that they merge.
  private mutating func document(_ path: String, base: String, for user: ComposeValue?) throws -> ComposeValue {
    let root = try parse(path, base: base, for: user)
    try variables.expand(root, &notes)
    for (_, service) in root.peek("services")?.members ?? [] {
      if let build = service.peek("build"), build.text != nil {
        build.content = .map([("context", build.copy())])
      }
      if let files = service.peek("env_file"), files.text != nil {
        files.content = .list([files.copy()])
      }
      for key in ["environment", "labels", "sysctls", "depends_on", "networks"] { try service.peek(key)?.turnIntoMap() }
      for key in ["args", "additional_contexts"] { try service.peek("build")?.peek(key)?.turnIntoMap() }
      try service.peek("deploy")?.peek("labels")?.turnIntoMap()
    }
    return root
  }

  private mutating func load(_ paths: [String], base: String, for user: ComposeValue?, depth: Int) throws
    -> ComposeValue
  {
    guard depth < Self.depthMax else { throw ComposeError("The files include each other.", at: user?.place) }
    var result = ComposeValue(.map([]), at: ComposePlace(file: host.relative(paths[0]), base: base))
    for file in paths {
      let root = try document(file, base: base, for: user)
      for entry in root.peek("include")?.elements ?? [] {
        let files = try (entry["path"] ?? entry).elements.map(path)
        guard let folder = try entry["project_directory"].map(path) ?? files.first?.parentFolder else { continue }
        let outer = variables.values
        for own in try entry["env_file"]?.elements.reversed().map(path) ?? [folder + "/.env"] {
          try addVariables(from: own)
        }
        result = result.overridden(by: try load(files, base: folder, for: entry, depth: depth + 1))
        variables.values = outer
      }
      for (name, service) in root.peek("services")?.members ?? [] {
        root.peek("services")?.set(name, try extended(service, in: root, depth: 0))
      }
      result = result.overridden(by: root)
    }
    return result
  }

  private mutating func extended(_ service: ComposeValue, in root: ComposeValue, depth: Int) throws -> ComposeValue {
    guard let link = service.peek("extends") else { return service }
    guard depth < Self.depthMax else { throw ComposeError("The services extend each other.", at: link.place) }
    var source = root
    if let file = try link["file"].map(path) { source = try document(file, base: file.parentFolder, for: link) }
    let name = try (link["service"] ?? link).string()
    try (link["service"] ?? link).requireLocalChoice(of: "a service")
    guard let parent = source.peek("services")?.peek(name) else {
      throw ComposeError("There is no service \(name) to extend.", at: link.place)
    }
    let result = try extended(parent, in: source, depth: depth + 1).overridden(by: service)
    result.set("extends", nil)
    result.place = service.place
    return result
  }

  private mutating func readVariables(_ path: String, for user: ComposeValue?) throws -> [ComposeValue.Member] {
    let file = ComposePlace(file: host.relative(path), base: path.parentFolder)
    let substitute = host.substitute(for: path)
    let content = try substitute ?? text(path, for: user)
    let isRaw = user?["format"]?.text == "raw"
    return try variables.read(content, in: file, isRaw: isRaw, isRemembered: substitute != nil, &notes)
  }

  /// Variables that are already set stay.
  private mutating func addVariables(from path: String) throws {
    let isFile = if case .file = host.entry(path) { true } else { false }
    guard isFile || host.substitute(for: path) != nil else { return }
    for (name, value) in try readVariables(path, for: nil).reversed() where variables.values[name] == nil {
      variables.values[name] = value.text
    }
  }

  private mutating func completeEnvironment(of service: ComposeValue) throws {
    let all = ComposeValue(.map([]), at: service.place)
    let outer = variables.values
    for entry in service["env_file"]?.elements ?? [] {
      let file = try path(entry["path"] ?? entry)
      if entry["required"]?.isTrue == false, host.entry(file) == .missing, host.remembered(file) == nil { continue }
      for (name, value) in try readVariables(file, for: entry) {
        value.isFromEnvFile = true
        all.set(name, value)
        variables.values[name] = outer[name] ?? value.text
      }
    }
    variables.values = outer
    for (name, value) in service.peek("environment")?.members ?? [] {
      guard value.elements.isEmpty else {
        _ = try value.string()
        all.set(name, value)
        continue
      }
      variables.passed.append((name, outer[name] ?? ""))
      all.set(name, variables.traced(name).map { ComposeValue($0, at: value.place) })
      all.peek(name)?.tracedName = value.tracedName
    }
    service.set("environment", all)
  }
}
