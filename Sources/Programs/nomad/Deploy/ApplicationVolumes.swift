import Base
import HTTP

/// Makes the host volumes that a job mounts and the cluster lacks. It never makes a second one of a name.
struct ApplicationVolumes {
  private let client: APIClient
  private let namespace: String
  /// The namespace's dynamic host volumes.
  private(set) var existing: [VolumeView]
  /// The application's live instances, first those that have written files for a volume to take over.
  private let instances: [AllocationView]
  private var specifications: [String: RequestBody<VolumeField>] = [:]
  private var missing: [String] = []
  /// The nodes that were chosen for missing volumes, by their names. The servers choose for the others.
  private(set) var homes: [String: NodeView] = [:]
  /// The existing volumes that lack a capability, each with it added.
  private var widened: [RequestBody<VolumeField>] = []
  /// The rows of the plan.
  private(set) var changes: [DeployPlan.Change] = []

  /// Finds out what `provide` has to do. That changes nothing.
  init(for application: Application, _ running: RunningApplication, _ client: APIClient) throws {
    self.client = client
    namespace = running.namespace
    existing = try running.volumes ?? VolumeKind.host.list(client)
    let live: [AllocationView] = running.instances.filter(\.isLiveAllocation)
    func hasWritten(_ instance: AllocationView) -> Bool {
      running.written.answers.contains {
        $0.service == instance.taskGroup && $0.node == instance.nodeID && !$0.paths.isEmpty
      }
    }
    instances = live.filter(hasWritten) + live.filter { !hasWritten($0) }
    for (name, content) in application.volumeFiles {
      if let volume = try Self.read(content, file: name) { specifications[volume.json.text("Name")] = volume }
    }
    for (name, content) in application.volumeAmendments {
      if let volume = try Self.read(content, file: name) { amend(with: volume, file: name, application.job) }
    }
    try plan(for: application.job, replacing: running.current, hasRun: running.hasRun)
    changes += application.volumeChanges
  }

  private func exists(_ name: String) -> Bool { existing.contains { $0.name == name } }

  /// Takes a file of `volume create`. Those of CSI volumes are left to that command.
  private static func read(_ content: JSONValue, file: String) throws -> RequestBody<VolumeField>? {
    do throws(SpecificationFile.Failure) {
      return content.text("type") == "host" ? try VolumeCommands.hostVolume(content) : nil
    } catch {
      throw ClientError(text: "\(file): \(error.text)")
    }
  }

  /// The file names a volume as the Compose file does, or in full. The services decide its capabilities.
  private mutating func amend(with given: RequestBody<VolumeField>, file: String, _ job: JobView) {
    let word = given.json.text("Name")
    let spellings = [word, "\(namespace)--\(job.id)-\(word)", "\(job.id)-\(word)"]
    let plain = { (name: String) in name.lowercased().replacing("_", with: "-") }
    guard let name = specifications.keys.sorted().first(where: { spellings.map(plain).contains(plain($0)) }) else {
      return changes.append(.init("volume", word, "not used: \(file) describes it, but no service mounts it"))
    }
    let fields: [VolumeField] = [
      .requestedCapacityMinBytes, .requestedCapacityMaxBytes, .nodeID, .nodePool, .constraints, .pluginID, .parameters,
    ]
    for field in fields where given[field] != nil { specifications[name]?[field] = given[field] }
  }

  /// Reads the nodes, and chooses among them.
  private mutating func place(for job: JobView) throws {
    let nodes = try client.list("/v1/nodes", of: NodeView.self).map {
      try client.get("/v1/node/" + $0.id, as: NodeView.self)
    }
    // A volume may also stand in a client's configuration.
    missing.removeAll { name in nodes.contains { $0.hostVolumes[name]?.json.text("ID") == "" } }
    // The servers refuse a second volume beside one that they have lost track of, but only if the choice is theirs.
    guard !missing.isEmpty, !missing.contains(where: { name in nodes.contains { $0.hostVolumes[name] != nil } }) else {
      return
    }
    let wanted = missing.map { VolumeView(json: (specifications[$0] ?? Self.plainVolume($0, for: job)).json) }
    let placement = VolumePlacement(job: job, missing: wanted, existing: existing, nodes: nodes, instances: instances)
    homes = try placement.choose { [client] rehearsal in
      let body: RequestBody<JobRequestField> = [.job: rehearsal]
      let answer = try client.json(client.put("/v1/job/\(job.id.percentEncoded())/plan", [], body))
      return Set((answer["FailedTGAllocs"]?.object?.members ?? []).map(\.name))
    }
  }

