/// Follows a release of a job to its end.
struct ReleaseMonitor {
  /// Returns the exit code, which is 0 only if the version that `evaluation` was made for runs. `client` must have the
  /// job's namespace.
  static func follow(job: String, evaluation: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    EvaluationMonitor(client, call).follow(evaluation)
  }
}
