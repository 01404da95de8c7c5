import Base
import Compose
import HTTP
import JobFile

/// The machine that an application is read from. A test gives it files that are in memory.
struct Workplace {
  var host: ComposeHost
  var identity = CheckoutIdentity()
  /// The name of the token; empty without ACLs.
  var token = ""
  /// Whether the folder lasts only for this deploy, as an archive's and that of a CI run do.
  var isPipeline = false
  /// Those of the given paths in the checkout that Git has, each with whether it is unmodified. Nil outside Git.
  var tracked: ([String]) throws -> [String: Bool]? = { _ in nil }
  /// For a file, or for each file below a folder that Git does not ignore, whether Git's index has it. The paths are
  /// those from the given one, and begin with a slash. Nil outside Git.
  var listed: (String) throws -> [String: Bool]? = { _ in nil }
  var files: any LocalFiles = FilesOnDisk()
  /// For the bundles of an application that has no salt yet.
  var newSalt: String = randomBytes(16).hexadecimal
  /// By path in the checkout, the files that `-from` brings. Those that the cluster remembers come first.
  var inherited: [String: String] = [:]
  /// The absolute paths of further files that no build may see.
  var secretFiles: [String] = []

  /// The name under which it owns files; see `FileClaims`.
  var claimant: String { isPipeline ? "pipeline" : identity.place }
}

/// A job with everything that it needs, as a checkout describes it in view of what runs.
struct Application {
  /// What this release is made from.
  var inputs: ApplicationRecord.Inputs
  var origin = ReleaseOrigin()
  var submitted = SubmittedJob(job: JSONObject(), submission: .null)
  var secrets = ApplicationSecrets()
  /// The secrets that this checkout would replace or drop, although another has set them.
  private(set) var foreignSecrets: [String] = []
  /// The secret variables that had a value, and are empty here.
  private(set) var blankedSecrets: [String] = []
  /// The variables that the last release had, and that now fall to another value.
  private(set) var lostVariables: [String] = []
  /// See `EditedCheckout` for these two.
  private(set) var overruledVariables: [String] = [], lostEdits: [String] = []
  /// See `ApplicationCopy.sharing`.
  var sharing: DeployLoss?
  /// The new volumes that would lack data which Compose gives the services; see `ComposeVolumes`.
  var namesakes: [DeployLoss] = []
  /// Those that get such data, and the plan's rows for them and for the shared ones.
  var copies: [VolumeCopy] = [], volumeChanges: [DeployPlan.Change] = []
  /// See `ComposeConversion` for these three.
  private(set) var inactiveServices: [String] = [], secretFiles: [String] = [], localImages: [String] = []
  /// See `FileClaims`.
  private(set) var lostFiles: [DeployLoss] = []
  /// See `MountLosses`.
  var mountLosses: [DeployLoss] = []
  /// Those that the job mounts, as far as this checkout has their files, each with its source.
  private(set) var bundles: [(source: String, bundle: FileBundle)] = []
  /// What has read the mounted files; nil unless they come from a checkout.
  private(set) var sender: MountSender?
  /// The mounts of a Compose file.
  private(set) var mounts: [ComposeMount] = []
  /// See `ComposeConversion.sources`.
  private(set) var sources: [String: String] = [:]
  /// The files for `volume create`, each with a name for messages.
  var volumeFiles: [(name: String, content: JSONValue)] = []
  /// The volume files beside a Compose file, whose settings go into those of `volumeFiles`.
  var volumeAmendments: [(name: String, content: JSONValue)] = []
  var builds: [ImageBuild] = []
  var notes: [String] = []
  /// The files that were read, and those of them that are outside the folder.
  private(set) var files: [String] = []
  private(set) var outsideFiles: [String] = []
  /// The files that this checkout lacks, and that the cluster remembers.
  private(set) var rememberedFiles: [String] = []
  private(set) var isCompose = false
  /// Whether what runs comes from this checkout's repository; nil if that is unknown.
  let hasSameRepository: Bool?
  /// Whether `-name` has chosen the job, which may then be any application.
  var hasGivenName = false

  var job: JobView { submitted.view }

  private init(paths: [String], identity: CheckoutIdentity, _ running: RunningApplication) {
    inputs = running.record.inputs
    inputs.paths = paths
    hasSameRepository = identity.hasSameRepository(as: running.origin.identity)
    // An archive does not know its repository, and so does not change it.
    let isSame = hasSameRepository != false
    origin.identity = isSame ? running.origin.identity : identity
    origin.identity.place = identity.place
    if !identity.repository.isEmpty { origin.identity.repository = identity.repository }
    if !identity.firstCommit.isEmpty { origin.identity.firstCommit = identity.firstCommit }
    inputs.repository = origin.identity.repository
    inputs.uncommitted = isSame ? running.privateInputs : PrivateInputs()
  }

