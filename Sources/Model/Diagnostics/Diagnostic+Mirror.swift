import Base
import Wire
import Workload

extension Diagnostic {
  /// Reports an application that is meant to be mirrored, and whose data is only on `primary`. `second` is the name of
  /// the mirror's node, and `lacking` has the names of the volumes that are not mirrored yet.
  public init(
    singleCopyOf mirror: VolumeMirror, in namespace: String, on primary: String, second: String?, lacking: [String]
  ) {
    let isPlanned: Bool = mirror.accident.isEmpty && mirror.trouble.isEmpty && lacking.isEmpty
    self.init(.singleCopy, isPlanned ? .notice : .warning, mirror.application, "Its data has one copy, on \(primary).")
    self.namespace = namespace
    jobID = mirror.application
    let command: String = command("volume mirror", jobID)
    guard lacking.isEmpty || !mirror.isEqual else {
      cause = "\(listed(lacking)) is not mirrored yet, so no host would take over."
      remedy = "'\(command)' mirrors it now, or says why it cannot."
      return
    }
    since = mirror.since.unixMilliseconds
    let progress: String = second.map { "\($0) has \(mirror.percent)% of the second copy" } ?? "a host is being sought"
    cause = [mirror.accident, mirror.trouble.isEmpty ? progress : mirror.trouble].filter { !$0.isEmpty }
      .map { $0 + "." }.joined(separator: " ")
    remedy =
      mirror.trouble.isEmpty
      ? "Leave \(primary) running until that is complete. '\(command)' follows it."
      : "Mend that. Another host gets the second copy after ten minutes, or at once with '\(command) HOST'."
  }

  /// Reports an application whose `primary` was lost while the copy on `second` was outdated.
  public init(lostPrimaryOf mirror: VolumeMirror, volume: HostVolumeConfig, primary: String, second: String?) {
    let summary = "The only current copy of its data is on \(primary), which is down."
    self.init(.singleCopy, .error, mirror.application, summary)
    namespace = volume.namespace
    jobID = mirror.application
    since = mirror.since.unixMilliseconds
    remedy = "Bring \(primary) back if you can. Otherwise switch it off. "
    guard let second else {
      remedy += "Then 'nomad node remove \(primary.forShell)' restores the last backup."
      return
    }
    cause = "The copy on \(second) lacks the writes since \(GoTime(unixSeconds: mirror.since.unixSeconds).text ?? "")."
    remedy += "Then '\(command("volume move -force", volume.id.shortID, second))' goes on without those writes."
  }

  /// Reports a mirrored application whose services could not start on `second`, and why.
  public init(unfitMirrorOf job: JobKey, on second: String, reason: String) {
    self.init(.singleCopy, .warning, job.id, "Its mirror on \(second) could not take over.")
    namespace = job.namespace
    jobID = job.id
    cause = reason.asSentence
    remedy =
      "Mend that. Another host gets the second copy after ten minutes, or at once with "
      + "'\(command("volume mirror", jobID)) HOST'."
  }
}
