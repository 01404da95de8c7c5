import Base

/// The images that are built from the checkout.
struct ComposeBuilds {
  let project: ComposeProject
  let fence: ComposeFence
  let host: ComposeHost
  let services: [ComposeService]
  let secrets: ComposeSecrets
  let note: (String, ComposeValue) -> Void

  private static let servicePrefix = "service:"

  /// The folder or URL from which a service is built; nil if it only has an image.
  func context(of service: ComposeService) -> String? {
    guard let build = service["build"] else { return nil }
    let path = build["context"]?.text ?? "."
    return Self.isRemote(path) ? path : host.absolute(path, from: (build["context"] ?? build).place.base)
  }

  /// The engine takes anything else for a path, whatever it looks like.
  private static func isRemote(_ context: String) -> Bool {
    ["http://", "https://", "git://", "ssh://", "git@"].contains(where: context.hasPrefix)
  }

  /// The builds in their order. Services that are built alike share one image, unless a build names theirs.
  ///
  /// A build is named after its application, whatever its `image` says. Under that name, it would take the place of a
  /// registry's image in every job of the namespace.
  func choose() throws -> [ComposeConversion.Build] {
    guard services.contains(where: { $0["build"] != nil }) else { return [] }
    var builders: [String: ComposeService] = [:]
    for service in services.reversed() where service["build"] != nil {
      builders[Self.fullName(service.image)] = service
      service.image = ComposeService.buildName(of: service.name, in: project.name)
    }
    var bases: [String: [ComposeService]] = [:]
    for service in services where service["build"] != nil { bases[service.name] = try self.bases(of: service) }
    let order = try buildOrder(bases)
    var builds: [ComposeConversion.Build] = []
    // A shared image has the name of its first service. A new dependency must not rename it, and so replace its users.
    for service in services {
      let isBase = bases.values.joined().contains { $0 === service }
      guard let build = try build(of: service, isBase: isBase, hasBase: bases[service.name]?.isEmpty == false) else {
        continue
      }
      let twin = builds.first { other in
        other.environment == build.environment
          && other.arguments == build.arguments.map { $0 == build.image ? other.image : $0 }
      }
      if let twin, !isBase { service.image = twin.image } else { builds.append(build) }
    }
    for service in services where service["build"] == nil {
      service.image = builders[Self.fullName(service.image)]?.image ?? service.image
    }
    return order.flatMap { service in builds.filter { $0.image == service.image && service["build"] != nil } }.distinct
  }

  // MARK: Order

  /// Each service comes after its bases, and where that allows it, after those that it depends on.
  private func buildOrder(_ bases: [String: [ComposeService]]) throws -> [ComposeService] {
    var order: [ComposeService] = []
    var rest = services
    while let first = rest.first {
      let names = Set(rest.map(\.name))
      let ready = rest.filter { names.isDisjoint(with: bases[$0.name, default: []].map(\.name)) }
      let free = ready.first { names.isDisjoint(with: $0["depends_on"]?.members.map(\.name) ?? []) }
      guard let next = free ?? ready.first else {
        throw ComposeError("The images that \(first.name) is built from form a cycle.", at: first.value.place)
      }
      order.append(next)
      rest.removeAll { $0 === next }
    }
    return order
  }

  /// The other services whose built images go into this one's.
  private func bases(of service: ComposeService) throws -> [ComposeService] {
    let contexts = (service["build"]?["additional_contexts"]?.members ?? []).compactMap(\.value.text)
    let images = imagesInDockerfile(of: service) + contexts.map { String($0.trimmingPrefix("docker-image://")) }
    let wanted = Set(images.map(Self.fullName))
    return services.filter { other in
      guard other !== service, other["build"] != nil else { return false }
      let name = Self.fullName(nameInCompose(of: other))
      // Services that build the same image do not start from each other.
      guard name != Self.fullName(nameInCompose(of: service)) else { return false }
      return contexts.contains(Self.servicePrefix + other.name) || wanted.contains(name)
        || wanted.contains(Self.fullName(other.image))
    }
  }

  /// The name under which a Dockerfile expects a service's image.
  private func nameInCompose(of service: ComposeService) -> String {
    service["image"]?.text ?? "\(project.name)-\(service.name)".lowercased()
  }

  private static func fullName(_ image: String) -> String {
    let name = String(image.trimmingPrefix("docker.io/").trimmingPrefix("library/").trimmingPrefix("localhost/"))
    return name.lastComponent.contains(":") ? name : name + ":latest"
  }

  private func dockerfile(of service: ComposeService) -> String {
    guard let context = context(of: service), !Self.isRemote(context) else { return "" }
    return host.text(host.absolute(service["build"]?["dockerfile"]?.text ?? "Dockerfile", from: context)) ?? ""
  }