  private func rowsForMissing(of job: JobView) -> [DeployPlan.Change] {
    guard !missing.isEmpty else { return [] }
    // Nomad's servers have no such list, and the row is right without it.
    let histories = (try? client.get(VolumeChanges.path, as: VolumeBackupsView.self))?.volumes ?? []
    let hosts = Set(homes.values.map(\.id) + existing.filter { job.hostVolumes.contains($0.name) }.map(\.nodeID))
    return missing.map { name in
      var text = "new" + (homes[name].map { ", on \($0.name)" } ?? "")
      if let bytes = specifications[name].map({ VolumeView(json: $0.json).requestedCapacityMaxBytes }), bytes > 0 {
        text += ", holds \(binarySize(bytes))"
      }
      if hosts.count > 1 { text += "; the application's volumes are on \(hosts.count) hosts, and are saved apart" }
      if histories.contains(where: { $0.kind == "deleted" && $0.volume.name == name && !$0.isOrphaned }) {
        text += "; it starts empty, and 'nomad volume restore \(name)' brings back its former data"
      }
      return .init("volume", name, text)
    }
  }

  private mutating func plan(for job: JobView, replacing current: JobView?, hasRun: Bool) throws {
    missing = job.hostVolumes.filter { !exists($0) }
    if !missing.isEmpty { try place(for: job) }
    if hasRun, let lost = current?.hostVolumes.first(where: missing.contains) {
      throw ClientError(
        text: "the volume \(lost) is gone, and a new one would be empty; bring it back with 'nomad volume restore', or "
          + "begin anew after 'nomad remove \(job.id)'")
    }
    for name in missing {
      let twins = [namespace + "--" + name, String(name.trimmingPrefix(namespace + "--"))]
      guard let twin = current?.hostVolumes.first(where: { twins.contains($0) && exists($0) }) else { continue }
      throw ClientError(text: "\(name) would be a new, empty volume; to keep the data, write source = \(twin.quoted)")
    }
    changes += rowsForMissing(of: job)
    for name in current?.hostVolumes ?? [] where !job.hostVolumes.contains(name) {
      changes.append(.init("volume", name, "no longer mounted; its data stays"))
    }
    for stub in existing where job.hostVolumes.contains(stub.name) {
      guard let wanted = specifications[stub.name].map({ VolumeView(json: $0.json) }) else { continue }
      if wanted.requestedCapacityMaxBytes > stub.capacityBytes {
        let size = binarySize(wanted.requestedCapacityMaxBytes).replacing(" ", with: "")
        let text =
          stub.capacityBytes == 0
          ? "stays without a capacity, which only a new volume can get"
          : "keeps its capacity until 'nomad volume grow \(stub.name) \(size)'"
        changes.append(.init("volume", stub.name, text))
      }
      func accessModes(of job: JobView?) -> Set<String> {
        let all = job?.taskGroups.flatMap(\.volumes).map(\.value) ?? []
        return Set(all.filter { $0.source == stub.name }.map(\.accessMode))
      }
      // An earlier deploy has added those that the job had then.
      let modes = accessModes(of: job).subtracting(accessModes(of: hasRun ? current : nil))
      guard !modes.isEmpty else { continue }
      let volume = try client.get(VolumeKind.host.path(stub.id), as: VolumeView.self)
      let lacking = wanted.requestedCapabilities.filter {
        modes.contains($0.accessMode) && !volume.requestedCapabilities.map(\.accessMode).contains($0.accessMode)
      }
      guard !lacking.isEmpty else { continue }
      var body = RequestBody<VolumeField>(editing: volume.json.without("Allocations", "HostPath", "State"))
      body[.requestedCapabilities] = (volume.requestedCapabilities + lacking).json
      widened.append(body)
      changes.append(.init("volume", stub.name, "gets " + lacking.map(\.accessMode).joined(separator: ", ")))
    }
  }

