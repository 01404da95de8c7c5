import HTTP
import Workload

/// `nomad job revert` without a version.
enum FormerRelease {
  /// The latest version that has been healthy, and differs from the current one by more than scaling or a restart.
  /// `versions` has the current one first.
  static func find(among versions: [JobView]) -> JobView? {
    guard let current = versions.first.map(content) else { return nil }
    return versions.first { version in
      // Only a deployment marks a version as stable.
      let isJudged = version.type == "service" && version.taskGroups.contains { $0.update.maxParallel ?? 0 > 0 }
      return (version.stable || !isJudged) && !version.stop && content(of: version) != current
    }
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
