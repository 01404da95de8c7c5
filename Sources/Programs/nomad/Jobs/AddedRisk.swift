import HTTP
import JobRules
import Workload

/// Keeps `nomad scale` and `nomad rollback` from bringing about what `nomad deploy` refuses. The servers do that only
/// for the jobs that a deploy has made.
enum AddedRisk {
  /// Why `current` must not return to `target`; nil if it may.
  static func refusal(ofReturnTo target: JobView, from current: JobView, _ match: JobLookup.Match) -> String? {
    guard let before: JSONObject = current.json.object, let after: JSONObject = target.json.object,
      JobDefinition(before).releaseBlock == nil,
      let risk: String = DataRisks.first(in: JobDefinition(after), beyond: JobDefinition(before))?.withoutControls()
    else { return nil }
    return "Nothing was changed, because in version \(target.version), \(risk). To return to it as it is, run "
      + "'nomad job revert \(match.arguments) \(target.version)'."
  }

  /// Why `service` must not have `count` instances; nil if it may.
  static func refusal(ofScaling service: String, to count: Int64, in current: JobView) -> String? {
    guard let object: JSONObject = current.json.object else { return nil }
    var scaled: JobDefinition = JobDefinition(object)
    scaled.changeEach(\.groups) { if $0.name == service { $0.count = max($0.count, Int(clamping: count)) } }
    return DataRisks.first(in: scaled, beyond: JobDefinition(object)).map {
      "The count stays, because \($0).".withoutControls()
    }
  }
}
