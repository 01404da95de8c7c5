import Base
import JobFile

/// Makes a job of a Compose project, with one group for each service.
final class ComposeConverter {
  let project: ComposeProject
  let fence: ComposeFence
  let host: ComposeHost
  let services: [ComposeService]
  /// The services that the ingress and the clients replace.
  let replaced: [ComposeService]
  var volumes: [ComposeVolume] = []
  var volumesBySource: [String: ComposeVolume] = [:]
  /// By source, the label of its volume.
  var labels: [String: String] = [:]
  /// Those of all services.
  var mountEntries: [ComposeMountEntry] = []
  var mounts: [ComposeMount] = []
  /// The sources that some service has in its image, and may write to.
  var writtenSources: Set<String> = []
  var routes: [ComposeConversion.Route] = []
  let secrets: ComposeSecrets
  /// See `ComposeConversion.secretFiles`.
  var secretFiles: Set<String> = []
  /// See `ComposeRunning.proxyRules`.
  var proxyRules: [String: String] = [:]
  /// By path, what `files(at:)` has found. Many services may mount the same.
  var mountedFiles: [String: [MountedFile]?] = [:]
  /// By the service that they lead to, the entries of all `links`.
  private(set) lazy var links: [String: [ComposeValue]] = Dictionary(
    grouping: services.flatMap { $0["links"]?.elements ?? [] }
  ) { ($0.text ?? "").cut(at: ":").head }
  private(set) lazy var images = ComposeBuilds(
    project: project, fence: fence, host: host, services: services, secrets: secrets
  ) { [unowned self] in note($0, at: $1) }
  /// Whether any two services share no network.
  private(set) lazy var hasSeparateNetworks: Bool = {
    let all: Set<Set<String>> = Set(services.map(\.networks)).subtracting([[]])
    return all.contains { one in all.contains(where: one.isDisjoint) }
  }()
  private var notes: ComposeNotes
  private let surveys: [ComposeSurvey]

  /// The folders that the client mounts into every container.
  static let reservedTargets = ["/alloc", "/alloc/logs", "/local", "/secrets"]

  init(_ project: ComposeProject, notes: ComposeNotes, fence: ComposeFence) throws {
    self.project = project
    self.notes = notes
    self.fence = fence
    host = fence.host
    secrets = ComposeSecrets(key: fence.host.secretItem)
    var members = project.services
    // The order decides who fills a volume, and how secrets are named. So a release does not take it from the file.
    if let running = fence.host.running, !(PlantedBugs.areCompiledIn && running.followsOrderOfFile) {
      func rank(_ name: String) -> (Int, String) { (running.services.firstIndex(of: name) ?? .max, name) }
      members.sort { rank($0.name) < rank($1.name) }
    }
    let surveys = try members.map { try ComposeSurvey($0.value, at: "services.*") }
    let all = try members.enumerated().map {
      try ComposeService($1.name, $1.value, position: $0, project: project.name)
    }
    let kept = zip(all, surveys).filter { !$0.0.isProxy && !$0.0.managesContainers }
    self.surveys = try [ComposeSurvey(project.root, at: "")] + kept.map { $0.1 }
    services = kept.map { $0.0 }
    replaced = all.filter { $0.isProxy || $0.managesContainers }
    guard !services.isEmpty else {
      throw project.root.expected(all.isEmpty ? "services" : "a service that works without Docker's socket")
    }
  }

  var variablePath: String { "nomad/jobs/" + project.name }

  func note(_ text: String, at value: ComposeValue) { notes.add(text, at: value.place) }

  func service(_ name: String) -> ComposeService? { services.first { $0.name == name } }

