import HTTP
import Workload

/// Warns of an operation's effects on jobs and their data before it runs. The web UI shows the same warnings.
struct ImpactWarnings {
  let client: APIClient
  let call: Invocation

  /// Short timeouts, so that the requests behind a warning cannot block the operation indefinitely.
  static let timeouts = RequestTimeouts(connect: 2, read: 10)

  init(_ client: APIClient, _ call: Invocation) {
    var client = client
    client.timeouts = Self.timeouts
    self.client = client
    self.call = call
  }

  /// Prints the warnings that `find` returns, and returns whether there are any. A failed read only prints a hint,
  /// because a token may be allowed the operation but not the reads behind the warnings.
  @discardableResult
  func warn(_ find: (ImpactWarnings) throws(ClientError) -> [String]) -> Bool {
    do throws(ClientError) {
      let sentences = try find(self)
      for sentence in sentences {
        let line = call.console.styled("Warning: " + sentence, .yellow) + "\n"
        call.console.print(bytes: Array(line.utf8), to: .error)
      }
      return !sentences.isEmpty
    } catch {
      call.console.printHint("What this does to jobs and their data could not be checked: \(error.text)")
      return false
    }
  }

  /// Like `warn`, and then asks whether to continue. For a command of nomadd's own, which needs an answer or `-yes`.
  func confirm(_ find: (ImpactWarnings) throws(ClientError) -> [String]) -> Bool { !warn(find) || call.confirm() }

  /// Like `confirm`, for a command that Nomad has too. A script that gives no answer goes on, as it does there.
  func confirmUnlessScripted(_ find: (ImpactWarnings) throws(ClientError) -> [String]) -> Bool {
    !warn(find) || call.flags.bool(.yes) || !call.expectsAnswer || call.confirm()
  }

  /// Whether the servers may leave out of a list what the token may not read, which they do without notice. A token
  /// that cannot be looked up counts as limited.
  func hasLimitedToken() -> Bool {
    guard !client.token.isEmpty else { return false }
    guard let token = try? client.get("/v1/acl/token/self", as: ACLTokenView.self) else { return true }
    return token.type == "client" && token.accessorID != "acls-disabled"
  }

  // MARK: Draining

  /// One warning for each group on the node that cannot migrate without downtime or data loss.
  func warningsForDraining(_ node: NodeView) throws(ClientError) -> [String] {
    let path = "/v1/node/\(node.id.percentEncoded())/allocations"
    let moving = try client.list(path, of: AllocationView.self).filter(\.isLiveAllocation)
    guard !moving.isEmpty else { return [] }
    let others = try client.list("/v1/nodes", of: NodeView.self).filter {
      $0.id != node.id && $0.status == "ready" && $0.schedulingEligibility == "eligible"
    }
    let name = node.name
    let dynamic = node.hostVolumes.filter { !$0.value.json.as(VolumeView.self).id.isEmpty }
    let dynamicNames = dynamic.map { String($0.name.prefix { $0 != "[" }) }
    let byJob = Dictionary(grouping: moving) { $0.namespace + "/" + $0.jobID }
    var sentences: Set<String> = []
    for (position, (_, allocations)) in byJob.sorted(by: { $0.key < $1.key }).enumerated() {
      let job = allocations[0].job
      let subject = "Job \(allocations[0].jobID)"
      switch job.type {
      case "service":
        let stuckGroups = position < Self.plansMax && !others.isEmpty ? groupsThatFitOnly(on: node, of: job) : []
        let siblings = try instances(of: job)
        for allocation in allocations {
          let group = allocation.taskGroup
          let volumes =
            job.taskGroups.first { $0.name == group }?.volumes.filter { $0.value.type != "csi" }.map(\.value.source)
            ?? []
          if !volumes.isEmpty,
            let step = siblings.first(where: { $0.isLiveAllocation && job.order.isStep($0.taskGroup) })
          {
            sentences.insert("\(Self.subject(of: allocation)) waits for the step \(step.taskGroup) before it stops.")
          }
          let isMovable = !volumes.isEmpty && volumes.allSatisfy(dynamicNames.contains)
          if isMovable, call.flags.isGiven(.moveVolumes) {
            sentences.insert("\(Self.subject(of: allocation)) is down while the last changes to its volumes move.")
            continue
          }
          if isMovable, let second: NodeView = mirror(of: volumes, in: job.namespace, on: node, among: others) {
            sentences.insert(
              "\(Self.subject(of: allocation)) is down while it switches to its mirror on \(second.name).")
            continue
          }
          if isMovable, !others.isEmpty {
            sentences.insert("Volumes stay on \(name) unless you add -move-volumes NODE.")
          }
          let here = allocations.count { $0.taskGroup == group }
          let warning = Self.migrationWarning(
            of: allocation, on: name, others, fitsElsewhere: !stuckGroups.contains(group), here: here)
          if let sentence = warning ?? outageWarning(of: allocation, on: node, siblings) { sentences.insert(sentence) }
        }
      case "system" where !call.flags.bool(.ignoreSystem):
        guard job.taskGroups.contains(where: { !$0.networks.isEmpty }) else { continue }
        sentences.insert("\(subject) is a system job and does not move, so its ports on \(name) close.")
      case "batch":
        sentences.insert("\(subject) is stopped if it has not finished by the deadline, and does not run again.")
      default: break
      }
    }
    return sentences.sorted()
  }

