import Base
import JSON
import Templates
import Wire
import Workload

extension Job {
  /// The `template` blocks of a task, plus one for each named identity exposed to it. Identities are awaited, written
  /// and kept across agent restarts like templates, and have the same `change_mode`.
  func templates(of task: JobTask) throws(TaskFailure) -> [DriverValue] {
    let identities = try blocks("Identities", at: task.place).filter { $0["Env"].isTrue || $0["File"].isTrue }
    return try blocks("Templates", at: task.place) + identities.map(NamedIdentity.template)
  }
}

/// A token that the servers sign on request. It is renewed halfway through its lifetime.
enum NamedIdentity {
  static func template(_ identity: DriverValue) -> DriverValue {
    let (path, mode) = (identity["Filepath"].string, identity["ChangeMode"].string)
    return .map([
      "ChangeMode": .text(mode.isEmpty ? "noop" : mode), "ChangeSignal": identity["ChangeSignal"],
      "DestPath": .text(path.isEmpty ? "secrets/nomad_\(identity["Name"].string).jwt" : path), "Identity": identity,
      "Wait": .map(["Min": .integer(0)]),
    ])
  }

  /// Appends one field of `Alloc.SignIdentities`.
  static func packRequest(for name: String, of task: TaskID, into bytes: inout [UInt8]) {
    bytes.pack("Identities")
    bytes.packArrayHeader(1)
    bytes.packMapHeader(3)
    for text in ["AllocID", "\(task.allocation)", "IdentityName", name, "WorkloadIdentifier", task.task] {
      bytes.pack(text)
    }
  }

  static func token(in reply: DriverValue) throws(TaskFailure) -> String {
    guard let token = reply["SignedIdentities"].elements.first?["JWT"].string, !token.isEmpty else {
      throw TaskFailure(.setup, "not signed: \(reply["Rejections"].elements.first?["Reason"].string ?? "no reason")")
    }
    return token
  }

  /// Nil if it never expires. Without `now` the token counts as new, so the servers' clocks need not agree with ours.
  static func timeToRenewal(of token: String, at now: WallTime? = nil) -> Interval? {
    let part = token.split(separator: ".").dropFirst().first ?? ""
    let text =
      String(part.map { $0 == "-" ? "+" : $0 == "_" ? "/" : $0 }) + String(repeating: "=", count: -part.count & 3)
    guard let claims = try? JSONValue(parsing: Base64.decode(text)),
      let start = claims["iat"]?.integer, let end = claims["exp"]?.integer
    else { return nil }
    let half = min(max(1, (end &- start) / 2), 365 * 86400)
    let age = now.map { $0.unixSeconds &- start } ?? 0
    return .seconds(half - min(max(0, age), half))
  }
}

extension AllocationMachine {
  /// The token that a task already has.
  func token(for query: TemplateQuery, of task: String) -> String? {
    guard let position = templates[task]?.list.firstIndex(where: { $0.identity == query }) else { return nil }
    return tasks.first { $0.task.name == task }?.rendered[position]
  }
}
