import ACL
import Base
import JSON
import Scheduler
import State
import Wire
import Workload

/// Answers the scheduler's questions about a release from a copy of the state.
struct StoredReleaseNeeds: ReleaseNeeds, Sendable {
  let state: StateStore
  let hasACLs: Bool
  let prepared: [DeploymentID: [String: RecordID<NodeProfile>]]
  var volumeActivities: [VolumeActivity] = []

  func earlierWork(than job: Job) -> String? { Turns(state, volumeActivities).awaited(byReleaseOf: job) }

  func takesSnapshot(before job: Job) -> Bool { MigrationSnapshots.policy(of: job, in: state) != nil }

  func preparedNodes(of deployment: DeploymentID) -> [String: RecordID<NodeProfile>]? { prepared[deployment] }

  func missingSecret(of group: JobGroup, in job: Job) -> String? {
    for task in group.tasks {
      guard let problem = TaskNeeds(task: task, group: group, job: job, state: state, hasACLs: hasACLs).missingSecret
      else { continue }
      return "task \(task.name.quoted) of group \(group.name.quoted) needs \(problem)"
    }
    return nil
  }

  func keepers(of group: JobGroup, in job: Job) -> [RecordID<NodeProfile>] {
    // Every node can get a pushed image from the cluster.
    let pulled: [JobTask] = group.tasks.filter { ImageReference(of: $0, in: job.key.namespace) == nil }
    let marks: [String] = pulled.compactMap { $0.config["image"]?.string }.map { KeptImage.mark(of: $0, in: job.key) }
    var found: [RecordID<NodeProfile>] = []
    guard !marks.isEmpty else { return [] }
    state.forEachNode { node in
      if let kept: String = node.attribute(KeptImage.attribute), marks.allSatisfy({ kept.contains($0) }) {
        found.append(node.id.record)
      }
    }
    return found
  }

  func images(of group: JobGroup, in job: Job, on node: RecordID<NodeProfile>) -> [TaskImage] {
    let node = state.node(NodeID(node))
    return group.tasks.compactMap {
      TaskNeeds(task: $0, group: group, job: job, state: state, hasACLs: hasACLs, node: node).image
    }
  }
}

/// What a server can tell about a task's variables and image before the task has an allocation. It reads variables with
/// the task's rights, so the job's author learns nothing that the task could not print.
struct TaskNeeds {
  let task: JobTask
  let group: JobGroup
  let job: Job
  let state: StateStore
  let hasACLs: Bool
  var node: Node?

  /// Longer values are left to the client, which meters interpolation.
  private static let valueBytesMax = 16 << 10
  /// How many of a task's variables are looked up.
  private static let variablesMax = 64

  // MARK: Variables

  /// The first variable or item that the task would not get, with the remedy.
  var missingSecret: String? {
    for use in (secretUses + task.templates.flatMap { VariableUse.all(in: $0, namespace: job.key.namespace) }).prefix(
      Self.variablesMax)
    {
      let variable = "the variable \(use.key.name.quoted)"
      guard mayRead(use.key) else {
        return "\(variable), which no policy lets it read; see 'nomad acl policy apply -job'"
      }
      guard state.variable(use.key) != nil else { return "\(variable), which does not exist; see 'nomad var put'" }
      if let items = items(of: use.key), let item = use.items.first(where: { items[$0] == nil }) {
        return "the item \(item.quoted), which \(variable) lacks; see 'nomad var set'"
      }
    }
    return nil
  }

  private var secretUses: [VariableUse] {
    guard !task.secrets.isEmpty else { return [] }
    let references = (task.environment.values + DriverValue(task.config).strings).flatMap(SecretReference.all)
    return task.secrets.prefix(Self.variablesMax).compactMap { block in
      key(of: block).map { VariableUse(key: $0, items: references.compactMap { $0.item(in: block.name) }) }
    }
  }

  private func key(of block: JobBlock<SecretFields>) -> ScopedName? {
    guard block.provider == "nomad", let path = replacing(block.path, with: value) else { return nil }
    let namespace = block.config["namespace"]?.string ?? ""
    return VariableUse.key(path, in: namespace.isEmpty ? job.key.namespace : namespace)
  }

  private func mayRead(_ key: ScopedName) -> Bool {
    let scope = TaskScope(namespace: job.key.namespace, job: job.key.id, group: group.name, task: task.name)
    return !hasACLs || state.access.rights(of: scope).allows(.read, variable: key.name, in: key.namespace)
  }