  /// The node that has an equal copy of each of these volumes. One that cannot be read counts as not mirrored.
  private func mirror(of names: [String], in namespace: String, on node: NodeView, among others: [NodeView])
    -> NodeView?
  {
    var client: APIClient = client
    client.namespace = namespace
    let seconds: [String?] = names.map { name in
      let id: String? = node.hostVolumes[name]?.json.as(VolumeView.self).id
      return id.flatMap { try? client.get(VolumeKind.host.path($0), as: VolumeView.self) }?.equalMirrorNodeID
    }
    return others.first { other in seconds.allSatisfy { $0 == other.id } }
  }

  /// The job's allocations on all nodes. Returns none, without a request, if no group has a count above one.
  private func instances(of job: JobView) throws(ClientError) -> [AllocationView] {
    guard job.taskGroups.contains(where: { $0.count ?? 0 > 1 }) || !job.order.isEmpty else { return [] }
    var client = client
    client.namespace = job.namespace
    return try client.list("/v1/job/\(job.id.percentEncoded())/allocations", of: AllocationView.self)
  }

  /// Warns if the node has all healthy instances of the allocation's group, and they cannot migrate one at a time.
  private func outageWarning(of allocation: AllocationView, on node: NodeView, _ siblings: [AllocationView]) -> String?
  {
    let name = allocation.taskGroup
    // An "unready" check has `on_update = "ignore"`, so its failure does not count.
    let working = siblings.filter { sibling in
      sibling.taskGroup == name && sibling.isLiveAllocation && sibling.clientStatus == "running"
        && sibling.failingChecks.allSatisfy { $0.kind == "unready" }
    }
    guard !working.isEmpty, working.allSatisfy({ $0.nodeID == node.id }) else { return nil }
    let start = "\(Self.subject(of: allocation)) works only on \(node.name)"
    if call.flags.bool(.force) { return "\(start), so it is down until a replacement is ready." }
    let group = allocation.job.taskGroups.first { $0.name == name }
    guard let group, working.count < (group.count ?? 0) else { return nil }
    let end = call.flags.bool(.noDeadline) ? "the drain may never end" : "the drain stops it by the deadline"
    return "\(start): its other instances fail their checks or do not run. Unless they recover, \(end)."
  }

  private static func subject(of allocation: AllocationView) -> String {
    let hasGroups = allocation.job.taskGroups.count > 1
    return (hasGroups ? "Group \(allocation.taskGroup) of job " : "Job ") + allocation.jobID
  }

  /// Limits how many jobs are planned before a drain, because each plan runs the scheduler.
  private static let plansMax = 20

  /// The groups that no other node can take, found by planning the job with a constraint that excludes this node. The
  /// result is empty if the plan fails, for example because the token may not plan jobs.
  private func groupsThatFitOnly(on node: NodeView, of job: JobView) -> [String] {
    guard !job.isNull else { return [] }
    var changed = RequestBody<JobEditField>(editing: job.json)
    let rule: RequestBody<ConstraintField> = [
      .lTarget: "${node.unique.id}", .operand: "!=", .rTarget: .string(node.id),
    ]
    changed[.constraints] = .array(job.constraints.map(\.json) + [rule.json])
    var client = client
    client.namespace = job.namespace
    let path = "/v1/job/\(job.id.percentEncoded())/plan"
    let plan = try? client.json(client.put(path, [], RequestBody<JobRequestField>([.job: changed.json]))).as(
      PlanView.self)
    return plan?.failedTGAllocs.map { $0.name } ?? []
  }

