import Base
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
      : "Mend that. If \(primary) runs, another host gets the second copy after ten minutes, or at once with "
        + "'\(command) HOST'. If \(primary) is lost, only a backup has the data."
  }

  /// Reports a mirrored application whose services could not start on `second`, and why.
  public init(unfitMirrorOf job: JobKey, on second: String, reason: String) {
    self.init(.singleCopy, .warning, job.id, "It is mirrored, but \(second) could not run it.")
    namespace = job.namespace
    jobID = job.id
    cause = reason.asSentence
    remedy = "Make room there, or name another host with '\(command("volume mirror", jobID)) HOST'."
  }
}