  /// A job file from `job init -from` names each secret's first item, which a release may have superseded.
  init(jobFile: SubmittedJob, path: String, identity: CheckoutIdentity, _ running: RunningApplication) {
    self.init(paths: [path], identity: identity, running)
    files = [path]
    submitted = jobFile
    guard let current = running.current, !running.record.secretOrigins.isEmpty else { return }
    let read = SecretReferences.items(of: current).filter { running.record.secretOrigins[$0] != nil }.sorted()
    let job = SecretReferences.redirecting(job) { name in
      read.first { ApplicationSecrets.secret(of: $0) == name } ?? name
    }
    submitted.job = job.object ?? submitted.job
  }

  // MARK: Compose

  /// The running release with other variables; see `VariableRelease`.
  init(_ running: RunningApplication, as job: JobView, from changed: PrivateInputs, _ secrets: ApplicationSecrets) {
    self.init(paths: running.record.inputs.paths, identity: running.origin.identity, running)
    isCompose = true
    submitted.job = job.json.object ?? JSONObject()
    inputs.uncommitted = changed
    origin = running.origin
    origin.inputsNumber = changed.number
    self.secrets = secrets
  }

  /// No `paths` stand for the folder. `hosts` is nil unless `-host` is given.
  init(
    compose paths: [String], hosts: [String]?, at workplace: Workplace, _ running: RunningApplication,
    sender: MountSender
  ) throws {
    self.init(paths: paths, identity: workplace.identity, running)
    isCompose = true
    let disk = workplace.host
    let former = inputs.uncommitted
    let remembered = former.texts.merging(workplace.inherited) { own, _ in own }
    var edited: EditedCheckout = EditedCheckout(former, on: disk)
    var (local, recalled): ([String: String], [String: String]) = ([:], [:])
    var host = disk
    host.environment = edited.environment
    // Whoever deploys first, the volumes get names that the namespace's deployers may mount.
    host.namespace = running.namespace
    host.running = running.forCompose
    if hosts != nil || hasSameRepository == false { host.running?.hosts = [] }
    host.sender = sender
    sender.begin()
    host.read = { path in
      let bytes = edited.texts[disk.key(of: path)].map { Array($0.utf8) } ?? disk.read(path)
      local[disk.key(of: path)] = bytes.map { String(decoding: $0, as: UTF8.self) }
      return bytes
    }
    host.remembered = { path in
      recalled[disk.key(of: path)] = remembered[disk.key(of: path)]
      return remembered[disk.key(of: path)]
    }
    let given = paths.isEmpty ? ["."] : paths
    let used: [ComposeOutline.Variable] = try ComposeOutline.variables(given, name: running.name, on: host)
    try requireVariables(used, host.environment, running)
    // So far, only Compose files and files of variables have been read.
    let variableFiles = Set(local.keys).union(recalled.keys).filter { !$0.isYAML }
    edited.limit(to: variableFiles)

    let stored: ApplicationSecrets = running.secrets
    let absent = remembered.filter { disk.entry(disk.path(ofKey: $0.key)) == .missing }
    // A short setting is found in many files, so one that this machine has somewhere counts as its own.
    let ownTexts = Array(local.values)
    func isRemembered(_ value: String) -> Bool {
      absent.values.contains { $0.includes(value) } && !disk.environment.values.contains(value)
        && !ownTexts.contains { $0.includes(value) }
    }
    host.secretItem = { name, value in
      if running.has(.renewsSecrets) { return "\(name)__\(running.versions.count + 2)" }
      return stored.item(for: name, value: value, isRemembered: isRemembered)
    }
    let conversion = try ComposeConversion.convert(given, name: running.name, hosts: hosts ?? [], on: host)
    try take(conversion)
    secretFiles += workplace.secretFiles
    let values = Set(conversion.secrets.map(\.value))
    let texts = local.merging(recalled) { own, _ in own }
      .filter { variableFiles.contains($0.key) || values.contains($0.value) }
    inputs.uncommitted.texts = texts
    rememberedFiles = texts.keys.filter { local[$0] == nil }.sorted()

    secrets = stored
    for secret in conversion.secrets {
      secrets.choose(secret.name, value: secret.value, isRemembered: isRemembered)
    }
    secrets.wanted = SecretReferences.items(of: job)
    let tracked = try workplace.tracked(local.keys.filter { !$0.hasPrefix("/") }.sorted())
    let committed = local.filter { tracked?[$0.key] ?? (tracked == nil && texts[$0.key] == nil) }
    let own = local.filter { committed[$0.key] == nil }.map(\.value)
    claim(conversion.secrets.filter(\.isPassword), own: own, committed: Array(committed.values), workplace, running)
    let untracked = local.keys.filter { !$0.hasPrefix("/") && committed[$0] == nil && tracked?[$0] == nil }
    bundles = sender.sent.sorted { $0.key < $1.key }.flatMap { source, sent in sent.bundles.map { (source, $0) } }
    let claims = FileClaims(of: self, local: local, own: Set(untracked), after: former, workplace, running)
    (inputs.uncommitted.claims, lostFiles) = (claims.claims, claims.losses)
    takeMounts(from: sender, running, usedVariables: Set(used.map(\.name)))
    blankedSecrets = (secrets.dropped + secrets.replaced).isEmpty ? [] : (blankedSecrets + claims.blanked).sorted()
    try secrets.makeRoom(among: running.versions)
    try edited.requireMereValues(conversion.wiring)
    inputs.uncommitted.wiring = conversion.wiring
    inputs.uncommitted.edits = edited.edits
    overruledVariables = edited.overruled
    lostEdits = edited.lost
    inputs.uncommitted = inputs.uncommitted.numbered(among: running.record.recentInputs)
    origin.inputsNumber = inputs.uncommitted.number
  }

