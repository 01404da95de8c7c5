import Base
import IngressRecords
import JobFile
import Workload

/// A service of a Compose file, and what has been decided about it.
final class ComposeService {
  enum Condition: String { case started, healthy, completed }

  let name: String
  /// Among the services of the job.
  let position: Int
  let value: ComposeValue
  var image: String
  /// 0 if it has a schedule.
  var count: Int
  /// The value of `x-schedule`.
  let schedule: String?
  /// How many of its instances may run at once.
  var writerCount: Int { schedule == nil ? count : 1 }
  /// The command of its health check; empty if it has none.
  let tracedCheck: [TracedText]
  var check: [String] { tracedCheck.map(\.text) }
  /// Whether the image's own check is turned off.
  let disablesCheck: Bool
  let bindings: [ComposeBinding]
  /// Whether another service waits for its successful end, as for a migration.
  var isStep = false
  /// Whether it is a step that none of those who wait for it requires.
  var mayFail = false
  /// The size of the files in its `secrets/`.
  var secretFileBytes = 0
  /// Whether its `env` or `config` reads the job's variable.
  var refersToSecrets = false
  /// By name, the services that it waits for.
  var awaited: [String: Condition] = [:]
  /// The names from `-host` or `x-host`, with the container's ports.
  var hosts: [(name: String, port: Int)] = []
  /// The container's ports to which the ingress sends requests, each with the tags that ask for that.
  var endpoints: [(port: Int, tags: [String])] = []
  /// Its public ports.
  var ports: [ComposePort] = []
  /// The container's ports that the file publishes, and that stay private because they are a store's.
  var privatePorts: [Int] = []
  /// The port to which the application's own web server passes requests.
  var backendPort: Int?
  var hasCanary = false
  /// Whether it has a canary exactly while its trees have no data; see `KeptPath.canaryKey`.
  var overlapsWithoutData: Bool = false
  /// Whether it mounts the files that have its host's time zone.
  var hasHostZone: Bool = false
  /// Whether it answers visitors, and lacks a canary only because nobody has said that it can share its volume.
  var pausesForVolume = false
  var mountedTexts: [String] = []
  /// By service, the port to which it passes requests. Ask only once its mounts have been read.
  private(set) lazy var forwardedPorts: [String: Int] = findForwardedPorts()
  /// The first `Host(…)` in its rules, as it is written.
  private(set) lazy var labelledHost: String? = findLabelledHost()
  /// The image without its tag, and without the name of Docker's registry.
  let repository: String
  var mounts: [(volume: ComposeVolume, target: String, isReadOnly: Bool)] = []
  /// Its `KeptPath`s. One that `isOwn` belongs to each replica, and the other plain ones hold sent files.
  var kept: [(volume: ComposeVolume, entry: KeptPath, isOwn: Bool)] = []
  /// Its mounts of `ComposeConverter.writtenSources`, each with whether its build copies that source.
  var sourceMounts: [(source: String, target: String, isReadOnly: Bool, isInImage: Bool)] = []
  /// See `ComposeHost.sourceStates`.
  var sourceState: ComposeHost.SourceState?
  /// Its mounts of this machine's files, each with the path of one that travels as a bundle and not in templates.
  var sentMounts: [(source: String, target: String, isReadOnly: Bool, bundled: String?)] = []
  var mountedFiles: [MountedFiles] = []
  /// The volumes that get their first content from its image.
  var seeds: [(volume: ComposeVolume, path: String)] = []
  /// The `template` blocks of its mounted files, and the entries of `config.volumes` that put them in place.
  var templates = JobTree()
  var binds: [String] = []
  var tmpfs: [(target: String, bytes: Int?)] = []

