import HTTP
import Workload

/// `nomad job revert` without a version.
enum FormerRelease {
  /// The latest version that has been healthy, and differs from the current one by more than scaling or a restart.
  /// `versions` has the current one first. Nil also if a later release may have dropped out of the history.
  static func find(among versions: [JobView]) -> JobView? {
    guard let current = versions.first.map(content) else { return nil }
    let former = versions.first { version in
      // Only a deployment marks a version as stable.
      let isJudged = version.type == "service" && version.taskGroups.contains { $0.update.maxParallel ?? 0 > 0 }
      return (version.stable || !isJudged) && !version.stop && content(of: version) != current
    }
    return former.flatMap { mayLackRelease(after: $0, among: versions) ? nil : $0 }
  }

  /// Scalings, restarts and tagged versions can outlive later releases. The servers drop the oldest release first, so
  /// only a version that is missing before the oldest kept one can have been a release.
  private static func mayLackRelease(after former: JobView, among versions: [JobView]) -> Bool {
    let releases = versions.filter { $0.versionTag == nil && !$0.isScaling && !$0.isRestart }
    guard let oldest = releases.last?.version, former.version < oldest else { return false }
    return versions.count { (former.version..<oldest).contains($0.version) } < oldest - former.version
  }

  /// The rollback that somebody has ordered and to which the job owes what it runs now; nil after any other release.
  static func rollback(among versions: [JobView]) -> JobView? {
    guard let current = versions.first.map(content) else { return nil }
    return versions.prefix { content(of: $0) == current }.first { $0.json.text("Origin") == JobOrigin.revert.rawValue }
  }

  private static func content(of job: JobView) -> [JSONValue] {
    let metas = ([job.json] + job.taskGroups.map(\.json)).map { block in
      JSONValue.object(block["Meta"]?.without("nomadd_restart", JobDefinition.restoreKey).object ?? JSONObject()).sorted
    }
    let rest = job.json.without(
      "Meta", "Version", "Stable", "Stop", "Status", "StatusDescription", "SubmitTime", "SubmittedBy", "NomadTokenID",
      "Origin", "VersionTag", "ModifyIndex", "JobModifyIndex", "TaskGroups.Count", "TaskGroups.Meta")
    return metas + [rest.sorted]
  }

  /// The commit that `nomad deploy` has recorded. It only adorns other output, so a failure to read it is no error.
  static func commit(of version: JobView, _ match: JobLookup.Match) -> String? {
    let query = [("version", "\(version.version)")]
    var client = match.client
    client.timeouts = ImpactWarnings.timeouts
    return (try? client.get(match.path + "/submission", query, as: SubmissionView.self))?.commit
  }
}

extension JobView {
  fileprivate var isScaling: Bool { json.text("Origin") == JobOrigin.scaling.rawValue }

  /// A rolling restart notes its own version in the `meta` of the job, or of the groups that it restarts.
  fileprivate var isRestart: Bool {
    ([json] + taskGroups.map(\.json)).contains { $0["Meta"]?.text("nomadd_restart") == "\(version)" }
  }
}