  private mutating func take(_ conversion: ComposeConversion) throws {
    do throws(JobFileError) {
      submitted.job = try conversion.tree.job()
      volumeFiles = try conversion.volumes.map { volume throws(JobFileError) in
        (volume.name, try volume.specification.content())
      }
    } catch {
      throw ClientError(text: "the Compose file gives no valid job: " + error.text)
    }
    (notes, files, outsideFiles) = (conversion.notes, conversion.files, conversion.outsideFiles)
    (inactiveServices, secretFiles) = (conversion.inactiveServices, conversion.secretFiles)
    localImages = conversion.localImages
    let passwords: [String] = conversion.secrets.filter(\.isPassword).map(\.value)
    builds = conversion.builds.map {
      ImageBuild(
        image: $0.image, arguments: $0.arguments, environment: $0.environment, mayPull: !$0.startsFromOwnImage,
        passwords: $0.environment.isEmpty && !$0.arguments.contains("--secret")
          ? [] : Array($0.environment.values) + passwords)
    }
    (inputs.hosts, origin.hosts, mounts) = (conversion.hosts, conversion.hosts, conversion.mounts)
    origin.mounts = Set(mounts)
    sources = conversion.sources
    inputs.composeVolumes = conversion.composeVolumes
    inputs.proxyRules = conversion.proxyRules
  }

  private mutating func takeMounts(from sender: MountSender, _ running: RunningApplication, usedVariables: Set<String>)
  {
    self.sender = sender
    inputs.mountChoices = sender.choices
    for (source, sent) in sender.sent {
      inputs.uncommitted.claims[MountSender.claimKey(of: source)] = sent.claim
    }
    let found = MountLosses(application: self, running: running, sender: sender)
    lostFiles += found.foreignFiles
    askOnce(about: found.unsentFiles + found.servedFiles + found.unseenVariables(besides: usedVariables))
  }

  /// Adds the losses for files that both the checkout and a service have changed. Returns the paths of those that stay
  /// out of the builds instead.
  mutating func findConflicts(with running: RunningApplication, _ client: APIClient) throws -> [String] {
    guard let sender else { return [] }
    let found = try MountLosses(application: self, running: running, sender: sender).conflicts { answer, folder in
      try WrittenPaths.list(folder, in: answer.instance, client) ?? []
    }
    mountLosses += found.replaced.filter { !mountLosses.contains($0) }
    askOnce(about: found.databases)
    return found.local
  }

  /// Adds the losses that no earlier deploy has accepted. This one records them only if it goes on.
  private mutating func askOnce(about losses: [DeployLoss]) {
    mountLosses += losses.filter { inputs.mountChoices.accepted.insert($0.name).inserted }
  }

  /// Whether the job has, as a template, the file that is spelled as this source.
  func isSent(_ file: String) -> Bool {
    mounts.contains { mount in
      guard mount.label == nil, mount.source == file || mount.encloses(file) else { return false }
      let group = job.taskGroups.first { $0.name == mount.service }
      let files = group?.mounts(ofJob: job.id, secrets: [:]).first { $0.target == mount.target }?.files ?? []
      return files.contains { mount.source + $0.suffix == file }
    }
  }

