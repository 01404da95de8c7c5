import Archive
import Base
import Compose
import HTTP
import IngressRecords
import Testing

@testable import nomad

/// What the author of an application means. The model judges by this, and the command sees only the files.
struct ApplicationDesign {
  struct Mount: Equatable {
    var source: String
    var target: String
    var isReadOnly = false

    var isFile: Bool { source.hasSuffix(".yml") }
  }

  struct Service {
    /// It outlasts a renaming, and is in the image's name.
    let number: Int
    var name: String
    var mounts: [Mount] = []
  }

  /// The service with the number 0 gets the host name, the secret and the setting.
  var services: [Service]

  var yaml: String {
    let lines = services.map { service in
      let mounts = service.mounts.map { "'\($0.source):\($0.target)\($0.isReadOnly ? ":ro" : ":nocopy")'" }
      let variables = "{API_KEY: '${API_KEY}', MODE: '${MODE:-dev}'}"
      let front = service.number == 0 ? ", expose: [80], environment: \(variables)" : ""
      return "  \(service.name): {image: 'i\(service.number)', volumes: [\(mounts.joined(separator: ", "))]\(front)}\n"
    }
    return "services:\n" + lines.joined() + "volumes: {data: {}, pages: {}}\n"
  }

  /// By the source of each volume, the services that write to it, or else those that read it.
  var owners: [String: Set<Int>] {
    let all = services.flatMap { service in service.mounts.filter { !$0.isFile }.map { (service.number, $0) } }
    return Dictionary(grouping: all, by: \.1.source).mapValues { users in
      Set((users.allSatisfy(\.1.isReadOnly) ? users : users.filter { !$0.1.isReadOnly }).map(\.0))
    }
  }
}

/// A folder from which somebody deploys.
struct ModelCheckout {
  var place: String
  var repository = "team/shop"
  /// Nil without a `.env`.
  var key: String?
  /// A setting in `.env` that is no secret.
  var mode = "live"
  /// The other files that Git ignores.
  var ignored: [String: String] = [:]
  /// Besides the Compose file.
  var committed: [String: String] = [:]
  var shell: [String: String] = [:]

  /// In the histories only the owner has a live mode.
  func hasSet(mode: String) -> Bool { key != nil && place == (mode == "dev" ? "colleague" : "owner") }

  func workplace(_ design: ApplicationDesign) -> Workplace {
    var texts = ignored.merging(committed) { $1 }.merging(["compose.yaml": design.yaml]) { own, _ in own }
    if let key { texts[".env"] = "API_KEY=\(key)\nMODE=\(mode)\n" }
    let files = Dictionary(uniqueKeysWithValues: texts.map { ("/shop/" + $0, Array($1.utf8)) })
    @Sendable func below(_ path: String) -> [String] {
      files.keys.filter { $0.hasPrefix(path + "/") }.map { String($0.dropFirst(path.count + 1)) }
    }
    func entry(_ path: String) -> ComposeHost.Entry {
      if let bytes = files[path] { return .file(bytes: bytes.count, isExecutable: false) }
      return below(path).isEmpty ? .missing : .folder(names: below(path))
    }
    var workplace = Workplace(host: ComposeHost(directory: "/shop", environment: shell, entry: entry) { files[$0] })
    workplace.identity = CheckoutIdentity(repository: repository, place: place)
    workplace.tracked = { _ in committed.mapValues { _ in true }.merging(["compose.yaml": true]) { $1 } }
    (workplace.files, workplace.newSalt) = (ModelFiles(files: files), place)
    workplace.listed = { path in
      let names = committed.keys.map { "/shop/" + $0 }.filter { ($0 + "/").hasPrefix(path + "/") }
      return Dictionary(uniqueKeysWithValues: names.map { (String($0.dropFirst(path.count)), true) })
    }
    return workplace
  }
}

struct ModelFiles: LocalFiles {
  let files: [String: [UInt8]]

  func examine(_ path: String) -> FilePack.Entry? {
    if let bytes = files[path] { return FilePack.Entry(.file, mode: 0o644, size: bytes.count, path: "") }
    return names(in: path).map { _ in FilePack.Entry(.folder, mode: 0, size: 0, path: "") }
  }

  func hasOtherOwner(_ folder: String) -> Bool { false }

  func names(in folder: String) -> [String]? {
    let below = files.keys.filter { $0.hasPrefix(folder + "/") }.map { $0.dropFirst(folder.count + 1) }
    return below.isEmpty ? nil : Array(Set(below.map { String($0.prefix { $0 != "/" }) }))
  }

  func read(_ path: String, _ range: Range<Int>) -> [UInt8] { Array(files[path, default: []][range]) }
}