  /// What `FROM`, `COPY --from` and `RUN --mount` name, with the build's arguments filled in.
  private func imagesInDockerfile(of service: ComposeService) -> [String] {
    let given = Dictionary(arguments(of: service).map { ($0.name, $0.text.text) }) { _, last in last }
    var variables = ComposeVariables([:])
    var images: [String] = []
    let lines = dockerfile(of: service).split(whereSeparator: \.isNewline).map { String($0).trimmed() }
    let text = lines.filter { !$0.hasPrefix("#") }.joined(separator: "\n").replacing("\\\n", with: " ")
    for line in text.fields("\n") {
      let words = line.split(whereSeparator: \.isWhitespace).map { $0.filter { !"\"'".contains($0) } }
      let (options, others) = (words.filter { $0.hasPrefix("--") }, words.dropFirst().filter { !$0.hasPrefix("--") })
      switch words.first?.uppercased() {
      case "ARG":
        for (name, preset) in others.map({ $0.cut(at: "=") }) {
          if let value = given[name] ?? preset.map({ variables.filling($0) }) { variables.define(name, as: value) }
        }
      case "FROM": images += others.prefix(1).map { variables.filling($0) }
      default:
        let sources = options.flatMap { $0.trimmingPrefix("--").trimmingPrefix("mount=").split(separator: ",") }
        images += sources.filter { $0.hasPrefix("from=") }.map { variables.filling(String($0.dropFirst(5))) }
      }
    }
    return images
  }

  // MARK: The engine's command

  private func arguments(of service: ComposeService) -> [(name: String, text: TracedText, value: ComposeValue)] {
    (service["build"]?["args"]?.useMembers() ?? []).compactMap { name, value in
      (value.text == nil ? project.variables.traced(name) : value.traced).map { (name, $0, value) }
    }
  }

  private func build(of service: ComposeService, isBase: Bool, hasBase: Bool) throws -> ComposeConversion.Build? {
    guard let build = service["build"], let context = context(of: service) else { return nil }
    for key in ["context", "dockerfile"] { try build[key]?.requireLocalChoice(of: "what is built") }
    var words = ["build", "-t", service.image]
    if isBase, nameInCompose(of: service) != service.image { words += ["-t", nameInCompose(of: service)] }
    if let file = build["dockerfile"] {
      let name = try file.string()
      words += ["-f", Self.isRemote(context) ? name : try local(host.absolute(name, from: context), at: file)]
    } else if !Self.isRemote(context) {
      for name in ["Dockerfile", "dockerfile", "Containerfile"] {
        try fence.admit(context + "/" + name, at: build.place)
      }
    }
    if let target = try build["target"]?.string() { words += ["--target", target] }
    if let platform = try service["platform"]?.string() { words += ["--platform", platform] }
    if let network = try build["network"]?.string(), network != "default" { words += ["--network", network] }
    for entry in build["extra_hosts"]?.hostEntries ?? [] { words += ["--add-host", entry] }
    if build["no_cache"]?.isTrue == true { words.append("--no-cache") }
    // No registry has the image of another service.
    if build["pull"]?.isTrue == true, !hasBase { words.append("--pull") }
    var environment: [String: String] = [:]
    for (name, traced, value) in arguments(of: service) {
      let isSecret = secrets.spans(ofVariable: name, traced).contains(where: \.isPassword)
      if isSecret, SecretNames.steersNoProgram(name) {
        environment[name] = traced.text
        words += ["--build-arg", name]
        continue
      }
      guard !isSecret else {
        throw ComposeError(
          "This machine's list of processes would show \(name). Pass it under build.secrets, or give it a name such as "
            + "APP_TOKEN, which no program but the build reads.", at: value.place)
      }
      words += ["--build-arg", "\(name)=\(traced.text)"]
    }
    for entry in build["secrets"]?.elements ?? [] {
      words += ["--secret", try secretOption(entry, of: service, environment: &environment)]
    }
    for (name, value) in build["additional_contexts"]?.useMembers() ?? [] {
      words += ["--build-context", "\(name)=\(try additionalContext(value))"]
    }
    // The classic builder knows neither.
    if words.contains("--secret") || words.contains("--build-context") { environment["DOCKER_BUILDKIT"] = "1" }
    words.append(
      Self.isRemote(context) ? try remote(context, at: build["context"] ?? build) : try local(context, at: build))
    return .init(image: service.image, arguments: words, environment: environment, startsFromOwnImage: hasBase)
  }

  /// A path that the engine will read, in a form that it cannot take for an option or an address.
  private func local(_ path: String, at value: ComposeValue) throws -> String {
    try fence.admit(path, at: value.place)
    let shown = host.relative(path)
    return shown.hasPrefix("-") || shown.contains(where: ":@".contains) ? path : shown
  }

  private func remote(_ address: String, at value: ComposeValue) throws -> String {
    guard let secret = value.traced.sources.first(where: secrets.isPassword) else { return address }
    throw ComposeError(
      "This machine's list of processes would show \(secret.name). Clone that repository, and name its folder.",
      at: value.place)
  }

