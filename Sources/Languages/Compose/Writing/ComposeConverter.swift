import Base
import JobFile

/// Makes a job of a Compose project, with one group for each service.
final class ComposeConverter {
  let project: ComposeProject
  let host: ComposeHost
  let services: [ComposeService]
  /// The services that the ingress and the clients replace.
  let replaced: [ComposeService]
  var volumes: [ComposeVolume] = []
  var routes: [ComposeConversion.Route] = []
  var secrets = ComposeSecrets()
  private var notes: ComposeNotes

  /// The servers' limit for the items of one variable.
  private static let variableBytesMax = 64 << 10

  /// What to do about the common keys that have no counterpart.
  private static let remedies = [
    "privileged": "It needs allow_privileged on the clients, and privileged = true in config.",
    "pid": "It needs allowed_modes on the clients, and pid_mode in config.",
    "ipc": "It needs allowed_modes on the clients, and ipc_mode in config.",
    "runtime": "It needs allow_runtimes on the clients, and runtime in config.",
    "devices": "Add a devices block to config, and a constraint for the node that has the device.",
    "dns": "With dns_servers in config, the task would not find the other services.",
    "logging": "nomad job logs shows the output, which the clients rotate.",
    "platform": "Each node pulls the image for its own processor.",
    "volumes_from": "Name the volumes in this service too.",
    "deploy.placement": "Give the group a constraint block.",
  ]

  init(_ project: ComposeProject, notes: ComposeNotes, host: ComposeHost) throws {
    self.project = project
    self.notes = notes
    self.host = host
    let all = try project.services.map { try ComposeService($0.name, $0.value, project: project.name) }
    services = all.filter { !$0.isProxy && !$0.managesContainers }
    replaced = all.filter { $0.isProxy || $0.managesContainers }
    guard !services.isEmpty else {
      throw project.root.expected(all.isEmpty ? "services" : "a service that works without Docker's socket")
    }
  }

  var variablePath: String { "nomad/jobs/" + project.name }

  func note(_ text: String, at value: ComposeValue) { notes.add(text, at: value.place) }

  func service(_ name: String) -> ComposeService? { services.first { $0.name == name } }

  func conversion(hosts: [String]) throws -> ComposeConversion {
    secrets.ordinaryWords.formUnion([project.name] + services.flatMap { [$0.name, $0.repository] })
    for (name, value) in project.variables.uses { secrets.learn(name, value) }
    for (name, text) in services.flatMap({ $0.map("environment") }) { secrets.learn(name, text) }
    for service in services { try readDependencies(of: service) }
    for service in try startOrder() { try readMounts(of: service) }
    for (name, entry) in try ComposeRouting(services: services).assign(hosts) {
      note("\(name) is not served, because a -host of this or an earlier deploy replaces every x-host.", at: entry)
    }
    retireBypassedProxies()
    for service in services { readRoutes(of: service) }
    for service in services where service.count > 0 { service.ports = publicPorts(of: service) }
    ComposeRelease.chooseCanaries(among: services)
    let builds = try chooseBuilds()
    var groups = JobText()
    for service in services { try groups.block("group", service.name) { try writeGroup(service, to: &$0) } }
    noteTheRest()

    var job = JobText()
    job.block("job", project.name) { body in
      body.comment("Other jobs reach only a service that has the tag \"nomadd.allow=JOB\".")
      body.block("meta") { $0.set("nomadd_network", "closed") }
      body.append(groups)
    }
    return ComposeConversion(
      name: project.name, job: try Self.formatted(job), variablePath: variablePath,
      secrets: secrets.items.map { .init(name: $0.name, value: $0.value, readers: $0.readers.sorted()) },
      volumes: try volumes.map {
        .init(
          name: name(of: $0), specification: try Self.formatted(specification(of: $0)),
          companion: companion(of: $0).map(name))
      }, builds: builds, routes: routes.distinct, notes: notes.lines, files: project.files, outsideFiles: [])
  }

  private static func formatted(_ body: JobText) throws -> String {
    do throws(JobFileError) {
      return String(decoding: try Layout.formatted(Array(body.text.utf8), name: "job"), as: UTF8.self)
    } catch {
      throw ComposeError(error.commandText(file: "job"), at: nil)
    }
  }

  private func noteTheRest() {
    let root = project.root
    if secrets.items.reduce(0, { $0 + $1.name.utf8.count + $1.value.utf8.count }) > Self.variableBytesMax {
      note("The secrets exceed the 64 KiB of a variable. Take the passwords out of large mounted files.", at: root)
    }
    for proxy in replaced {
      let reason = proxy.isProxy ? "the ingress takes its place" : "it manages containers through Docker's socket"
      note("\(proxy.name) is left out with its settings, because \(reason).", at: proxy.value)
    }
    if let networks = root["networks"], networks.members.count > 1 {
      note("The networks become one. Every service of this file can connect to every other.", at: networks)
    }
    for (_, network) in root["networks"]?.useMembers() ?? [] {
      if network.peek("external")?.isTrue == true {
        note(
          "Other jobs do not share this network. Give each service that they use the label nomadd.allow=JOB.",
          at: network
        )
      }
      for key in ["name", "external"] { network[key]?.dismiss() }
      if network.peek("driver")?.text?.isOne(of: "bridge overlay") == true { network["driver"]?.dismiss() }
    }
    for key in ["version", "name", "include", "secrets", "configs"] { root[key]?.dismiss() }
    for (name, volume) in root["volumes"]?.useMembers() ?? [] where !volumes.contains(where: { $0.source == name }) {
      volume.dismiss()
    }
    let unused = root.unused.filter { !$0.name.hasPrefix("services.") } + services.flatMap(\.value.unused)
    for (key, value) in unused {
      note("\(key) is left out. \(Self.remedies[key] ?? "")".trimmed(), at: value)
    }
  }

