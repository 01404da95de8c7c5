import HTTP

/// Says what a step will do to jobs and their data, before it is taken. The web page says the same in its dialogs.
struct Consequences {
  let client: APIClient
  let call: Invocation

  /// A warning that is slow to come must not hold the step up for ever.
  static let timeouts = RequestTimeouts(connect: 2, read: 10)

  init(_ client: APIClient, _ call: Invocation) {
    var client = client
    client.timeouts = Self.timeouts
    self.client = client
    self.call = call
  }

  /// Prints the sentences that `find` returns, and returns whether there are any. A token may be allowed a step but
  /// not the reads that explain it, so their failure is only mentioned.
  @discardableResult
  func warn(_ find: (Consequences) throws(ClientError) -> [String]) -> Bool {
    do throws(ClientError) {
      let sentences = try find(self)
      for sentence in sentences {
        let line = call.console.styled("Warning: " + sentence, .yellow) + "\n"
        call.console.print(bytes: Array(line.utf8), to: .error)
      }
      return !sentences.isEmpty
    } catch {
      call.console.advise("What this does to jobs and their data could not be checked: \(error.text)")
      return false
    }
  }

  /// Like `warn`, and then asks a person at a terminal whether to go on. Scripts are not asked, as with Nomad.
  func confirm(_ find: (Consequences) throws(ClientError) -> [String]) -> Bool {
    guard warn(find), !call.flags.bool(.yes), call.system.terminalSize() != nil else { return true }
    call.console.print("Go on? [y/N]", terminator: " ")
    if ["y", "yes"].contains(call.console.input()?.trimmed().lowercased() ?? "") { return true }
    call.console.error("Nothing was changed.")
    return false
  }

  // MARK: Draining

  /// One sentence for each group on the node that does not simply move.
  func ofDraining(_ node: JSONValue) throws(ClientError) -> [String] {
    let path = "/v1/node/\(node.text("ID").percentEncoded())/allocations"
    let moving = (try client.get(path).array ?? []).filter(\.isLiveAllocation)
    guard !moving.isEmpty else { return [] }
    let others = (try client.get("/v1/nodes").array ?? []).filter {
      $0.text("ID") != node.text("ID") && $0.text("Status") == "ready" && $0.text("SchedulingEligibility") == "eligible"
    }
    let name = node.text("Name")
    let byJob = Dictionary(grouping: moving) { $0.text("Namespace") + "/" + $0.text("JobID") }
    var sentences: Set<String> = []
    for (position, (_, allocations)) in byJob.sorted(by: { $0.key < $1.key }).enumerated() {
      let job = allocations[0]["Job"] ?? .null
      let subject = "Job \(allocations[0].text("JobID"))"
      switch job.text("Type") {
      case "service":
        let unfit = position < Self.plansMax && !others.isEmpty ? groupsThatFitOnly(on: node, of: job) : []
        let siblings = try instances(of: job)
        for allocation in allocations {
          let group = allocation.text("TaskGroup")
          let here = allocations.count { $0.text("TaskGroup") == group }
          let fate = Self.fate(of: allocation, on: name, others, fitsElsewhere: !unfit.contains(group), here: here)
          if let sentence = fate ?? outage(of: allocation, on: node, siblings) { sentences.insert(sentence) }
        }
      case "system" where !call.flags.bool(.ignoreSystem):
        guard job.rows("TaskGroups").contains(where: { !$0.rows("Networks").isEmpty }) else { continue }
        sentences.insert("\(subject) is a system job and does not move, so its ports on \(name) close.")
      case "batch":
        sentences.insert("\(subject) is stopped if it has not finished by the deadline, and does not run again.")
      default: break
      }
    }
    return sentences.sorted()
  }

  /// The job's allocations on all nodes. They are not read if no group has more than one.
  private func instances(of job: JSONValue) throws(ClientError) -> [JSONValue] {
    guard job.rows("TaskGroups").contains(where: { $0.integer("Count") > 1 }) else { return [] }
    var client = client
    client.namespace = job.text("Namespace")
    return try client.get("/v1/job/\(job.text("ID").percentEncoded())/allocations").array ?? []
  }

  /// Warns if the node has all working instances of the allocation's group, and they cannot move in turn.
  private func outage(of allocation: JSONValue, on node: JSONValue, _ siblings: [JSONValue]) -> String? {
    let name = allocation.text("TaskGroup")
    let working = siblings.filter { sibling in
      sibling.text("TaskGroup") == name && sibling.isLiveAllocation && sibling.text("ClientStatus") == "running"
        && sibling.rows("FailingChecks").allSatisfy { $0.text("Kind") == "unready" }
    }
    guard !working.isEmpty, working.allSatisfy({ $0.text("NodeID") == node.text("ID") }) else { return nil }
    let start = "\(Self.subject(of: allocation)) works only on \(node.text("Name"))"
    if call.flags.bool(.force) { return "\(start), so it is down until a replacement is ready." }
    let group = allocation["Job"]?.rows("TaskGroups").first { $0.text("Name") == name }
    guard let group, working.count < group.integer("Count") else { return nil }
    let end = call.flags.bool(.noDeadline) ? "the drain may never end" : "the drain stops it by the deadline"
    return "\(start): its other instances fail their checks or do not run. Unless they recover, \(end)."
  }

