import Base
import HTTP
import History
import Workload

/// What a deploy will do, and what that loses. It is decided without I/O, from what the checkout says and what runs.
struct DeployPlan {
  /// A row of the printed plan.
  struct Change: Equatable {
    let kind: String
    let name: String
    let text: String

    init(_ kind: String, _ name: String, _ text: String) { (self.kind, self.name, self.text) = (kind, name, text) }
  }

  /// A write to the cluster. Those before `register` only add what no running version reads, and after it the servers
  /// do the work. So a deploy can be interrupted after any step, and repeated.
  enum Step {
    /// The items of the application's record. It comes first, so that nothing exists of which it does not know.
    case record([String: String])
    /// The items of the job's variable.
    case secrets([String: String])
    /// Makes the volumes that the job mounts and the cluster lacks.
    case volumes
    /// Registers this job, which is `job` with the source of its `Release`.
    case register(JobView)
  }

  let application: Application
  let running: RunningApplication
  /// The servers' comparison of the two jobs.
  let diff: DiffView
  let commit: String
  private(set) var changes: [Change]
  let losses: [DeployLoss]
  /// The images whose builds are not known yet.
  let unbuilt: [String]

  var job: JobView { application.job }
  var isChanged: Bool { diff.type != "None" }

  /// `found` has the rows for the images and volumes, which had to be looked up, and `homes` the nodes of new volumes.
  /// `judged` has the losses that the servers have found.
  init(
    _ application: Application, _ running: RunningApplication, diff: DiffView, found: [Change] = [],
    homes: [String: String] = [:], judged: [DeployLoss] = [], unbuilt: [String] = [], commit: String = ""
  ) {
    (self.application, self.running, self.diff) = (application, running, diff)
    (self.unbuilt, self.commit) = (unbuilt, commit)
    losses = DeployLoss.all(of: application, running, diff: diff, homes: homes, judged: judged)
    let dropped = application.secrets.dropped.map {
      Change("secret", $0, "no longer used: it is empty or gone in the files")
    }
    changes = found.filter { $0.kind == "image" } + application.secrets.changes + dropped
    changes += application.overruledVariables.map {
      Change("variable", $0, "stays as 'nomad env' has left it; this checkout is behind")
    }
    changes += found.filter { $0.kind != "image" }
    let (old, new) = (Set(running.current?.routes.map(\.rule) ?? []), Set(job.routes.map(\.rule)))
    changes += old.symmetricDifference(new).sorted().map { Change("route", $0, old.contains($0) ? "removed" : "new") }
    changes += portChanges
    for group in job.taskGroups {
      let former: [String] = running.current?.taskGroups.first { $0.name == group.name }?.keptPaths.map(\.path) ?? []
      changes += group.keptPaths.filter { !former.contains($0.path) }
        .map { Change("data", "\(group.name):\($0.path)", "is kept in \($0.volume)") }
    }
    guard isChanged else { return }
    changes += diff.taskGroups.map { Change(application.isCompose ? "service" : "group", $0.name, summary(of: $0)) }
  }

  /// The ports of a running application that the internet would reach, or no longer reach.
  private var portChanges: [Change] {
    guard let current = running.current else { return [] }
    func ports(_ job: JobView) -> Set<String> {
      let all = job.taskGroups.flatMap { group in
        group.networks.flatMap { $0.reservedPorts + $0.dynamicPorts }.filter { $0.json.text("HostNetwork") == "public" }
          .map { "\(group.name):\($0.value > 0 ? $0.value : $0.to)" }
      }
      return Set(all)
    }
    let (old, new) = (ports(current), ports(job))
    return old.symmetricDifference(new).sorted().map {
      Change("port", $0, old.contains($0) ? "no longer public" : "becomes public")
    }
  }

  /// The `diff` for the same job with the digests of its builds. The servers would not compare it before the push.
  func diff(withBuildsOf built: JobView) -> DiffView {
    let task: JSONValue = [
      "Type": "Edited", "Annotations": [.string(DeployLoss.replacement)],
      "Fields": [["Type": "Edited", "Name": .string("Meta[\(ImageReference.metaKey)]")]],
    ]
    var result = diff.json.object ?? JSONObject()
    var groups = diff.taskGroups.compactMap(\.json.object)
    for (before, after) in zip(job.taskGroups, built.taskGroups) {
      let name = JSONValue.string(after.name)
      if !groups.contains(where: { $0["Name"] == name }) { groups.append(["Name": name, "Type": "None"]) }
      guard before.tasks.map(\.pushedBuild) != after.tasks.map(\.pushedBuild),
        let index = groups.firstIndex(where: { $0["Name"] == name }), groups[index]["Type"] != "Added"
      else { continue }
      groups[index]["Type"] = "Edited"
      groups[index]["Tasks"] = .array((groups[index]["Tasks"]?.array ?? []) + [task])
      result["Type"] = "Edited"
    }
    result["TaskGroups"] = .array(groups.map(JSONValue.object))
    return DiffView(json: .object(result))
  }

  // MARK: Writes