  // MARK: Order

  private func readDependencies(of service: ComposeService) throws {
    let links = (service["links"]?.elements ?? []).map { (name: ($0.text ?? "").cut(at: ":").head, value: $0) }
    for (name, link) in (service["depends_on"]?.useMembers() ?? []) + links {
      let condition = link["condition"]?.text
      let isOptional = link["required"]?.isTrue == false || replaced.contains { $0.name == name }
      guard let other = self.service(name) else {
        if isOptional { continue }
        throw ComposeError("There is no service \(name) in the active profiles.", at: link.place)
      }
      guard other.count > 0, service.awaited[name] == nil else { continue }
      switch condition {
      case "service_completed_successfully":
        other.isStep = true
        service.awaited[name] = .completed
      case "service_healthy": service.awaited[name] = .healthy
      // Many applications crash until their database is up, which here would fail the release.
      case nil, "service_started": service.awaited[name] = other.isDatabase ? .healthy : .started
      default: throw link.expected("service_started, service_healthy or service_completed_successfully")
      }
    }
  }

  /// Each service comes after those that it depends on.
  private func startOrder() throws -> [ComposeService] {
    var order: [ComposeService] = []
    var rest = services
    while let first = rest.first {
      let names = Set(rest.map(\.name))
      guard let next = rest.firstIndex(where: { names.isDisjoint(with: $0.awaited.keys) }) else {
        throw ComposeError("The dependencies of \(first.name) form a cycle.", at: first.value.place)
      }
      order.append(rest.remove(at: next))
    }
    return order
  }

  // MARK: Images

  /// The folder or URL from which a service is built; nil if it only has an image.
  func context(of service: ComposeService) -> String? {
    guard let build = service["build"] else { return nil }
    let path = build["context"]?.text ?? "."
    if path.contains("://") || path.hasPrefix("git@") { return path }
    return host.absolute(path, from: (build["context"] ?? build).place.base)
  }

  /// Services that are built alike share one image, unless the file names theirs.
  private func chooseBuilds() throws -> [ComposeConversion.Build] {
    var builds: [ComposeConversion.Build] = []
    for service in services {
      guard let build = try build(of: service) else { continue }
      let twin = builds.first { other in
        other.environment == build.environment
          && other.arguments == build.arguments.map { $0 == build.image ? other.image : $0 }
      }
      let isNamed = services.contains { $0["image"]?.text == service.image }
      if let twin, !isNamed { service.image = twin.image } else { builds.append(build) }
    }
    return builds.distinct
  }

  private func build(of service: ComposeService) throws -> ComposeConversion.Build? {
    guard let build = service["build"], let context = context(of: service) else { return nil }
    for key in ["context", "dockerfile"] { try build[key]?.requireLocalChoice(of: "what is built") }
    var words = ["build", "-t", service.image]
    if let file = try build["dockerfile"]?.string() {
      words += ["-f", context.hasPrefix("/") ? host.relative(host.absolute(file, from: context)) : file]
    }
    if let target = try build["target"]?.string() { words += ["--target", target] }
    if let platform = try service["platform"]?.string() { words += ["--platform", platform] }
    // A copy, because the job does not need the secrets of a build.
    var secrets = secrets
    var environment: [String: String] = [:]
    for (name, value) in build["args"]?.useMembers() ?? [] {
      guard let text = value.text ?? project.variables.values[name] else { continue }
      let isSecret = secrets.hiding(variable: name, text, from: value) != text
      if isSecret { environment[name] = text }
      words += ["--build-arg", isSecret ? name : "\(name)=\(text)"]
    }
    words.append(context.hasPrefix("/") ? host.relative(context) : context)
    return .init(image: service.image, arguments: words, environment: environment)
  }

  /// Only the image itself could tell for certain.
  func lacksShell(_ service: ComposeService) -> Bool {
    var image = service.image
    if let context = context(of: service) {
      let file = host.text(host.absolute(service["build"]?["dockerfile"]?.text ?? "Dockerfile", from: context)) ?? ""
      let stages = file.split(whereSeparator: \.isNewline).map { $0.lowercased() }.filter { $0.hasPrefix("from ") }
      let target = service["build"]?["target"]?.text?.lowercased()
      image = stages.first { $0.fields(" ").last == target } ?? stages.last ?? ""
    }
    let bare = """
      scratch distroless chiseled chainguard cgr dhi portainer loki tempo mimir otel nats etcd coredns whoami dozzle
      watchtower cloudflared headscale surrealdb zitadel vikunja gatus beszel openobserve
      """
    return image.nameParts.contains { $0.isOne(of: bare) }
  }
}