  private static func subject(of allocation: JSONValue) -> String {
    let hasGroups = allocation["Job"]?.rows("TaskGroups").count ?? 0 > 1
    return (hasGroups ? "Group \(allocation.text("TaskGroup")) of job " : "Job ") + allocation.text("JobID")
  }

  /// Each job is a dry run on the servers.
  private static let plansMax = 20

  /// Asks the scheduler to plan the job without the node. Empty for a token that may drain, but not plan.
  private func groupsThatFitOnly(on node: JSONValue, of job: JSONValue) -> [String] {
    guard var changed = job.object else { return [] }
    let rule: JSONValue = ["LTarget": "${node.unique.id}", "Operand": "!=", "RTarget": .string(node.text("ID"))]
    changed["Constraints"] = .array(job.rows("Constraints") + [rule])
    var client = client
    client.namespace = job.text("Namespace")
    let path = "/v1/job/\(job.text("ID").percentEncoded())/plan"
    let plan = try? client.json(client.put(path, [], ["Job": .object(changed)]))
    return plan?.members("FailedTGAllocs").map { $0.name } ?? []
  }

  /// `here` is how many instances of its group the node has.
  private static func fate(
    of allocation: JSONValue, on node: String, _ others: [JSONValue], fitsElsewhere: Bool, here: Int
  ) -> String? {
    let job = allocation["Job"] ?? .null
    let groups = job.rows("TaskGroups")
    guard let group = groups.first(where: { $0.text("Name") == allocation.text("TaskGroup") }) else { return nil }
    let subject = Self.subject(of: allocation)
    func stranded(_ reason: String) -> String {
      "\(subject) cannot move: \(reason). What it runs there stays down until \(node) is eligible again."
    }
    if others.isEmpty { return stranded("no other node takes work") }
    var change: String?
    for volume in group.members("Volumes").map(\.value) where volume.text("Type") == "host" {
      let index = allocation.text("Name").split(separator: "[").last ?? ""
      let name = volume.text("Source") + (volume.flag("PerAlloc") ? "[\(index)" : "")
      let holders = others.filter { $0["HostVolumes"]?[name] != .none }.map { $0.text("Name") }
      if holders.isEmpty || volume.flag("Sticky") { return stranded("its volume \(name) is on \(node)") }
      guard !volume.flag("ReadOnly") else { continue }
      change =
        "\(subject) will get another volume named \(name), on \(listed(holders, "or")). Its data stays on \(node)."
    }
    let constraints = ([job, group] + group.rows("Tasks")).flatMap { $0.rows("Constraints") }
    let isPinned = constraints.contains {
      $0.text("LTarget").contains(".unique.") && ["=", "==", "is"].contains($0.text("Operand"))
    }
    if isPinned { return stranded("a constraint ties it to \(node)") }
    if !fitsElsewhere { return stranded("no other node meets its constraints and has room") }
    if change == nil, here > 1, here == group.integer("Count"), group["Migrate"]?.integer("MaxParallel") ?? 1 >= here {
      return "\(subject) moves all its instances at once, as its migrate block allows, and is down meanwhile."
    }
    return change ?? (group.integer("Count") == 1 ? "\(subject) has one instance, and is down while that moves." : nil)
  }

  // MARK: Volumes

  /// `wanted` is a volume without an ID, so a new one.
  func ofCreating(_ wanted: JSONValue) throws(ClientError) -> [String] {
    let name = wanted.text("Name")
    var client = client
    if !wanted.text("Namespace").isEmpty { client.namespace = wanted.text("Namespace") }
    let twins = try VolumeKind.host.list(client, [Identifier(name).nameFilter])
    // The servers refuse a second one on the same node.
    guard let first = twins.first, !twins.contains(where: { $0.text("NodeID") == wanted.text("NodeID") }) else {
      return []
    }
    return [
      "A volume named \(name) exists already, on \(Self.listed(twins.map(nodeName), "and")). This makes another, "
        + "which has none of its data. A job that names \(name) may get either, unless its volume block has "
        + "sticky = true. To change the one that exists, add -id \(first.text("ID").prefix(8))."
    ]
  }

