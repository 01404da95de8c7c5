import JSON
import JobSchema
import Records

/// The fields that are added when the API's form becomes the stored one.
extension Admission {
  /// Adds the derived fields to a merged job. With `isDraft`, the job is still on its way to the leader, and lacks what
  /// only the leader sets: interpolated service names, service namespaces and identities.
  func prepared(_ merged: JobDefinition, isDraft: Bool = false) -> JobDefinition {
    var job = merged
    // The groups have inherited the block by now. At the job level, only these two fields are stored.
    job.update = UpdateStrategy {
      $0[json: \.maxParallel] = merged.update[json: \.maxParallel]
      $0.stagger = merged.update.stagger
    }
    // These are read once, because finding a field passes over all the unknown members of the job.
    let namespace = job.namespace
    let name = job.name
    let id = job.id
    job.changeEach(\.groups) { group in
      var names = NameParts(job: name, group: group.name)
      var target: NameMap<String> = ["Group": names.group, "Job": id, "Namespace": namespace]
      let count = group.has(\.count) ? group[exact: \.count] : 1
      group.change(\.scaling) { Self.prepareScaling(&$0, type: "horizontal", least: count, target: target) }
      if !isDraft { group.changeEach(\.services) { Self.prepareService(&$0, names: names, namespace: namespace) } }
      if group.services.contains(where: { $0.has(\.connect) }) { group.changeEach(\.services, Self.prepareSidecarTask) }
      group.change(\.consul, Self.prepareConsul)
      Self.dropUnknownVolumes(&group)
      group.changeEach(\.tasks) { task in
        names.task = task.name
        target["Task"] = names.task
        task.changeEach(\.scalingPolicies) { Self.prepareScaling(&$0, type: "", least: 0, target: target) }
        task.change(\.consul, Self.prepareConsul)
        guard !isDraft else { return }
        task.changeEach(\.services) { service in
          service.task = names.task
          Self.prepareService(&service, names: names, namespace: namespace)
        }
        Self.prepareIdentity(&task.identity)
      }
    }
    return job
  }

  private static func prepareScaling(
    _ scaling: inout ScalingBlock, type: String, least: Int64, target: NameMap<String>
  ) {
    if scaling.type.isEmpty { scaling.type = type }
    scaling.fill(\.least, least)
    scaling.target = target
  }

  private static func prepareService(_ service: inout ServiceBlock, names: NameParts, namespace: String) {
    let name = names.filled(into: service.name)
    let task = service.task
    service.name = name
    service.namespace = service.provider == "nomad" ? namespace : "default"
    service.changeEach(\.checks) { check in
      if check.name.isEmpty { check.name = "service: \"\(name)\" check" }
      if check.task.isEmpty { check.task = task }
    }
  }

  private static func prepareConsul(_ consul: inout JobBlock<ConsulFields>) {
    if consul.cluster.isEmpty { consul.cluster = "default" }
  }

  /// Volumes of other types are silently dropped; a task that mounts one is then rejected.
  private static func dropUnknownVolumes(_ group: inout JobGroup) {
    guard var volumes = group[json: \.volumes].object else { return }
    volumes.members.removeAll { !["host", "csi"].contains(VolumeRequest($0.value.object ?? JSONObject()).type) }
    group[json: \.volumes] = .object(volumes)
  }

  static func prepareIdentity(_ identity: inout IdentityBlock) {
    if identity.name.isEmpty { identity.name = "default" }
    if identity.audience.isEmpty { identity.audience = ["nomadproject.io"] }
  }
}

/// The names that a service's name may refer to. They are replaced when the job is registered; all other references are
/// left for the client.
struct NameParts {
  var job: String
  var group = ""
  /// Group services use the word `group` here.
  var task = "group"

  func filled(into name: String) -> String { Self.filled(into: name) { self[$0] } }

  /// Replaces each `${VARIABLE}` that has a value.
  static func filled(into name: String, with value: (Substring) -> String?) -> String {
    guard name.utf8.contains(UInt8(ascii: "$")) else { return name }
    var rest = Substring(name)
    var result = ""
    // A name that grows beyond this is refused anyway.
    while result.utf8.count < 4096, let start = rest.firstRange(of: "${") {
      result += rest[..<start.lowerBound]
      rest = rest[start.lowerBound...]
      guard let end = rest.firstIndex(of: "}") else { break }
      let reference = rest[...end]
      result += value(reference.dropFirst(2).dropLast()) ?? String(reference)
      rest = rest[rest.index(after: end)...]
    }
    return result + rest
  }

  private subscript(variable: Substring) -> String? {
    switch variable {
    case "JOB": job
    case "TASKGROUP": group
    case "TASK": task
    case "BASE": "\(job)-\(group)-\(task)"
    default: nil
    }
  }
}