  /// Nil also for the servers' own records, and while a root key is missing. The task's own read then decides.
  private func items(of key: ScopedName) -> PlainItems? {
    guard mayRead(key), OwnTables.rule(for: key) == nil else { return nil }
    return (try? state.decrypted(key))?.items
  }

  // MARK: The image

  /// Nil if the task has none, loads it from an archive, or uses values for it that only its allocation has.
  var image: TaskImage? {
    guard task.driver == "docker" || task.driver == "podman" else { return nil }
    var image = TaskImage()
    (image.group, image.task, image.driver) = (group.name, task.name, task.driver)
    if let pushed = ImageReference(of: task, in: job.key.namespace) {
      (image.image, image.pushedDigest) = (pushed.name, pushed.digest)
      return image
    }
    let config = task.config
    let login = config["auth"]?.array?.first ?? config["auth"]
    func text(_ given: JSONValue?, _ lookUp: (String) -> String?) -> String? {
      (given ?? "").string.flatMap { replacing($0, with: lookUp) }
    }
    // The name appears in the deployment's description, so it gets no secrets.
    guard text(config["load"], value) == "", let name = text(config["image"], value),
      !name.hasPrefix("docker-archive:"), !name.hasPrefix("oci-archive:"),
      let username = text(login?["username"], secretOrValue), let password = text(login?["password"], secretOrValue),
      let timeout = text(config["image_pull_timeout"], value)
    else { return nil }
    (image.image, image.username, image.password, image.pullTimeout) = (name, username, password, timeout)
    image.forcesPull = [true, "true"].contains(config["force_pull"] ?? .null)
    // A new release must not succeed with the former image. Going back, and a restart, must work without the registry.
    image.refusesStale = job.origin == nil && !job.isRestart
    image.toleratesLoginFailure = [true, "true"].contains(config["auth_soft_fail"] ?? .null)
    return image
  }

  // MARK: Interpolation

  /// Nil unless `text` has only plain variables, and `lookUp` knows them all.
  private func replacing(_ text: String, with lookUp: (String) -> String?) -> String? {
    guard text.utf8.count <= Self.valueBytesMax, !text.contains("%{"), !text.contains("$${") else { return nil }
    let parts = text.split(separator: "${", omittingEmptySubsequences: false)
    guard parts.count <= 8 else { return nil }
    var result = String(parts.first ?? "")
    for part in parts.dropFirst() {
      guard let end = part.firstIndex(of: "}"), let value = lookUp(String(part[..<end])),
        value.utf8.count <= Self.valueBytesMax
      else { return nil }
      result += value + part[end...].dropFirst()
    }
    return result
  }

  private func secretOrValue(_ name: String) -> String? {
    guard let block = task.secrets.first(where: { name.hasPrefix("secret.\($0.name).") }) else { return value(name) }
    return key(of: block).flatMap(items)?[String(name.trimmingPrefix("secret.\(block.name)."))]
  }

  private func value(_ name: String) -> String? {
    if name.hasPrefix("attr.") { return node?.attribute(String(name.trimmingPrefix("attr."))) }
    if name.hasPrefix("meta.") { return (try? node?.meta.decoded())?[String(name.trimmingPrefix("meta."))] }
    // A template may give the variable another value.
    guard name.hasPrefix("NOMAD_") || !task.templates.contains(where: { $0.setsEnvironment }) else { return nil }
    let own = [
      "NOMAD_JOB_ID": job.key.id, "NOMAD_JOB_NAME": job.specification.name, "NOMAD_NAMESPACE": job.key.namespace,
      "NOMAD_GROUP_NAME": group.name, "NOMAD_TASK_NAME": task.name,
    ]
    let key = String(name.trimmingPrefix("NOMAD_META_"))
    let levels: [NameMap<String>] = key == name ? [] : [task.meta, group.meta, job.meta]
    let found = task.environment[name] ?? own[name] ?? levels.compactMap { $0[key] }.first
    return found?.contains("${") == true ? nil : found
  }
}

extension DriverValue {
  fileprivate var strings: [String] {
    switch self {
    case .text(let text): [text]
    case .list(let list): list.flatMap(\.strings)
    case .map(let map): map.values.flatMap(\.strings)
    case .null, .bool, .integer, .number: []
    }
  }
}