  /// Nothing for a volume that is in use, which the servers refuse to delete, or that only its node knows.
  func ofDeleting(volume id: String) throws(ClientError) -> [String] {
    let response = try client.sendAny("GET", VolumeKind.host.path(id))
    if response.status == 404 { return [] }
    guard response.status == 200 else { throw ClientError(response) }
    let volume = try client.json(response)
    let name = volume.text("Name")
    guard !name.isEmpty, !volume.rows("Allocations").contains(where: \.isLiveAllocation) else { return [] }
    // With per_alloc, a job names data[0] as data.
    let source = name.hasSuffix("]") ? String(name.prefix { $0 != "[" }) : name
    let filter =
      "ParentID == \"\" and (any TaskGroups as g { any g.Volumes as _, v { v.Source == \(source.filterLiteral) } })"
    let jobs = (try client.get("/v1/jobs", [("filter", filter)]).array ?? []).map { $0.text("ID") }
    guard !jobs.isEmpty else {
      return volume.text("PluginID").isEmpty ? [] : ["The data of \(name) is deleted on \(nodeName(of: volume))."]
    }
    let twins = try VolumeKind.host.list(client, [Identifier(name).nameFilter]).filter { $0.text("ID") != id }
    let data = volume.text("PluginID").isEmpty ? "Its directory stays" : "Its data is deleted"
    let next =
      twins.isEmpty
      ? "What needs it cannot start until there is a volume of that name again."
      : "What needs it gets the volume of that name on \(Self.listed(twins.map(nodeName), "or")), with other data."
    return [
      "The volume \(name) is named by the job\(jobs.count > 1 ? "s" : "") \(Self.listed(jobs, "and")). "
        + "\(data) on \(nodeName(of: volume)). \(next)"
    ]
  }

  /// The beginning of the node's ID stands in for a name that the token may not read.
  private func nodeName(of volume: JSONValue) -> String {
    let id = volume.text("NodeID")
    return (try? client.get("/v1/node/\(id.percentEncoded())"))?["Name"]?.string ?? "node \(id.prefix(8))"
  }

  // MARK: Versions

  /// `path` is the job's. Nothing for a version that the servers will refuse.
  func ofReverting(_ path: String, to number: Int64) throws(ClientError) -> [String] {
    let versions = try client.get(path + "/versions").rows("Versions")
    guard let current = versions.first, current.integer("Version") != number,
      let target = versions.first(where: { $0.integer("Version") == number })
    else { return [] }
    if target.flag("Stop") { return ["Version \(number) is a stopped one, so all instances of the job stop."] }
    var sentences: [String] = []
    let deployments = try client.get(path + "/deployments").array ?? []
    if deployments.newestFirst.first(where: { $0.integer("JobVersion") == number })?.text("Status") == "failed" {
      sentences.append("The deployment of version \(number) failed.")
    }
    let kept = target.rows("TaskGroups").map { $0.text("Name") }
    for name in current.rows("TaskGroups").map({ $0.text("Name") }) where !kept.contains(name) {
      sentences.append("Group \(name) is not in version \(number), so its instances stop.")
    }
    for group in target.rows("TaskGroups") {
      let name = group.text("Name")
      let count = group.integer("Count")
      let now = current.rows("TaskGroups").first { $0.text("Name") == name }?.integer("Count") ?? count
      if now != count { sentences.append("The count of group \(name) goes from \(now) to \(count).") }
      let update = group["Update"] ?? .null
      if update.integer("Canary") > 0, !call.flags.bool(.skipCanary) {
        let until = update.flag("AutoPromote") ? "they are healthy" : "you run 'nomad job promote \(target.text("ID"))'"
        sentences.append(
          "Group \(name) replaces instances only after canaries: those that run now go on serving until \(until). "
            + "-skip-canary does without.")
      }
      let written = group.members("Volumes").filter { !$0.value.flag("ReadOnly") }.map { $0.value.text("Source") }
      if !written.isEmpty { sentences.append("The data in \(Self.listed(written, "and")) is not reverted.") }
    }
    return sentences
  }

  /// Names the groups that were scaled by hand, and to which the file `job` gives another count.
  func ofRunning(_ job: JSONValue) throws(ClientError) -> [String] {
    var client = client
    if !job.text("Namespace").isEmpty { client.namespace = job.text("Namespace") }
    // A new job has no counts, and a token that may only submit is not told at each run that it may not read.
    guard let response = try? client.sendAny("GET", "/v1/job/\(job.text("ID").percentEncoded())/scale"),
      response.status == 200
    else { return [] }
    let scaled = try client.json(response)["TaskGroups"]
    return job.rows("TaskGroups").compactMap { group in
      guard let status = scaled?[group.text("Name")] else { return nil }
      let count = group["Count"]?.integer ?? group["Scaling"]?["Min"]?.integer ?? 1
      let last = status.rows("Events").compactMap { $0["Count"]?.integer }.first
      guard let last, last == status.integer("Desired"), last != count else { return nil }
      return "Group \(group.text("Name")) was scaled to \(last), and this file sets it to \(count). "
        + "-preserve-counts keeps the count."
    }
  }

  /// `a, b and c`, with at most five names.
  private static func listed(_ names: [String], _ conjunction: String) -> String {
    let shown = names.count > 5 ? names.prefix(4) + ["\(names.count - 4) others"] : names
    guard shown.count > 1, let last = shown.last else { return shown.joined() }
    return shown.dropLast().joined(separator: ", ") + " \(conjunction) \(last)"
  }
}