  init(_ name: String, _ value: ComposeValue, position: Int, project: String) throws {
    guard name.allSatisfy({ $0.isOfName || "-.".contains($0) }), !name.slug.isEmpty else {
      throw value.expected("a name of letters, digits, dots, dashes and underscores")
    }
    guard value["image"] != nil || value["build"] != nil else { throw value.expected("image or build in \(name)") }
    self.name = name
    self.value = value
    self.position = position
    image = try value["image"]?.string() ?? Self.buildName(of: name, in: project)
    repository = String(image.trimmingPrefix("docker.io/").trimmingPrefix("library/").prefix { $0 != ":" && $0 != "@" })
    schedule = try Self.schedule(of: value)
    count = try schedule != nil ? 0 : (value["deploy"]?["replicas"] ?? value["scale"])?.integer() ?? 1
    bindings = try ["ports", "expose"].flatMap { key in
      try (value[key]?.elements ?? []).map { try ComposeBinding($0, isPublished: key == "ports") }
    }
    let test = value["healthcheck"]?["test"]
    let words = try test.map { $0.text == nil ? try $0.tracedWords() : [TracedText("CMD-SHELL"), $0.traced] } ?? []
    disablesCheck = value["healthcheck"]?["disable"]?.isTrue == true || words.first?.text == "NONE"
    switch disablesCheck ? nil : words.first?.text {
    case nil: tracedCheck = []
    case "CMD": tracedCheck = Array(words.dropFirst())
    case "CMD-SHELL": tracedCheck = [TracedText("/bin/sh"), TracedText("-c")] + words.dropFirst()
    default: throw (test ?? value).expected("CMD, CMD-SHELL or NONE first")
    }
  }

  static func buildName(of service: String, in project: String) -> String { "\(project.slug)-\(service.slug):1" }

  private static func schedule(of service: ComposeValue) throws -> String? {
    // As an ordinary service, a nightly task would run at once.
    for (key, guess) in service.members where key.hasPrefix("x-cron") || key.isOne(of: "x-scheduled x-schedules") {
      throw ComposeError("A service has no key \(key). Did you mean x-schedule?", at: guess.place)
    }
    guard let given: ComposeValue = service["x-schedule"], given.text != "" else { return nil }
    guard let text: String = given.text, GroupSchedule(text, of: "") != nil else {
      throw given.expected(GroupSchedule.form)
    }
    return text
  }

  subscript(key: String) -> ComposeValue? { value[key] }

  func map(_ key: String) -> [(name: String, text: String)] {
    (value[key]?.useMembers() ?? []).map { ($0.name, $0.value.text ?? "") }
  }

  var labels: [ComposeValue.Member] {
    [value["labels"], value["deploy"]?["labels"]].flatMap { $0?.useMembers() ?? [] }
  }

  /// The label that names the other jobs which may connect to a service, separated by commas.
  static let accessLabel = "nomadd.allow"

  /// One tag for each job in that label.
  var accessTags: [String] {
    let jobs = labels.filter { $0.name == Self.accessLabel }.flatMap { ($0.value.text ?? "").fields(",") }
    return jobs.map { $0.trimmed() }.filter { !$0.isEmpty }.distinct.map { "\(Self.accessLabel)=\($0)" }
  }

  var isPostgres: Bool { repository.isOne(of: "postgres postgis/postgis pgvector/pgvector timescale/timescaledb") }
  var isDatabase: Bool { isPostgres || repository.isOne(of: "mysql mariadb mongo redis valkey/valkey") }

  /// Whether it runs a database's server, and not one of the tools in the same image.
  var runsDatabase: Bool {
    guard isDatabase, value["entrypoint"] == nil else { return false }
    guard let program = value["command"]?.texts.first?.cut(at: " ").head else { return true }
    return program.hasPrefix("-") || program.isOne(of: "postgres mysqld mariadbd mongod redis-server valkey-server")
  }

  /// The names of those that it joins; empty if it has a `network_mode`.
  var networks: Set<String> {
    guard value.peek("network_mode") == nil else { return [] }
    let named: [String] = (value.peek("networks")?.members ?? []).map(\.name)
    return named.isEmpty ? ["default"] : Set(named)
  }