  private func additionalContext(_ value: ComposeValue) throws -> String {
    try value.requireLocalChoice(of: "what is built")
    let text = try value.string()
    if Self.isRemote(text) || text.hasPrefix("docker-image://") { return try remote(text, at: value) }
    if text.hasPrefix(Self.servicePrefix) {
      guard let other = services.first(where: { Self.servicePrefix + $0.name == text }), other["build"] != nil else {
        throw value.expected("a service that has a build, and is in the active profiles")
      }
      return "docker-image://" + other.image
    }
    guard !text.contains("://") else { throw value.expected("a folder, a URL, service:NAME or docker-image://NAME") }
    return try local(host.absolute(text, from: value.place.base), at: value)
  }

  /// The value of `--secret`. A text gets there through a variable whose name is ours.
  private func secretOption(_ entry: ComposeValue, of service: ComposeService, environment: inout [String: String])
    throws -> String
  {
    let name = try (entry["source"] ?? entry).string()
    try (entry["source"] ?? entry).requireLocalChoice(of: "one of the secrets")
    guard let declared = project.root["secrets"]?.peek(name) else {
      throw ComposeError("Declare \(name) under the file's secrets.", at: entry.place)
    }
    // The option is a line of CSV.
    func field(_ text: String) -> String {
      text.contains { $0.isNewline || ",\"".contains($0) } ? "\"\(text.replacing("\"", with: "\"\""))\"" : text
    }
    let id = field("id=" + (entry["target"]?.text ?? name))
    try declared["environment"]?.requireLocalChoice(of: "a variable")
    var text = declared["environment"]?.text.flatMap { project.variables.values[$0] }
    var lack = "\(declared["environment"]?.text ?? "its value") is not set"
    if let file = declared["file"] {
      let path = host.absolute(try file.string(), from: file.place.base)
      if case .file = host.entry(path) {
        try file.requireLocalChoice(of: "a file")
        return id + "," + field("src=" + (try local(path, at: file)))
      }
      text = host.substitute(for: path)
      lack = "\(host.relative(path)) is missing"
    }
    guard let text else {
      throw ComposeError("The build of \(service.name) needs \(name), but \(lack). Provide it.", at: declared.place)
    }
    let variable = "NOMADD_BUILD_SECRET_\(environment.count)"
    environment[variable] = text
    return "\(id),env=\(variable)"
  }

  /// The service's image, or the one that the last stage of its build starts from.
  func baseImage(of service: ComposeService) -> String {
    guard service["build"] != nil else { return service.image }
    let lines = dockerfile(of: service).lowercased().split(whereSeparator: \.isNewline)
    let stages = lines.map { $0.split(whereSeparator: \.isWhitespace).filter { !$0.hasPrefix("--") } }
      .filter { $0.first == "from" && $0.count > 1 }
    var name = service["build"]?["target"]?.text?.lowercased()
    // A stage may start from an earlier one.
    for stage in stages.reversed() where name == nil || (stage.count > 2 && stage.last == name?[...]) {
      name = String(stage[1])
    }
    return name ?? ""
  }

  /// False if only a mount could bring a folder: the service's build copies nothing of it, or stops at a `target`
  /// before the stage that copies all of it.
  func mayCopy(_ folder: String, for service: ComposeService) -> Bool {
    let text = dockerfile(of: service).replacing("\\\n", with: " ")
    guard let context = context(of: service), !text.isEmpty else { return true }
    let lines = text.split(whereSeparator: \.isNewline).map { $0.split { $0.isWhitespace || "[]\",".contains($0) } }
    func copied(by lines: ArraySlice<[Substring]>) -> [String] {
      let copies = lines.filter { words in
        words.first?.uppercased().isOne(of: "COPY ADD") == true && !words.contains { $0.hasPrefix("--from") }
      }
      return copies.flatMap { $0.dropFirst().dropLast() }.filter { !$0.hasPrefix("--") }.map { source in
        // A pattern or a variable may stand for anything in its folder.
        let plain = source.split(separator: "/").prefix { !$0.contains(where: "*?$".contains) }
        return (context + "/" + plain.joined(separator: "/")).normalizedPath
      }
    }
    let target: String? = service["build"]?["target"]?.text?.lowercased()
    let stages: [Int] = lines.indices.filter { lines[$0].first?.uppercased() == "FROM" }
    let end: Int = stages.drop { lines[$0].last?.lowercased() != target }.dropFirst().first ?? lines.count
    let built: [String] = copied(by: lines[..<end])
    if built.contains(where: { folder.isWithin($0) }) { return true }
    return built.contains { $0.isWithin(folder) } && !copied(by: lines[end...]).contains { folder.isWithin($0) }
  }

  /// Only the image itself could tell for certain.
  func lacksShell(_ service: ComposeService) -> Bool {
    let bare = """
      scratch distroless chiseled chainguard cgr dhi portainer loki tempo mimir otel nats etcd coredns whoami dozzle
      watchtower cloudflared headscale surrealdb zitadel vikunja gatus beszel openobserve
      """
    return baseImage(of: service).nameParts.contains { $0.isOne(of: bare) }
  }
}