  /// Warns if the allocation cannot migrate, or loses data or uptime. `here` counts its group's instances on the node.
  private static func migrationWarning(
    of allocation: AllocationView, on node: String, _ others: [NodeView], fitsElsewhere: Bool, here: Int
  ) -> String? {
    let job = allocation.job
    let groups = job.taskGroups
    guard let group = groups.first(where: { $0.name == allocation.taskGroup }) else { return nil }
    let subject = Self.subject(of: allocation)
    func cannotMove(_ reason: String) -> String {
      "\(subject) cannot move: \(reason). Its instances there stay down until \(node) is eligible again."
    }
    if others.isEmpty { return cannotMove("no other host takes work") }
    var volumeWarning: String?
    for volume in group.volumes.map(\.value) where volume.type == "host" {
      // For `web.app[2]` this is `2]`, including the closing bracket.
      let index = allocation.name.split(separator: "[").last ?? ""
      let name = volume.source + (volume.perAlloc ? "[\(index)" : "")
      let volumeNodes = others.filter { $0.hostVolumes[name] != nil }.map { $0.name }
      if volumeNodes.isEmpty || volume.sticky { return cannotMove("its volume \(name) is on \(node)") }
      guard !volume.readOnly else { continue }
      volumeWarning =
        "\(subject) will get another volume named \(name), on \(joinNames(volumeNodes, "or")). "
        + "Its data stays on \(node)."
    }
    let constraints = job.constraints + group.constraints + group.tasks.flatMap(\.constraints)
    let isPinned = constraints.contains {
      $0.leftTarget.contains(".unique.") && ["=", "==", "is"].contains($0.operand)
    }
    if isPinned { return cannotMove("a constraint ties it to \(node)") }
    if !fitsElsewhere { return cannotMove("no other host meets its constraints and has room") }
    if volumeWarning == nil, here > 1, here == (group.count ?? 0), group.migrate.maxParallel >= here {
      return "\(subject) moves all its instances at once, as its migrate block allows, and is down meanwhile."
    }
    return volumeWarning
      ?? ((group.count ?? 0) == 1 ? "\(subject) has one instance, and is down while that moves." : nil)
  }

  // MARK: Volumes

  /// Warns if the new volume `wanted` has the name of an existing one.
  func warningsForCreating(_ wanted: VolumeView) throws(ClientError) -> [String] {
    let name = wanted.name
    var client = client
    if !wanted.namespace.isEmpty { client.namespace = wanted.namespace }
    let sameNamed = try VolumeKind.host.list(client, [Identifier(name).nameFilter])
    // The servers make no second volume on the same node, nor when the choice of the node is theirs.
    guard let first = sameNamed.first, !wanted.nodeID.isEmpty,
      !sameNamed.contains(where: { $0.nodeID == wanted.nodeID })
    else {
      return []
    }
    return [
      "A volume named \(name) exists already, on \(Self.joinNames(sameNamed.map(nodeName), "and")). "
        + "Unless it has moved from this host, this makes another, which has none of its data. "
        + "A job that names \(name) may get either, unless its "
        + "volume block has sticky = true. To change the one that exists, add -id \(first.id.prefix(8))."
    ]
  }

  /// Warns of lost data and of jobs that need the volume.
  /// There is no warning for a volume that is in use, which the servers refuse to delete, or that only its node knows.
  func warningsForDeleting(volume id: String) throws(ClientError) -> [String] {
    let response = try client.sendUnchecked("GET", VolumeKind.host.path(id))
    if response.status == 404 { return [] }
    guard response.status == 200 else { throw ClientError(response) }
    let volume = try client.json(response).as(VolumeView.self)
    let name = volume.name
    guard !name.isEmpty, !volume.allocations.contains(where: \.isLiveAllocation) else { return [] }
    // With `per_alloc`, the volume `data[0]` appears in a job as `source = "data"`.
    let source = name.hasSuffix("]") ? String(name.prefix { $0 != "[" }) : name
    let filter =
      "ParentID == \"\" and (any TaskGroups as g { any g.Volumes as _, v { v.Source == \(source.filterLiteral) } })"
    let jobs = try client.list("/v1/jobs", [("filter", filter)], of: JobView.self).map { $0.id }
    let isSetAside: Bool = volume.pluginID == "mkdir" && !call.flags.bool(.erase)
    let fate: String = isSetAside ? "kept for a week, and then deleted" : "deleted"
    // A volume without a plugin is a registered directory, whose data is not deleted.
    guard !jobs.isEmpty else {
      return volume.pluginID.isEmpty ? [] : ["The data of \(name) is \(fate) on \(nodeName(of: volume))."]
    }
    let sameNamed = try VolumeKind.host.list(client, [Identifier(name).nameFilter]).filter { $0.id != id }
    let data = volume.pluginID.isEmpty ? "Its directory stays" : "Its data is \(fate)"
    let next =
      sameNamed.isEmpty
      ? "What needs it cannot start until there is a volume of that name again."
      : "What needs it gets the volume of that name on \(Self.joinNames(sameNamed.map(nodeName), "or")), "
        + "with other data."
    return [
      "The volume \(name) is named by the job\(jobs.count > 1 ? "s" : "") \(Self.joinNames(jobs, "and")). "
        + "\(data) on \(nodeName(of: volume)). \(next)"
    ]
  }

