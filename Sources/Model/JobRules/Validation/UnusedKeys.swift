import Base
import JSON
import JobSchema

/// The keys that a job sets and that do nothing, at all or in that place. They are accepted, because Nomad 1.11.3
/// accepts most of them, but produce warnings, so that nobody relies on them.
///
/// This works on the job as it is posted, since servers drop some of these keys before they validate it. A value that
/// servers fill in is no reason to warn: a stored job may be posted again.
public struct UnusedKeys {
  /// Limits the warnings. Each repeats the names of its group and task, so the reply could be far larger than the job.
  static let warningsMax = 100

  private var listed: [String] = []
  private var unlistedCount = 0

  /// One warning for each key and place, up to `warningsMax`, followed by a count of the rest.
  public var warnings: [String] {
    listed + (unlistedCount > 0 ? ["\(unlistedCount) more keys have no effect"] : [])
  }

  /// The directories of the host that an `exec` task has unless its client's `chroot_env` says otherwise.
  private static let hostDirectories = ["bin", "etc", "lib", "lib32", "lib64", "sbin", "usr"]

  /// Scans a job in linear time.
  public init(in job: JobDefinition) {
    if job.isAllAtOnce { reportUnused("job.all_at_once", "job", "allocations that fit are placed, and the rest wait") }
    if job.has(\.userInterface) { reportUnused("job.ui", "job", "only Nomad's web UI shows it") }
    check(job.update, "job")
    let ranksNodes = job.typeName != "sysbatch"
    if !ranksNodes { checkRanking(affinities: job.affinities, spreads: job.spreads, "job") }
    for group in job.groups {
      let place = "group \(group.name.quoted)"
      check(group, place)
      if !ranksNodes {
        checkRanking(
          affinities: group.affinities + group.tasks.flatMap { $0.affinities }, spreads: group.spreads, place)
      }
      for task in group.tasks {
        let place = "task \(task.name.quoted) in \(place)"
        check(task, place)
        checkFiles(of: task, place)
        checkIdentities(of: task, place)
        if task.has(\.dispatchPayload), !job.has(\.parameterized) {
          reportUnused("task.dispatch_payload", place, "only a parameterized job gets a payload")
        }
      }
    }
  }

  private mutating func reportUnused(_ key: String, _ place: String, _ advice: String) {
    if listed.count < Self.warningsMax {
      listed.append("\(place): \(key) has no effect; \(advice)")
    } else {
      unlistedCount += 1
    }
  }

  /// A job in JSON may have the keys of a later Nomad. In the blocks that limit access, one may be a misspelt limit.
  private mutating func checkUnknownKeys<Kind>(of block: JobBlock<Kind>, _ noun: String, _ place: String) {
    let zeroValues: [JSONValue] = [.null, .bool(false), .integer(0), .string("")]
    for member in block.tree.members where Kind.schema.field(member.name) == nil && !zeroValues.contains(member.value) {
      reportUnused("\(member.name.quoted) in \(noun)", place, "it is unknown, so correct or remove it")
    }
  }

  private mutating func check(_ update: UpdateStrategy, _ place: String) {
    // Thirty seconds is the default that servers fill in.
    guard ![.zero, .seconds(30)].contains(update.stagger) else { return }
    reportUnused("update.stagger", place, "min_healthy_time sets the pace of an update")
  }

  private mutating func checkRanking(affinities: [Affinity], spreads: [Spread], _ place: String) {
    let advice = "a sysbatch job runs on every node that its constraints allow"
    if !affinities.isEmpty { reportUnused("affinity", place, advice) }
    if !spreads.isEmpty { reportUnused("spread", place, advice) }
  }

  // MARK: Groups

