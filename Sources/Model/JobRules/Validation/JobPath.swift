import Base

/// The HTTP API takes the operation from the end of `/v1/job/ID/...`, and an ID may contain slashes. A job whose ID
/// looks like such a path could run, but could be neither read nor stopped.
public enum JobPath {
  /// The operations below a job. `RouteTableTests` compares this list with the routes.
  private static let operations = [
    "action", "actions", "allocations", "deployment", "deployments", "dispatch", "dispatch/payload", "evaluate",
    "evaluations", "periodic/force", "plan", "revert", "risks", "rolling-restart", "scale", "services", "spread",
    "stable", "submission", "summary", "tag", "versions",
  ]

  /// Why the HTTP API cannot address a job with this ID; nil if it can.
  public static func problem(withID id: String) -> String? {
    if id == "." || id == ".." { return "Job ID \(id.quoted) cannot be part of a URL" }
    let operation = operations.first { id.utf8.reversed().starts(with: "/\($0)".utf8.reversed()) }
    return operation.map { "Job ID ends in \"/\($0)\", which the HTTP API takes for an operation on another job" }
  }
}