  func conversion(hosts: [String]) throws -> ComposeConversion {
    for (text, place) in surveys.flatMap(\.notes) { notes.add(text, at: place) }
    for proxy in replaced where proxy.isProxy {
      try ReplacedProxy(service: proxy, host: host).requireUnderstood(before: services)
    }
    try learnSecrets()
    try requireSecrecy(of: surveys)
    for service in services { try readDependencies(of: service) }
    chooseVolumes()
    for service in try startOrder() { try readMounts(of: service) }
    try keepSentFiles()
    for service in services { try requireFreeTargets(of: service) }
    for service in services { try requireReachableNames(of: service) }
    let routing = ComposeRouting(services: services, running: hosts.isEmpty ? host.running : nil)
    let hosts = hosts.isEmpty ? routing.rememberedOptions : hosts
    for (name, entry) in try routing.assign(hosts) {
      note("\(name) is not served, because a -host of this or an earlier deploy replaces every x-host.", at: entry)
    }
    retireBypassedProxies()
    for service in services { try readRoutes(of: service) }
    inheritChecks()
    let usesIngress = services.contains { !$0.endpoints.isEmpty }
    for service in services where service.count > 0 {
      service.ports = try publicPorts(of: service, usesIngress: usesIngress)
    }
    let builds = try images.choose()
    ComposeSources(converter: self).keep()
    ComposeRelease.chooseCanaries(among: services)
    var groups = JobTree()
    for service in services { try groups.block("group", service.name) { try writeGroup(service, to: &$0) } }
    noteTheRest()

    var job = JobTree()
    job.block("job", project.name) { body in
      body.comment("Other jobs reach only a service that has the tag \"nomadd.allow=JOB\".")
      body.block("meta") { $0.set("nomadd_network", "closed") }
      body.append(groups)
    }
    let survey = try VariableSurvey(self)
    // Compose goes on with a warning, and so does a conversion that releases nothing.
    if host.running != nil, let error = survey.mutilation { throw error }
    if host.running == nil, job.hasDecomposedText {
      note(
        "A job file joins letters with their accents (NFC). To keep every byte, deploy the Compose file.",
        at: project.root)
    }
    let active = Set(project.services.map(\.name))
    let unpulled = services.filter { $0["build"] == nil && $0["pull_policy"]?.text == "never" }
    return ComposeConversion(
      name: project.name, tree: job, variablePath: variablePath, wiring: survey.wiring,
      secrets: secrets.items.map {
        .init(name: $0.name, value: $0.value, isPassword: $0.isPassword, readers: $0.readers.sorted())
      },
      volumes: volumes.map {
        .init(name: name(of: $0), specification: $0.specification(named: name(of: $0)))
      }, composeVolumes: composeVolumes, mounts: mounts,
      sources: Dictionary(uniqueKeysWithValues: volumes.map { ($0.label, $0.source) }),
      hosts: hosts, builds: builds, routes: routes.distinct, notes: notes.lines,
      files: project.files, outsideFiles: fence.outsideFiles.sorted(), secretFiles: secretFiles.sorted(),
      inactiveServices: (project.root.peek("services")?.members ?? []).map(\.name).filter { !active.contains($0) },
      localImages: unpulled.map(\.image), proxyRules: proxyRules)
  }

  private var composeVolumes: [String: String] {
    var names: [String: String] = [:]
    for (key, declared) in project.root.peek("volumes")?.members ?? [] {
      guard let volume = volumesBySource[key] else { continue }
      names[name(of: volume)] = declared.peek("name")?.text ?? project.name + "_" + key
    }
    return names
  }

  private func noteTheRest() {
    let root = project.root
    for proxy in replaced {
      let reason = proxy.isProxy ? "the ingress takes its place" : "it manages containers through Docker's socket"
      note("\(proxy.name) is left out with its settings, because \(reason).", at: proxy.value)
    }
    for (_, network) in root["networks"]?.useMembers() ?? [] { network["external"]?.dismiss() }
    for path in fence.unseen { note("\(path) is outside the archive, so it counts as missing.", at: root) }
    for key in ["name", "include", "secrets", "configs"] { root[key]?.dismiss() }
    for (name, volume) in root["volumes"]?.useMembers() ?? [] where volumesBySource[name] == nil {
      volume.dismiss()
    }
    let unused = root.unused.filter { !$0.name.hasPrefix("services.") } + services.flatMap(\.value.unused)
    for (key, value) in unused {
      note(ComposeKey.omission(of: key, ComposeKey.byPath["services.*." + key]?.remark ?? ""), at: value)
    }
  }

  private func requireFreeTargets(of service: ComposeService) throws {
    let targets = service.targets + service.kept.map(\.entry.path)
    guard let taken = targets.map(\.normalizedPath).first(where: Self.reservedTargets.contains) else { return }
    throw ComposeError(
      "\(service.name) cannot mount \(taken), because every task has a folder of its own there. Choose another path, "
        + "or one below it.", at: (service["volumes"] ?? service.value).place)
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
        other.mayFail = isOptional && (other.mayFail || !other.isStep)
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
    var names = Set(rest.map(\.name))
    while let first = rest.first {
      guard let next = rest.firstIndex(where: { names.isDisjoint(with: $0.awaited.keys) }) else {
        throw ComposeError("The dependencies of \(first.name) form a cycle.", at: first.value.place)
      }
      names.remove(rest[next].name)
      order.append(rest.remove(at: next))
    }
    return order
  }
}