  private mutating func check(_ group: JobGroup, _ place: String) {
    if let update = group.update { check(update, place) }
    for task in group.tasks where task.isLeader {
      guard let lifecycle = task.lifecycle, lifecycle.hook == .prestart, !lifecycle.isSidecar else { continue }
      reportUnused("a main task", place, "the group ends with its prestart task \(task.name.quoted), so remove leader")
    }
    if group.has(\.legacyStopAfter) {
      reportUnused("group.stop_after_client_disconnect", place, "use disconnect { stop_on_client_after }")
    }
    if group.has(\.legacyLostAfter) {
      reportUnused("group.max_client_disconnect", place, "use disconnect { lost_after }")
    }
    if group.legacyPreventsReplacement {
      reportUnused("group.prevent_reschedule_on_lost", place, "use disconnect { replace = false }")
    }
    for volume in group.volumes.values where !["host", "csi"].contains(volume.type) {
      reportUnused("volume \(volume.name.quoted)", place, "give it type = \"host\"")
    }
    for volume in group.volumes.values { checkUnknownKeys(of: volume, "a volume", place) }
    if group.networks.count > 1 { reportUnused("a second network block", place, "put all ports into the first") }
    guard let network = group.networks.first else { return }
    if !network.device.isEmpty { reportUnused("network.device", place, "give each port a host_network") }
    if !network.cidr.isEmpty { reportUnused("network.cidr", place, "give each port a host_network") }
    if network.has(\.cni), ["", "host", "none"].contains(network.mode) {
      reportUnused("network.cni", place, "only the modes \"bridge\" and \"cni/NAME\" call plugins")
    }
    let drivers = group.tasks.map { $0.driver }
    if !network.hostname.isEmpty, drivers.allSatisfy({ $0 == "exec" || $0 == "raw_exec" }) {
      reportUnused("network.hostname", place, "exec and raw_exec tasks use the node's hostname")
    }
    if network.has(\.dns), drivers.allSatisfy({ $0 == "raw_exec" }) {
      reportUnused("network.dns", place, "a raw_exec task reads the host's /etc/resolv.conf")
    }
  }

  // MARK: Tasks

  private mutating func check(_ task: JobTask, _ place: String) {
    for mount in task.volumeMounts { checkUnknownKeys(of: mount, "a volume mount", place) }
    let resources = task.resources
    if resources.diskMB != 0 { reportUnused("resources.disk", place, "use the group's ephemeral_disk { size }") }
    if resources.iops != 0 { reportUnused("resources.iops", place, "remove it") }
    if resources.numa?.devices.isEmpty == false { reportUnused("numa.devices", place, "it needs Nomad Enterprise") }
    if resources.networks.contains(where: { !["", "host"].contains($0.mode) || $0.has(\.dns) || $0.has(\.cni) }) {
      reportUnused("all but the ports of resources.network", place, "move the block into the group")
    }
    // Warn only if `enabled` contradicts `disabled`, which is the key that counts.
    if task.logs.has(\.isEnabled), task.logs.isEnabled == task.logs.isDisabled {
      reportUnused("logs.enabled", place, "use logs { disabled }")
    }
    if task.vault?.policies.isEmpty == false {
      reportUnused("vault.policies", place, "policies come from the Vault role")
    }
    if task.lifecycle?.hook == .poststop, task.lifecycle?.isSidecar == true {
      reportUnused("lifecycle.sidecar", place, "a poststop task runs once, after all others")
    }
    // Servers give a kind such as `connect-proxy:web` to the tasks of Consul Connect.
    if !task.kind.isEmpty, !task.kind.hasPrefix("connect-") { reportUnused("task.kind", place, "remove it") }
    for secret in task.secrets {
      guard let known = ["nomad": "namespace", "vault": "engine"][secret.provider] else { continue }
      for member in secret.config.object?.members ?? [] where member.name != known {
        reportUnused("secret.config.\(member.name)", place, "the provider \(secret.provider.quoted) has only \(known)")
      }
    }
  }