  var steps: [Step] {
    var record = record(application.secrets)
    // A checkout without `.env` must not get the values of a release that was never registered.
    if running.hasRun { record.inputs = running.record.inputs }
    record.amendment = running.record.amendment
    var released: JSONObject = application.submitted.job
    released["Release"] = [
      "Compose": .bool(application.isCompose), "Commit": .string(commit), "Inputs": .string(application.origin.text),
    ]
    let register: [Step] = [.volumes, .register(JobView(json: .object(released)))]
    guard application.isCompose else { return [.record(record.items)] + register + [.record(self.record(nil).items)] }
    var pruned = application.secrets
    pruned.prune(keeping: Set(running.versions.flatMap(SecretReferences.items)))
    return [.record(record.items), .secrets(application.secrets.items)] + register
      + [.secrets(pruned.items), .record(self.record(pruned).items)]
  }

  /// Throws if the servers would refuse the record, which would be after the builds.
  func requireRoomInRecord() throws {
    guard record(application.secrets).items.byteCount > ApplicationSecrets.variableBytesMax else { return }
    let files = application.inputs.uncommitted.texts.keys.sorted().joined(separator: ", ")
    throw ClientError(
      text: "nothing was changed, because the cluster remembers at most 64 KiB, compressed, of \(files); shorten them")
  }

  /// The record after the release.
  private func record(_ secrets: ApplicationSecrets?) -> ApplicationRecord {
    var record = running.record
    record.inputs = application.inputs
    record.recentInputs.insert(contentsOf: [application.inputs.uncommitted, running.privateInputs], at: 0)
    if record.salt.isEmpty { record.salt = application.sender?.salt ?? "" }
    record.volumes = Set(record.volumes + job.hostVolumes).sorted()
    record.sources.merge(application.sources) { _, new in new }
    if let secrets, application.isCompose {
      (record.secretOrigins, record.secretOwners) = (secrets.origins, secrets.owners)
    }
    record.amendment = (isChanged ? 0 : running.current?.jobModifyIndex ?? 0, application.origin.text)
    return record
  }

  // MARK: What changes in a service

  private func summary(of group: DiffView) -> String {
    switch group.type {
    case "Added": return "new"
    case "Deleted": return "removed"
    case "Edited":
      var seen: Set<String> = []
      let parts = ([group] + group.tasks).flatMap(Self.details).filter { seen.insert($0).inserted }
      return "changed" + (parts.isEmpty ? "" : ": " + parts.joined(separator: ", "))
    default:
      let isStarted = group.updates.contains { $0.count > 0 && ($0.name.hasPrefix("create") || $0.name == "canary") }
      let images = job.taskGroups.first { $0.name == group.name }?.tasks.compactMap(\.image) ?? []
      let awaitsBuild = images.compactMap(ImageReference.canonical).contains(where: unbuilt.contains)
      return isStarted ? "started anew" : awaitsBuild ? "unchanged, unless its build is new" : "unchanged"
    }
  }

  private static func details(_ block: DiffView) -> [String] {
    guard block.type == "Edited" else { return block.type == "None" ? [] : ["task " + block.name] }
    let (opened, whole) = (["Config", "Resources"], block.objects.filter { $0.type != "None" })
    let parts = whole.filter { opened.contains($0.name) }.flatMap(\.fields)
    let fields = (block.fields + parts).filter { $0.type != "None" }.map { field -> String in
      SettingChange(field.name, from: field.old, to: field.new).text
    }
    return fields + whole.filter { !opened.contains($0.name) }.map { SettingChange($0.name).text }
  }

  // MARK: Output

  var title: String {
    let source = commit.isEmpty ? "" : " at \(commit.prefix(8))\(commit.drop(while: \.isHexDigit))"
    return "==> Plan for \(running.name)\(source)"
  }

  /// Without the rows that an `earlier` plan, which was printed before the builds, has too.
  func lines(after earlier: DeployPlan? = nil) -> [String] {
    let end = !isChanged && unbuilt.isEmpty ? ": nothing has changed" : earlier == nil ? "" : ", after the builds"
    let read = application.files.filter { !application.rememberedFiles.contains($0) }
    var rows = changes.filter { earlier?.changes.contains($0) != true }.map { [$0.kind, $0.name, $0.text] }
    if earlier == nil { rows += application.outsideFiles.map { ["file", $0, "is sent from outside this folder"] } }
    let lost = losses.filter { earlier?.losses.contains($0) != true }.map { "Loss: \($0.text) (-lose \($0.name))." }
    let body = rows.isEmpty ? [] : table(rows).split(separator: "\n").map(String.init)
    let files = earlier == nil ? ["from " + read.joined(separator: ", ")] : []
    return [title + end] + (files + body + lost).map { "    " + $0.withoutControls() }
  }

  /// `Changed` is null while only a build can tell.
  func json(builds: [String]) -> JSONValue {
    let rows = changes.map {
      ["Kind": .string($0.kind), "Name": .string($0.name), "Text": .string($0.text)] as JSONValue
    }
    let lost = losses.map { ["Name": .string($0.name), "Text": .string($0.text)] as JSONValue }
    return [
      "Job": .string(running.name), "Commit": .string(commit),
      "Changed": isChanged || unbuilt.isEmpty ? .bool(isChanged) : .null,
      "Files": JSONValue(texts: application.files.filter { !application.rememberedFiles.contains($0) }),
      "RememberedFiles": JSONValue(texts: application.rememberedFiles),
      "OutsideFiles": JSONValue(texts: application.outsideFiles), "Notes": JSONValue(texts: application.notes),
      "Builds": JSONValue(texts: builds), "Changes": .array(rows), "Losses": .array(lost),
    ]
  }
}
