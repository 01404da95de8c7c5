import Base
import Compose
import HTTP
import History
import IngressRecords
import Workload

/// What the cluster has of an application. Reading it changes nothing.
struct RunningApplication {
  /// Each shows that the test of histories can fail; see `PlantedBugs`.
  enum PlantedBug: CaseIterable {
    case overlooksHandover, overlooksLeftVolume, overlooksName, overlooksSecret, followsOrderOfFile, renewsSecrets
    case forgetsSources, overlooksClaims, keepsLatestInputs
  }

  let name: String
  let namespace: String
  /// The stored versions of the job, the current one first.
  let versions: [JobView]
  let record: ApplicationRecord
  /// The job's variable.
  let variable: GuardedVariable
  private(set) var origin = ReleaseOrigin()
  /// The current version's mounts, with their sources where those are known.
  private(set) var mounts: [ComposeMount] = []
  /// Those that should run, or have ended by themselves.
  var instances: [AllocationView] = []
  var written: WrittenPaths = WrittenPaths()
  var plantedBug: PlantedBug?

  var current: JobView? { versions.first }
  /// Whether any release has succeeded.
  var hasRun: Bool { versions.contains(where: \.stable) }
  var path: String { "/v1/job/" + name.percentEncoded() }

  /// Those of the current version, or else of the last release.
  var privateInputs: PrivateInputs {
    let own = record.recentInputs.first { $0.number == origin.inputsNumber && !has(.keepsLatestInputs) }
    return own ?? record.inputs.uncommitted
  }

  var secrets: ApplicationSecrets {
    ApplicationSecrets(
      items: variable.items, origins: record.secretOrigins, owners: record.secretOwners,
      running: current.map(SecretReferences.items) ?? [])
  }

  /// The namespace's dynamic host volumes; nil if they have not been read.
  private(set) var volumes: [VolumeView]?
  /// The volumes of other applications whose names this one's could get.
  private var foreignVolumes: Set<String> = []

  func has(_ bug: PlantedBug) -> Bool { PlantedBugs.areCompiledIn && plantedBug == bug }

  /// `variables` is the text of that name in the current version's submission.
  init(
    name: String, namespace: String, versions: [JobView], variables: String, record: ApplicationRecord,
    variable: GuardedVariable
  ) {
    (self.name, self.namespace, self.versions, self.record, self.variable) = (
      name, namespace, versions, record, variable
    )
    let isAmended = current.map { $0.jobModifyIndex == record.amendment.index } ?? true
    let texts: [String] = [
      isAmended ? record.amendment.origin : "", current?.definition.releaseBlock?.inputs ?? "", variables,
    ]
    origin = texts.lazy.compactMap(ReleaseOrigin.init(stored:)).first ?? inferredOrigin
    mounts = (current?.taskGroups ?? []).flatMap(mounts(of:))
  }

  /// The job's variable is read only `withSecrets`.
  static func read(_ name: String, withSecrets: Bool, _ client: APIClient) throws -> Self {
    let path = "/v1/job/" + name.percentEncoded()
    let variable = "nomad/jobs/" + name
    // A deploy of a Compose file makes all of these reads before it decides.
    let paths = ["/v1/var/" + DeployRecordPath.of(name), "/v1/var/" + variable, path + "/allocations"]
    let reads = (paths + ["/v1/acl/token/self", "/v1/images"]).map { ($0, [Parameter]()) }
    let lists: [(path: String, query: [Parameter])] = [("/v1/volumes", [("type", "host")]), ApplicationRecord.listing]
    let reader = withSecrets ? client.expecting(reads + lists) : client
    let versions = try reader.getIfPresent(path + "/versions", as: JobVersionsView.self)?.versions ?? []
    let submission = try versions.first.flatMap {
      $0.definition.releaseBlock != nil
        ? nil : try client.getIfPresent(path + "/submission", [("version", "\($0.version)")], as: SubmissionView.self)
    }
    var running = Self(
      name: name, namespace: client.namespace.isEmpty ? "default" : client.namespace, versions: versions,
      variables: submission?.variables ?? "", record: try ApplicationRecord(of: name, client),
      variable: withSecrets ? try GuardedVariable(reading: variable, client) : GuardedVariable(path: variable))
    if withSecrets {
      // The name of a volume begins with its application's, so only applications with related names can share one.
      let own: String = DeployRecordPath.of(name)
      running.foreignVolumes = try ApplicationRecord.volumes(ofOthersThan: name, client) {
        $0.hasPrefix(own + "-") || own.hasPrefix($0 + "-")
      }
      running.volumes = try VolumeKind.host.list(client)
      running.foreignVolumes.formUnion(running.volumes?.filter { $0.belongs(toOtherThan: name) }.map(\.name) ?? [])
    }
    guard !versions.isEmpty else { return running }
    running.instances = try client.list(path + "/allocations", of: AllocationView.self).newestFirst.filter {
      $0.desiredStatus == "run" && $0.nextAllocation.isEmpty
    }
    return running
  }