  /// Returns once the new volumes are ready.
  mutating func provide(for job: JobView, _ call: Invocation) throws {
    for body in widened { _ = try create(body, call) }
    for name in missing {
      var body = specifications[name] ?? Self.plainVolume(name, for: job)
      if let node = body[.nodeID]?.string {
        guard let id = NodeLookup.fullID(node, client, call) else { throw ClientError(text: "\(name) has no host") }
        body[.nodeID] = .string(id)
      } else if let home = homes[name] {
        body[.nodeID] = .string(home.id)
      } else {
        let companions = Self.companions(of: name, in: job)
        body[.nodeID] = existing.first { companions.contains($0.name) }.map { .string($0.nodeID) }
      }
      body[.application] = .string(job.id)
      let made: VolumeView = try create(body, call)
      // The servers answer with the volume of this name that another deploy has just made.
      if made.belongs(toOtherThan: job.id) { throw ClientError.overtaken }
      existing.append(made)
    }
  }

  private func create(_ volume: RequestBody<VolumeField>, _ call: Invocation) throws -> VolumeView {
    do throws(ClientError) {
      let body: RequestBody<VolumeRequestField> = [.volume: volume.json]
      let response = try client.put("/v1/volume/host/create", [], body)
      let made = try client.json(response).as(VolumeReplyView.self).volume
      try VolumeCommands.waitUntilReady(made, from: client.index(response), client)
      return made
    } catch {
      throw ClientError(text: "the volume \(VolumeView(json: volume.json).name) cannot be made: \(error.text)")
    }
  }

  /// The volumes that have to be on one node with this one, because a chain of groups mounts them together.
  static func companions(of name: String, in job: JobView) -> Set<String> {
    var names: Set = [name]
    let sets = job.taskGroups.map(\.hostVolumes)
    while let more = sets.first(where: { !names.isDisjoint(with: $0) && !names.isSuperset(of: $0) }) {
      names.formUnion(more)
    }
    return names
  }

  /// A directory that any user of a container can write to, on a node where its groups may run.
  private static func plainVolume(_ name: String, for job: JobView) -> RequestBody<VolumeField> {
    let companions = companions(of: name, in: job)
    let groups = job.taskGroups.filter { !companions.isDisjoint(with: $0.hostVolumes) }
    let constraints = job.constraints + groups.flatMap { $0.constraints + $0.tasks.flatMap(\.constraints) }
    let capabilities = ["writer", "single-writer", "multi-writer", "reader-only"].map {
      RequestBody<VolumeField>([.accessMode: .string("single-node-" + $0), .attachmentMode: "file-system"]).json
    }
    return [
      .name: .string(name), .pluginID: "mkdir", .parameters: ["mode": "0777"], .nodePool: .string(job.nodePool),
      .requestedCapabilities: .array(capabilities),
      .constraints: constraints.filter { !$0.operand.hasPrefix("distinct_") }.json,
    ]
  }
}

extension TaskGroupView {
  /// The names of the host volumes, without those of which each allocation has its own.
  var hostVolumes: [String] {
    volumes.map(\.value).filter { $0.type != "csi" && !$0.perAlloc }.map(\.source)
  }
}

extension JobView {
  var hostVolumes: [String] { Set(taskGroups.flatMap(\.hostVolumes)).sorted() }
}

extension VolumeView {
  /// Whether `nomad deploy` has made it for another application.
  func belongs(toOtherThan job: String) -> Bool { !["", job].contains(json.text("Application")) }
}