extension Application {
  init(at workplace: Workplace, hosts: [String]? = nil, _ running: RunningApplication, copy: [String] = []) throws {
    let choices = try running.record.inputs.mountChoices.adding(copy: copy, keep: [], lose: [], running)
    try self.init(
      compose: [], hosts: hosts, at: workplace, running, sender: MountSender(workplace, running, choices: choices))
  }
}

/// What the servers keep of the application `shop`.
struct ModelCluster {
  struct Version {
    var job: JobView
    var design: ApplicationDesign
  }

  /// The current one first.
  var versions: [Version] = []
  var record: [String: String] = [:]
  var secrets: [String: String] = [:]
  /// By their references, the packs of the bundles that have been pushed.
  var store: [String: String] = [:]
  var bug: RunningApplication.PlantedBug?

  func plan(_ design: ApplicationDesign, from checkout: ModelCheckout, hosts: [String]? = nil, copy: [String] = [])
    throws -> DeployPlan
  {
    var running = RunningApplication(
      name: "shop", namespace: "default", versions: versions.prefix(3).map(\.job),
      variables: "", record: ApplicationRecord(GuardedVariable(path: "", items: record)),
      variable: GuardedVariable(path: "", items: secrets))
    running.plantedBug = bug
    let application = try Application(at: checkout.workplace(design), hosts: hosts, running, copy: copy)
    let isSame = versions.first?.job.json["TaskGroups"] == application.job.json["TaskGroups"]
    // This stands for the servers' judge.
    let names = [running.current, application.job].map { Set(($0?.routeTags ?? []).flatMap(TraefikTags.hostNames)) }
    let judged = names[0].subtracting(names[1]).sorted().map { DeployLoss(name: $0, text: "it is not served") }
    return DeployPlan(application, running, diff: DiffView(json: ["Type": isSame ? "None" : "Edited"]), judged: judged)
  }

  /// Carries out the first `count` steps.
  mutating func apply(_ plan: DeployPlan, of design: ApplicationDesign, count: Int = .max) {
    for saved in plan.application.bundles.map(\.bundle.saved) {
      var bytes: [UInt8] = []
      for blob in saved.image.blobs.dropFirst() {
        #expect(throws: Never.self) { try saved.forEachChunk(of: blob.digest, from: 0) { bytes += $1 } }
      }
      store[saved.image.reference.text] = String(decoding: bytes.drop { $0 != 0x0A }, as: UTF8.self)
    }
    for step in plan.steps.prefix(count) {
      switch step {
      case .record(let items): record = items
      case .secrets(let items): secrets = items
      case .volumes: break
      case .register(let job):
        if plan.isChanged { add(Version(job: job, design: design)) }
        versions[0].design = design
      }
    }
  }

  /// Also reverts, by adding a former version again.
  mutating func add(_ version: Version) {
    var job = version.job.json.object ?? JSONObject()
    (job["JobModifyIndex"], job["Stable"]) = (.integer(Int64(versions.count + 1)), true)
    versions.insert(
      Version(job: JobView(json: .object(job)), design: version.design), at: 0)
  }

  private var tasks: [TaskView] { versions.first?.job.taskGroups.flatMap(\.tasks) ?? [] }
  var mode: String { value(of: "MODE") ?? "" }
  /// The text of `settings.yml`, if it is mounted.
  var settings: String? {
    let texts = (versions.first?.job.taskGroups ?? []).flatMap(files)
    return texts.compactMap { text in text.firstRange(of: "\na: ").map { String(text[$0.lowerBound...].dropFirst()) } }
      .first
  }

  func files(of group: TaskGroupView) -> [String] { group.mountedFiles.flatMap(\.bundles).compactMap { store[$0] } }

  var key: String? { value(of: "API_KEY") }

  /// The value that the front service gets.
  private func value(of variable: String) -> String? {
    let (start, text) = ("${secret.job.", tasks.compactMap { $0.env[variable]?.string }.first)
    return text.flatMap { $0.hasPrefix(start) ? secrets[String($0.dropFirst(start.count).dropLast())] : $0 }
  }
}

/// An application's life so far. It judges each deploy by the design and the jobs, and never by the plan's losses.
struct DeployHistory {
  enum Fault: Hashable {
    case ownerChanged, leftBehind, nameGone, fileGone, secretReplaced, settingReplaced, order, notSettled, question
  }

  var cluster = ModelCluster()
  var design = ApplicationDesign(services: [.init(number: 0, name: "web")])
  private(set) var events: [String] = []
  private(set) var faults: Set<Fault> = []
  /// About the latest event.
  private(set) var hasAsked = false
  private var owner = ModelCheckout(place: "owner", key: "first-key", ignored: ["settings.yml": "a: b\n"])
  /// By value, the places that have set it.
  private var setters: [String: Set<String>] = [:]
  /// By volume, the source whose data it has.
  private var contents: [String: String] = [:]
  private var serial = 0