  /// The folders that the images of a group's live instances declare as a `VOLUME`, and that are in no host volume.
  func imageVolumes(of group: String) -> [(path: String, node: String)] {
    guard current?.order.isStep(group) == false else { return [] }
    return instances.filter { $0.taskGroup == group && $0.isLiveAllocation }.flatMap { instance in
      instance.taskStates.flatMap { $0.value.json.texts("ImageVolumes") }.map { ($0, instance.nodeID) }
    }
  }

  /// For a version that somebody has edited, or whose servers have not kept its `Release`.
  private var inferredOrigin: ReleaseOrigin {
    var origin: ReleaseOrigin = ReleaseOrigin(stored: record.amendment.origin) ?? ReleaseOrigin()
    origin.hosts = record.inputs.hosts
    origin.identity.repository = record.inputs.repository
    guard let routes = current?.backends else { return origin }
    let names = origin.hosts.map { ($0.split(separator: "=").last ?? "").lowercased() }
    if names.contains(where: { routes[$0] == nil }) {
      origin.hosts = routes.sorted { $0.key < $1.key }.map { "\($0.value.service):\($0.value.port)=\($0.key)" }
    }
    return origin
  }

  /// What the conversion has to respect.
  var forCompose: ComposeRunning {
    var result = ComposeRunning()
    result.services = current?.taskGroups.map(\.name) ?? []
    result.hosts = origin.hosts
    result.proxyRules = record.inputs.proxyRules
    result.routes = current?.backends ?? [:]
    result.foreignVolumes = foreignVolumes.subtracting(record.volumes)
    result.followsOrderOfFile = has(.followsOrderOfFile)
    guard !has(.forgetsSources) else { return result }
    // A job that was removed has left its volumes.
    result.mounts = current == nil ? origin.mounts.filter { $0.label != nil }.sorted { $0.source < $1.source } : mounts
    result.sources = record.sources
    for mount in mounts where !mount.source.isEmpty {
      if let label = mount.label { result.sources[label] = mount.source }
    }
    return result
  }

  private func mounts(of group: TaskGroupView) -> [ComposeMount] {
    group.mounts(ofJob: name, secrets: variable.items).map { found in
      guard let known = origin.mounts.first(where: { $0.service == found.service && $0.target == found.target }) else {
        return found
      }
      var mount = found
      (mount.source, mount.isReadOnly) = (known.source, known.isReadOnly)
      return mount
    }
  }
}

extension TaskGroupView {
  /// The task that has the group's name, as the container of a Compose service has.
  var service: TaskView? { tasks.first { $0.name == name } }

  var schedule: GroupSchedule? { json["Meta"]?[GroupSchedule.key]?.string.flatMap { GroupSchedule($0, of: name) } }

  /// A `KeptPath` with the name of its host volume, and whether it holds templates or a shared tree.
  typealias Kept = (path: String, volume: String, isSent: Bool, isTree: Bool)

  var trees: [Kept] { keptPaths.filter(\.isTree) }

