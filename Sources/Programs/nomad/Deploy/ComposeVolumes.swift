import Base
import Compose
import HTTP
import History

/// Finds the new volumes in which Compose would give the services data, because Docker has that volume on this machine,
/// or because another project has the same name for one. Each is copied, shared, or a loss.
struct ComposeVolumes {
  private let running: RunningApplication
  private let client: APIClient
  private let call: Invocation

  /// Changes nothing in the cluster.
  static func settle(
    in application: inout Application, _ running: RunningApplication, _ client: APIClient, _ call: Invocation
  )
    throws
  {
    let existing = Set((running.volumes ?? []).map(\.name))
    let mounted = running.current?.hostVolumes ?? []
    // What an interrupted copy has left is as good as no volume.
    let unfinished = running.record.unfinishedCopies.filter { !mounted.contains($0) }
    let new = application.inputs.composeVolumes.filter { !existing.contains($0.key) || unfinished.contains($0.key) }
    guard !new.isEmpty else { return }
    // The folder of an unpacked archive is gone by the time of a copy.
    var lasting = call
    lasting.system.currentDirectory = currentDirectory()
    let finder = Self(running: running, client: client, call: lasting)
    let records = try ApplicationRecord.all(otherThan: running.name, client) + [running.record]
    let known = records.flatMap { $0.composeVolumes.sorted { $0.key < $1.key } }.filter { existing.contains($0.key) }
    for (volume, name) in new.sorted(by: { $0.key < $1.key }) {
      let namesakes = known.filter { $0.value == name && application.inputs.composeVolumes[$0.key] == nil }.map(\.key)
      let other = namesakes.first(where: mounted.contains) ?? namesakes.first
      if let other, mounted.contains(other) || call.flags.strings(.share).contains(name) {
        try finder.share(other, insteadOf: volume, in: &application)
      } else {
        try finder.copyOrLose(name, into: volume, namesake: other, in: &application)
      }
    }
  }

  /// The running job is what remembers this.
  private func share(_ other: String, insteadOf volume: String, in application: inout Application) throws {
    func writes(_ job: JobView, to name: String) -> Bool {
      job.taskGroups.flatMap(\.volumes).contains { $0.value.source == name && !$0.value.json.flag("ReadOnly") }
    }
    if writes(application.job, to: volume),
      let writer = try client.jobs(otherThan: running.name).first(where: { writes($0, to: other) })
    {
      throw ClientError(
        text: "\(writer.id) writes to \(other), and only one application may; mount it with :ro here".withoutControls())
    }
    let job = application.job.json.changingEach("TaskGroups") { group in
      guard var object = group.object, var requests = object["Volumes"]?.object else { return group }
      for member in requests.members where member.value.text("Source") == volume {
        var request = member.value.object ?? JSONObject()
        request["Source"] = .string(other)
        requests[member.name] = .object(request)
      }
      object["Volumes"] = .object(requests)
      return .object(object)
    }
    application.submitted.job = job.object ?? JSONObject()
    application.inputs.composeVolumes[other] = application.inputs.composeVolumes.removeValue(forKey: volume)
    application.volumeChanges.append(.init("volume", other, "is shared, by its name in Compose"))
  }

  private func copyOrLose(_ name: String, into volume: String, namesake: String?, in application: inout Application)
    throws
  {
    var reasons = namesake.map { ["another project's \(name) is \($0), which -share \(name) mounts here too"] } ?? []
    for engine in LocalEngine.installed(call) {
      guard let hasData = try engine.hasData(inVolume: name) else {
        application.notes.append("'\(engine.program) volume ls' fails here, so new volumes may lack data that it has.")
        continue
      }
      guard hasData else { continue }
      guard !call.flags.strings(.copy).contains(name) else {
        try engine.requireUnused(volume: name)
        application.copies.append(VolumeCopy(source: name, target: volume, engine: engine))
        return application.volumeChanges.append(.init("volume", volume, "gets a copy of \(engine.program)'s \(name)"))
      }
      reasons.append("\(engine.program) has data in \(name) here, which -copy \(name) brings along")
      break
    }
    guard !reasons.isEmpty else { return }
    let text = "\(volume) would start without its data: " + reasons.joined(separator: ", and ")
    application.namesakes.append(DeployLoss(name: name, text: text))
  }
}

extension ApplicationRecord {
  /// See `ComposeConversion.composeVolumes`. For a record of 0.3.0, these are the names that Compose gives by default.
  fileprivate var composeVolumes: [String: String] {
    guard inputs.composeVolumes.isEmpty else { return inputs.composeVolumes }
    let project = variable.path.trimmingPrefix(DeployRecordPath.prefix)
    var names: [String: String] = [:]
    for (label, source) in sources {
      for volume in volumes where volume.hasSuffix("\(project)-\(label)") { names[volume] = "\(project)_\(source)" }
    }
    return names
  }
}