  /// Their names collide, or they are nested.
  private static let sources = [
    "data", "./data", "./data/uploads", "/srv/a/files", "/srv/b/files", "/opt/a/files", "./pages", "pages",
    "./settings.yml",
  ]

  /// Changes the application, perhaps reverts it, and deploys.
  mutating func advance(_ random: inout RandomSource) throws {
    hasAsked = false
    let isFirst = cluster.versions.isEmpty
    if cluster.versions.count > 1, Int.random(in: 0..<6, using: &random) == 0 {
      cluster.add(cluster.versions[1])
      if Bool.random(using: &random) { design = cluster.versions[0].design }
      events.append("revert")
    }
    let count = design.services.count
    for _ in 0..<Int.random(in: 0...2, using: &random) { edit(&random) }
    var hosts = isFirst ? ["\(design.services.first { $0.number == 0 }?.name ?? "")=shop.test"] : nil
    var checkout = owner
    switch isFirst ? 15 : Int.random(in: 0..<16, using: &random) {
    case 0, 1, 2: checkout = ModelCheckout(place: "clone-\(events.count)")
    case 3: checkout = ModelCheckout(place: "colleague", key: "change-me", mode: "dev", ignored: ["pages/a.txt": "his"])
    case 4: checkout = ModelCheckout(place: "colleague", key: cluster.key, mode: cluster.mode)
    case 5: hosts = [["shop.test"], ["other.test"], ["shop.test", "other.test"]].randomElement(using: &random)
    case 6: (owner.key, checkout.key) = ("key-\(events.count)", "key-\(events.count)")
    case 7, 8: (owner.mode, checkout.mode) = ("live-\(events.count)", "live-\(events.count)")
    case 9: checkout = ModelCheckout(place: "colleague", key: cluster.key, mode: "dev")
    case 10: checkout = ModelCheckout(place: "colleague", ignored: ["settings.yml": "a: dev\n"])
    default: break
    }
    events.append("\(checkout) deploys with \(hosts ?? []):\n\(design.yaml)")
    // A mounted file must be in the checkout, or in the running version.
    if design.yaml.contains("settings.yml"), checkout.ignored["settings.yml"] == nil, cluster.settings == nil {
      design = cluster.versions[0].design
      return events.append("lacks settings.yml")
    }
    let plan = try cluster.plan(design, from: checkout, hosts: hosts)
    var shuffled = design
    shuffled.services.reverse()
    if design.services.count > count, try cluster.plan(shuffled, from: checkout, hosts: hosts).job.json != plan.job.json
    {
      faults.insert(.order)
    }
    hasAsked = !plan.losses.isEmpty
    if hasAsked, !mayLose(from: checkout, hosts: hosts) { faults.insert(.question) }
    if hasAsked, Bool.random(using: &random) {
      design = cluster.versions[0].design
      return events.append("refused: \(plan.losses.map(\.text))")
    }
    let before = cluster
    let steps = !isFirst && Int.random(in: 0..<4, using: &random) == 0 ? Int.random(in: 1...5, using: &random) : .max
    cluster.apply(plan, of: design, count: steps)
    events.append("\(min(steps, 6)) steps, with consent to \(plan.losses.map(\.name))")
    if !hasAsked { judge(after: before, from: checkout) }
    if let key = checkout.key, key != before.key, steps > 1 { setters[key, default: []].insert(checkout.place) }
    guard steps == .max else { return }
    judgeContents()
    let again = try cluster.plan(shuffled, from: checkout)
    if again.isChanged || !again.losses.isEmpty { faults.insert(.notSettled) }
  }

  private mutating func edit(_ random: inout RandomSource) {
    let index = Int.random(in: design.services.indices, using: &random)
    serial += 1
    let name = "\("abyz".randomElement(using: &random) ?? "a")\(serial)"
    var mount = ApplicationDesign.Mount(source: Self.sources.randomElement(using: &random) ?? "", target: "/m\(serial)")
    mount.isReadOnly = mount.isFile || Int.random(in: 0..<4, using: &random) == 0
    if mount.isFile { mount.target += ".yml" }
    switch Int.random(in: 0..<10, using: &random) {
    case 0...2 where design.services.count < 3:
      design.services.insert(.init(number: serial, name: name, mounts: [mount]), at: index)
    case 3 where design.services[index].number != 0: design.services.remove(at: index)
    case 4: design.services[index].name = name
    case 5: design.services.shuffle(using: &random)
    case 6: _ = design.services[index].mounts.popLast()
    case 7:
      guard let moved = design.services[index].mounts.popLast() else { return }
      let other = Int.random(in: design.services.indices, using: &random)
      if !design.services[other].mounts.contains(moved) { design.services[other].mounts.append(moved) }
    default:
      let mounts = design.services[index].mounts
      if mounts.count < 2, !mounts.contains(where: { $0.source == mount.source }) {
        design.services[index].mounts.append(mount)
      } else if let last = mounts.last, last.isFile == mount.isFile {
        design.services[index].mounts[mounts.count - 1].source = mount.source
      }
    }
  }