  var mountedFiles: [MountedFiles] { MountedFiles.all(in: service?.json["Meta"]?[MountedFiles.metaKey]?.string) }

  /// Those of `service`, without its scratch folders.
  var keptPaths: [Kept] {
    let bound: [String] = (service?.config.texts("volumes") ?? []).flatMap {
      $0.split(separator: ":").dropFirst().prefix(1)
    }.map(String.init)
    return KeptPath.all(in: service?.json["Meta"]?[KeptPath.metaKey]?.string).filter { $0.kind != .scratch }.map {
      ($0.path, volumes[$0.volume]?.source ?? "", bound.contains($0.path) && !$0.isTree, $0.isTree)
    }
  }

  /// The volumes of all tasks but one that fills them, and the files of `service`. `secrets` is the job's variable.
  func mounts(ofJob job: String, secrets: [String: String]) -> [ComposeMount] {
    var result = tasks.filter { $0.name == name || !$0.name.hasPrefix("fill-volumes") }.flatMap(\.volumeMounts).map {
      found in
      var mount = ComposeMount(service: name, target: found.json.text("Destination"))
      (mount.label, mount.isReadOnly) = (found.volume, found.readOnly)
      return mount
    }
    let templates = service?.json.rows("Templates") ?? []
    for parts in (service?.config.texts("volumes") ?? []).map({ $0.split(separator: ":") }) where parts.count > 1 {
      var mount = ComposeMount(service: name, target: String(parts[1]))
      for template in templates where (template.text("DestPath") + "/").hasPrefix(parts[0] + "/") {
        var file = ComposeMount.File(
          suffix: String(template.text("DestPath").dropFirst(parts[0].count)), text: template.text("EmbeddedTmpl"))
        file.delimiter = ["", "{{"].contains(template.text("LeftDelim")) ? nil : template.text("LeftDelim")
        file.isExecutable = template.text("Perms").hasSuffix("755")
        if let item = SecretReferences.item(ofTemplate: file.text, job: job), let value = secrets[item] {
          (file.text, file.secret) = (value, ApplicationSecrets.secret(of: item))
        }
        mount.files.append(file)
      }
      if !mount.files.isEmpty { result.append(mount) }
    }
    for files in mountedFiles {
      result.append(ComposeMount(service: name, target: files.path))
      result[result.count - 1].bundles = files.bundles
    }
    return result
  }
}

extension JobView {
  /// The images of the containers, as written.
  var images: [String] { taskGroups.flatMap(\.tasks).compactMap(\.image) }

  /// The tags of each service that asks the ingress for routes.
  var routeTags: [[String]] {
    taskGroups.flatMap { $0.services + $0.tasks.flatMap(\.services) }.map(\.tags).filter(TraefikTags.asksForRoutes)
  }

  /// By host name, the first group that serves it, and the container's port.
  var backends: [String: (service: String, port: Int)] {
    var result: [String: (service: String, port: Int)] = [:]
    for group in taskGroups {
      for service in group.services + group.tasks.flatMap(\.services) {
        for name in TraefikTags.hostNames(in: service.tags).map({ $0.lowercased() }) where result[name] == nil {
          let port = group.networks.flatMap { $0.dynamicPorts + $0.reservedPorts }.first {
            $0.label == service.portLabel
          }
          result[name] = (group.name, Int(port?.to ?? 0))
        }
      }
    }
    return result
  }

  /// Equal rules conflict only at the same priority. A maintenance page relies on that.
  struct Route: Hashable {
    let rule: String
    let priority: String?
  }

  var routes: Set<Route> {
    let all = routeTags.flatMap { tags -> [Route] in
      let pairs = tags.map(TraefikTags.split)
      return pairs.filter { $0.key.hasSuffix(".rule") }.map { key, rule in
        let priorityKey = String(key.dropLast("rule".count)) + "priority"
        return Route(rule: rule, priority: pairs.last { $0.key == priorityKey }?.value)
      }
    }
    return Set(all)
  }
}