  /// The name of the volume's node, or its short ID if the node cannot be read.
  private func nodeName(of volume: VolumeView) -> String {
    let id = volume.nodeID
    let name = (try? client.get("/v1/node/\(id.percentEncoded())", as: NodeView.self))?.name ?? ""
    return name.isEmpty ? "host \(id.prefix(8))" : name
  }

  // MARK: Runs

  /// Warns that stopping a periodic or parameterized job leaves its children running.
  func warningsForStopping(_ job: JobView) throws(ClientError) -> [String] {
    guard !job.periodic.isNull || job.isParameterized else { return [] }
    let runs = try liveRuns(of: job)
    return runs.isEmpty ? [] : ["Runs that have begun go on until you stop them too: \(Self.joinNames(runs, "and"))."]
  }

  /// Warns that a forced launch ignores `prohibit_overlap`.
  func warningsForForcing(_ path: String) throws(ClientError) -> [String] {
    let job = try client.get(path, as: JobView.self)
    guard job.prohibitsOverlap else { return [] }
    let runs = try liveRuns(of: job)
    return runs.isEmpty ? [] : ["In spite of prohibit_overlap, this run begins beside \(Self.joinNames(runs, "and"))."]
  }

  private func liveRuns(of job: JobView) throws(ClientError) -> [String] {
    let runs = try client.list("/v1/jobs", [("prefix", job.id + "/")], of: JobView.self)
    return runs.filter { $0.parentID == job.id && $0.status != "dead" }.map { $0.id }
  }

  // MARK: Variables

  /// Warns of the items that are lost when the variable at the API path `path` is replaced by one with `keys`.
  func warningsForReplacing(_ path: String, keys: Set<String>) throws(ClientError) -> [String] {
    // Ignore failures: the variable may be new, and a token may be allowed only to write it.
    guard let stored = try? client.get(path, as: VariableView.self) else { return [] }
    let lost = stored.items.map { $0.name }.filter { !keys.contains($0) }
    guard !lost.isEmpty else { return [] }
    return [
      "This replaces the whole variable, and deletes \(Self.joinNames(lost, "and")) from it. To change single items, "
        + "run 'nomad var set PATH KEY=VALUE'."
    ]
  }

  // MARK: Versions

  /// Warns of manually scaled groups whose count the submitted `job` would change.
  func warningsForRunning(_ job: JobView) throws(ClientError) -> [String] {
    var client = client
    if !job.namespace.isEmpty { client.namespace = job.namespace }
    // Ignore failures: a new job has no scale status, and a submit-only token should not get a hint on every run.
    guard let response = try? client.sendUnchecked("GET", "/v1/job/\(job.id.percentEncoded())/scale"),
      response.status == 200
    else { return [] }
    let scaled = try client.json(response).as(ScaleStatusView.self).taskGroups
    return job.taskGroups.compactMap { group in
      guard let status = scaled[group.name] else { return nil }
      let count = group.count ?? Int64(group.scaling.min) ?? 1
      // Scaling events are listed newest first.
      let last = status.events.compactMap { $0.count }.first
      guard let last, last == status.desired, last != count else { return nil }
      return "Group \(group.name) was scaled to \(last), and this file sets it to \(count). "
        + "-preserve-counts keeps the count."
    }
  }

  /// Joins names as in `a, b and c`, with at most five names.
  private static func joinNames(_ names: [String], _ conjunction: String) -> String {
    let shown = names.count > 5 ? names.prefix(4) + ["\(names.count - 4) others"] : names
    guard shown.count > 1, let last = shown.last else { return shown.joined() }
    return shown.dropLast().joined(separator: ", ") + " \(conjunction) \(last)"
  }
}