  /// Whether the author takes anything away, so that a question is in order.
  private func mayLose(from checkout: ModelCheckout, hosts: [String]?) -> Bool {
    guard let running = cluster.versions.first else { return false }
    if checkout.ignored["pages/a.txt"] != nil, design.owners["./pages"] != nil { return true }
    if let hosts, !running.job.backends.keys.allSatisfy(hosts.contains) { return true }
    if let key = checkout.key, key != cluster.key, setters[cluster.key ?? ""]?.contains(checkout.place) != true {
      return true
    }
    if checkout.key != nil, checkout.mode != cluster.mode, !checkout.hasSet(mode: cluster.mode) { return true }
    if let own = checkout.ignored["settings.yml"], let running = cluster.settings, own != running { return true }
    let (old, new) = (running.design.owners, design.owners)
    if old["./data"] != nil, old["./data/uploads"] == nil, new["./data/uploads"] != nil { return true }
    if old.contains(where: { source, owners in
      !design.services.contains { owners.contains($0.number) && $0.mounts.contains { $0.source == source } }
    }) {
      return true
    }
    let hasInner = running.job.hostVolumes.contains { $0.hasSuffix("uploads") }
    return running.design.services.contains { former in
      guard let service = design.services.first(where: { $0.number == former.number }) else {
        // It may have been the writer of the folder inside.
        return hasInner && former.mounts.contains { $0.source == "./data" }
      }
      return !former.mounts.allSatisfy(service.mounts.contains)
    }
  }

  private struct Use: Hashable {
    let image: String
    let target: String
    let volume: String
    let isReadOnly: Bool
  }

  private static func uses(in job: JobView?) -> [Use] {
    (job?.taskGroups ?? []).flatMap { group in
      group.tasks[0].volumeMounts.map {
        Use(
          image: group.tasks[0].config.text("image"), target: $0.json.text("Destination"),
          volume: group.volumes[$0.volume]?.source ?? "", isReadOnly: $0.readOnly)
      }
    }
  }

  /// What must hold after a deploy that has asked nothing.
  private mutating func judge(after before: ModelCluster, from checkout: ModelCheckout) {
    guard let old = before.versions.first?.job, let new = cluster.versions.first?.job else { return }
    let now = Self.uses(in: new)
    for (volume, users) in Dictionary(grouping: Self.uses(in: old), by: \.volume) {
      let owners = (users.allSatisfy(\.isReadOnly) ? users : users.filter { !$0.isReadOnly }).map(\.image)
      let images = now.filter { $0.volume == volume }.map(\.image)
      if !images.contains(where: owners.contains) { faults.insert(images.isEmpty ? .leftBehind : .ownerChanged) }
    }
    let rules = new.routeTags.joined().joined()
    if ["`shop.test`", "`other.test`"].contains(where: {
      old.routeTags.joined().joined().contains($0) && !rules.contains($0)
    }) {
      faults.insert(.nameGone)
    }
    for group in old.taskGroups {
      guard let text = cluster.files(of: group).first(where: { $0.contains("\na: ") }) else { continue }
      let heir = new.taskGroups.first { $0.tasks[0].config["image"] == group.tasks[0].config["image"] }
      if heir.map(cluster.files)?.contains(text) == false { faults.insert(.fileGone) }
    }
    if cluster.key != before.key, setters[before.key ?? ""]?.contains(checkout.place) != true {
      faults.insert(.secretReplaced)
    }
    if cluster.mode != before.mode, !checkout.hasSet(mode: before.mode) { faults.insert(.settingReplaced) }
  }

  /// With or without consent, a volume never stands for a second source.
  private mutating func judgeContents() {
    let uses = Self.uses(in: cluster.versions[0].job)
    for service in design.services {
      for mount in service.mounts where !mount.isFile {
        guard let use = uses.first(where: { $0.image == "i\(service.number)" && $0.target == mount.target }) else {
          continue
        }
        if contents.updateValue(mount.source, forKey: use.volume) ?? mount.source != mount.source {
          faults.insert(.ownerChanged)
        }
      }
    }
  }
}