  /// The paths at which the file mounts something, apart from volumes without a name.
  var targets: [String] {
    let bound: [String] = binds.flatMap { $0.fields(":").dropFirst().prefix(1) }
    let sent: [String] = sourceMounts.map(\.target) + sentMounts.map(\.target)
    return (bound + mounts.map(\.target) + tmpfs.map(\.target) + sent).map(\.normalizedPath)
  }

  /// The volumes of its own folders that two instances must not share.
  var ownData: [ComposeVolume] {
    kept.filter { $0.isOwn && !TransientNames.contains(path: $0.entry.path) }.map(\.volume)
  }

  var isOnHost: Bool { value["network_mode"]?.text == "host" }

  /// A host name that every run of an instance has; nil for a service that keeps no data.
  var lastingHostName: JobTree.Term? {
    guard !isOnHost, mounts.contains(where: { !$0.isReadOnly }) || !ownData.isEmpty else { return nil }
    let stem = String(name.slug.prefix(56))
    return count > 1 ? .pieces([.literal(stem + "-"), .variable("NOMAD_ALLOC_INDEX")]) : .text(stem)
  }

  /// Whether a host name is a word of its settings.
  func mentions(_ name: String, inFiles: Bool) -> Bool {
    let texts = map("environment").map(\.text) + (value["command"]?.texts ?? []) + (inFiles ? mountedTexts : check)
    return texts.contains { text in
      text.includes(name) && text.split { !$0.isOfName && $0 != "-" }.contains(name[...])
    }
  }

  /// Says that its name does not lead to the addresses of its instances as in Docker, if a service may rely on that.
  func addressNote(names: [String], among services: [ComposeService]) -> String? {
    // Stores that name each other form a cluster, or watch each other as Redis Sentinel does.
    guard count > 1 || StoreNames.isStore(image: image) else { return nil }
    let isMentioned = services.contains { other in
      guard count > 1 || (other !== self && other.repository.hasPrefix(repository)) else { return false }
      return names.contains { other.mentions($0, inFiles: true) }
    }
    guard isMentioned else { return nil }
    let fact =
      count > 1
      ? "is one address, which spreads connections over the \(count) replicas"
      : "is a lasting address, and not that of the instance itself"
    return
      "\(names[0]) \(fact). A program that needs the address of each, as for metrics or a cluster's members, looks "
      + "up \(names[0]).service.NAMESPACE.nomad."
  }

  /// `restart`, or its counterpart under `deploy`; nil if the file has neither.
  var restart: (mode: String, limit: Int?)? {
    let policy = value["deploy"]?["restart_policy"]
    guard let given = value["restart"] ?? policy else { return nil }
    let (mode, limit) = (policy?["condition"]?.text ?? given.text ?? "any").cut(at: ":")
    return (mode, limit.flatMap { UInt16($0) }.map { Int($0) })
  }

  var neverRestarts: Bool { restart?.mode.isOne(of: "no none false") == true }

  /// Empty unless it asks Traefik for routes.
  var traefikLabels: [ComposeValue.Member] {
    let all = labels.filter { TraefikTags.isForTraefik($0.name) && schedule == nil }
    return all.contains { $0.name == "traefik.enable" && !$0.value.isTrue } ? [] : all
  }

  /// The port to which Traefik would send requests; nil if only the image could tell.
  var labelledPort: Int? {
    let label = traefikLabels.first { $0.name.lowercased().hasSuffix(".server.port") }
    return label.flatMap { Int($0.value.text ?? "") } ?? bindings.map { $0.targets[0] }.min()
  }

  private func findLabelledHost() -> String? {
    for rule in traefikLabels.filter({ $0.name.hasSuffix(".rule") }).compactMap(\.value.text) {
      if let start = rule.firstRange(of: "Host(") { return rule[start.lowerBound...].prefix { $0 != ")" } + ")" }
    }
    return nil
  }
}
