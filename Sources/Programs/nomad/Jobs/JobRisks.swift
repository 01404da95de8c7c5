import Flags
import HTTP
import Workload

/// Shows what the servers say about a revert or a scaling, and gets the user's consent. It knows no risk itself.
struct JobRisks {
  static let option: Option = Option(.lose, .strings, "<name>", "Accept the loss of this name. Repeatable.")

  /// Nil if the servers have not said. They judge the change itself all the same.
  private let risks: [JobRiskView]?
  private let call: Invocation

  var areKnown: Bool { risks != nil }

  init(of match: JobLookup.Match, _ query: [(String, String)], _ call: Invocation) {
    self.call = call
    let client = ImpactWarnings(match.client, call).client
    do throws(ClientError) {
      let response = try client.sendUnchecked("GET", match.path + "/risks", query)
      // Nomad has no such list, and a token may be allowed to change a job that it cannot read.
      guard response.status == 200 || [403, 404, 501].contains(response.status) else { throw ClientError(response) }
      risks = response.status == 200 ? (try client.json(response).array ?? []).map { $0.as(JobRiskView.self) } : nil
    } catch {
      call.console.printHint("What this does to the job and its data could not be checked: \(error.text)")
      risks = nil
    }
  }

  /// The request's `Lose`; nil after printing why the command stops. A short command treats every job as the servers
  /// treat an application. One of Nomad's commands leaves a script's request to the servers. `asksAlways` also asks a
  /// person about mere notices.
  func consent(asksAlways: Bool) -> JSONValue? {
    let all = risks ?? []
    if call.command.takesApplication, let refusal = all.first(where: { $0.severity == .refusal }) {
      call.console.error("Nothing was changed, because \(refusal.text).".withoutControls())
      return nil
    }
    for risk in all {
      let option = risk.severity == .loss ? " (-lose \(risk.name.shellQuoted))" : ""
      let line = call.console.styled("Warning: \(risk.text)\(option).".withoutControls(), .yellow) + "\n"
      call.console.print(bytes: Array(line.utf8), to: .error)
    }
    let given = Self.names(givenIn: call)
    let open = all.filter { $0.severity == .loss && !given.contains($0.name) }.map(\.name)
    let mustAsk = call.command.takesApplication && !open.isEmpty
    guard mustAsk || (call.expectsAnswer && (asksAlways ? !all.isEmpty : !open.isEmpty)) else {
      return .array(given.map(JSONValue.string))
    }
    return call.confirm() ? .array((given + open).map(JSONValue.string)) : nil
  }

  /// What the command's options consent to.
  static func names(givenIn call: Invocation) -> [String] {
    call.flags.strings(.lose) + (call.flags.bool(.yes) ? [JobRisk.everything] : [])
  }
}

/// A `JobRisk` in an answer.
struct JobRiskView: APIView {
  let json: JSONValue

  var name: String { json.text("Name") }
  var text: String { json.text("Text") }
  /// One that this command does not know counts as a loss.
  var severity: JobRisk.Severity { JobRisk.Severity(rawValue: json.text("Severity")) ?? .loss }
}