  /// Finds the `foreignSecrets`, and makes this checkout an owner of the values that it sets. A pipeline has another
  /// folder each time, so its token stands for it, and it also becomes an owner by bringing the value that runs.
  ///
  /// `all` has only the passwords. A setting belongs to its file; see `FileClaims`. `committed` has the texts of the
  /// files that every clone has, and `own` those of the other files.
  private mutating func claim(
    _ all: [ComposeConversion.Secret], own: [String], committed: [String], _ workplace: Workplace,
    _ running: RunningApplication
  ) {
    let shell = Set(workplace.host.environment.values)
    let pipeline = "token:" + ApplicationSecrets.hash(workplace.token).prefix(16)
    let isPipeline = workplace.isPipeline || all.contains { shell.contains($0.value) }
    let names: Set = [workplace.identity.place, isPipeline ? pipeline : "", ApplicationSecrets.everybody]
    let formerFiles = running.privateInputs.texts.values
    let blanked = secrets.dropped.filter { item in
      guard let value = secrets.items[item], secrets.owners[item] != nil else { return false }
      let isInFiles =
        inputs.uncommitted.texts.values.contains { $0.includes(value) } || (own + committed).contains(value)
      return formerFiles.contains { $0.includes(value) } && !isInFiles
    }
    // 0.2.0 has not recorded who set a secret, but each version knows the token that released it.
    let hasReleased = running.versions.contains { $0.submittedBy == workplace.token }
    // The data of a job that was removed still has its passwords.
    let replaced = running.current == nil ? secrets.superseded(in: running.variable.items) : secrets.replaced
    let passwords = Set(all.map(\.name))
    let owned = replaced.filter { secrets.owners[$0] != nil || passwords.contains(ApplicationSecrets.secret(of: $0)) }
    foreignSecrets = (owned + blanked).filter { item in
      secrets.owners[item].map(names.isDisjoint) ?? !hasReleased
    }.map(ApplicationSecrets.secret)
    for secret in all {
      guard let item = secrets.chosen[secret.name] else { continue }
      var added: Set<String> = []
      if shell.contains(secret.value) || own.contains(where: { $0.includes(secret.value) }) {
        if workplace.isPipeline || shell.contains(secret.value) { added.insert(pipeline) }
        if !secrets.running.contains(item) || secrets.owners[item] == nil { added.insert(workplace.identity.place) }
      } else if committed.contains(where: { $0.includes(secret.value) }) {
        added.insert(ApplicationSecrets.everybody)
      } else if running.variable.items[item] == nil {
        // The value is put together, or quoted in its file.
        added = [workplace.isPipeline ? pipeline : workplace.identity.place]
      }
      added.remove("")
      if !added.isEmpty { secrets.owners[item, default: []].formUnion(added) }
    }
  }

  /// Refuses to blank a setting, or to give a secret its default, because this shell lacks a variable. Finds the
  /// other `lostVariables`.
  private mutating func requireVariables(
    _ all: [ComposeOutline.Variable], _ shell: [String: String], _ running: RunningApplication
  ) throws {
    let former = Set(inputs.uncommitted.variables)
    let lost = all.filter { one in
      guard !one.isSet else { return false }
      guard running.record.variable.exists else { return one.value.isEmpty && running.variable.items[one.name] != nil }
      return former.contains(one.name) && (one.value.isEmpty || one.isSecret)
    }
    if let first = lost.first {
      let names = Set(lost.map(\.name)).sorted().joined(separator: ", ")
      throw ClientError(
        text: "the last release had \(names), which is not set here; set it in .env, or write \(first.name)= to drop it"
      )
    }
    blankedSecrets = all.filter { $0.isBlankSecret && former.contains($0.name) }.map(\.name)
    let exported = inputs.uncommitted.exported
    var fallen = all.filter { one in
      guard let mark = exported[one.name] else { return !one.isSet && former.contains(one.name) }
      return shell[one.name] == nil && mark != ApplicationSecrets.mark(one.value)
    }.map(\.name)
    // Only the shell can set this one, and no file refers to it.
    let chooser = "COMPOSE_ENV_FILES"
    if exported[chooser] != nil, shell[chooser] == nil { fallen.append(chooser) }
    lostVariables = running.current == nil ? [] : Set(fallen).sorted()
    // Passwords have owners, who may replace them.
    let names = Set(all.filter { shell[$0.name] != nil && !$0.isSecret }.map(\.name) + [chooser])
    inputs.uncommitted.exported = shell.filter { names.contains($0) && !$1.isEmpty }.mapValues(ApplicationSecrets.mark)
    inputs.uncommitted.variables = Set(all.filter { $0.isSet && !$0.isBlank }.map(\.name)).sorted()
  }
}
