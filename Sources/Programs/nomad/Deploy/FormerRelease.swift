import HTTP
import Workload

/// `nomad job revert` without a version. `ReleaseHistory` decides.
enum FormerRelease {
  /// `versions` has the current one first.
  static func find(among versions: [JobView]) -> JobView? { version(\.former, among: versions) }
  static func rollback(among versions: [JobView]) -> JobView? { version(\.rollback, among: versions) }

  private static func version(_ choose: (ReleaseHistory) -> ReleaseHistory.Entry?, among versions: [JobView])
    -> JobView?
  {
    choose(ReleaseHistory(versions.map(\.definition))).map { JobView(json: .object($0.definition.tree)) }
  }

  /// The commit that `nomad deploy` has recorded. It only adorns other output, so a failure to read it is no error.
  static func commit(of version: JobView, _ match: JobLookup.Match) -> String? {
    if let release = Release(recordedIn: version.definition) { return release.commit.isEmpty ? nil : release.commit }
    let query = [("version", "\(version.version)")]
    var client = match.client
    client.timeouts = ImpactWarnings.timeouts
    let submission: SubmissionView? = try? client.get(match.path + "/submission", query, as: SubmissionView.self)
    return submission.flatMap { Release.commit(inVariables: $0.variables) }
  }
}

extension JobView {
  var definition: JobDefinition { JobDefinition(json.object ?? JSONObject()) }
}