  private mutating func checkFiles(of task: JobTask, _ place: String) {
    for artifact in task.artifacts where !artifact.headers.isEmpty {
      guard ["git::", "git@", "git:"].contains(where: artifact.source.hasPrefix) else { continue }
      reportUnused(
        "artifact.headers", place, "they are not passed to git; use options { sshkey }, or a user in the address")
    }
    for template in task.templates where (UInt32(template.permissions, radix: 8) ?? 0) > 0o777 {
      reportUnused("the special bit in template.perms", place, "no file is made set-user-ID, set-group-ID or sticky")
    }
    if ["docker", "podman"].contains(task.driver) { checkContainerDestinations(of: task, place) }
    if task.volumeMounts.contains(where: { !$0.selinuxLabel.isEmpty }) {
      reportUnused("volume_mount.selinux_label", place, "nomadd labels the volumes that it has made, and no others")
    }
    guard task.driver == "exec" else { return }
    if task.volumeMounts.contains(where: { $0.propagation == "bidirectional" }) {
      reportUnused(
        "volume_mount.propagation_mode = \"bidirectional\"", place, "no mount of an exec task reaches the host")
    }
    for path in task.templates.map({ $0.destination }) + task.artifacts.map({ $0.destination }) {
      guard let top = path.split(separator: "/").first(where: { $0 != "." }), Self.hostDirectories.contains("\(top)")
      else { continue }
      reportUnused("the destination \(path.quoted)", place, "an exec task sees the host's /\(top) there; use local/")
    }
  }

  /// Warns of templates and artifacts that are written where the container cannot see them. Of the task's directory,
  /// only `local`, `secrets` and explicit mounts are visible. The destination `alloc/x` is inside the task's directory,
  /// not in the shared `alloc`.
  private mutating func checkContainerDestinations(of task: JobTask, _ place: String) {
    var sources = task.templates.map { $0.source }
    sources += (task.config["volumes"]?.array ?? []).compactMap { $0.string }.map { String($0.prefix { $0 != ":" }) }
    for key in ["mount", "mounts"] { sources += (task.config[key]?.array ?? []).compactMap { $0["source"]?.string } }
    var used: Set<Substring> = ["local", "secrets"]
    for source in sources where !source.isEmpty && !source.hasPrefix("/") {
      let parts = source.split(separator: "/").filter { $0 != "." }
      // Give up if a source is the whole task directory or an unknown variable, since it may cover any destination.
      guard let top = parts.first, top.hasSuffix("_DIR}") || !top.contains("$") else { return }
      used.formUnion(parts.contains("..") ? parts : [top])
    }
    let files = task.templates.filter { !$0.setsEnvironment }.map { $0.destination }
    for path in files + task.artifacts.map({ $0.destination }) {
      let parts = path.split(separator: "/").filter { $0 != "." }
      guard let top = parts.first, !used.contains(top), !top.contains("$"), !parts.contains("..") else { continue }
      let remedy = top == "alloc" ? "use ${NOMAD_ALLOC_DIR}" : "use local/, and mount it with volumes"
      reportUnused("the destination \(path.quoted)", place, "the container does not see it, so \(remedy)")
    }
  }

  private mutating func checkIdentities(of task: JobTask, _ place: String) {
    let own = task.identity
    let advice = "the default identity is not renewed; give the block a name"
    if own.lifetime != .zero { reportUnused("identity.ttl", place, advice) }
    if !["", "noop"].contains(own.changeMode) { reportUnused("identity.change_mode", place, advice) }
    for identity in [own] + task.identities {
      checkUnknownKeys(of: identity, "an identity", place)
      if !identity.path.isEmpty, !identity.isInFile { reportUnused("identity.filepath", place, "set file = true") }
      if !identity.serviceName.isEmpty {
        reportUnused("identity.service_name", place, "a task's identity names no service")
      }
      if identity.name.hasPrefix("consul_"), identity.name != Admission.consulIdentityName, !identity.isExposed {
        reportUnused("identity \(identity.name.quoted)", place, "name it \"consul_default\"")
      }
      // Nomad's servers copy their own claims into the identities for Vault.
      if !identity.extraClaims.isEmpty, !identity.name.hasPrefix("vault_") {
        reportUnused("identity.extra_claims", place, "only the servers' vault { default_identity } adds claims")
      }
    }
  }
}
