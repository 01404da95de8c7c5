import Base
import Compose
import HTTP
import Templates

/// Finds a stored secret that a job file's template with `env = true` would cut. The client reads such a file as Nomad
/// does, where `#` begins a comment and quotes disappear.
struct EnvironmentTemplates {
  private let job: JobView
  private let namespace: String
  private let client: APIClient
  private var answers: [TemplateQuery: JSONValue] = [:]

  /// One answer can lead to further queries, as a list of variables does.
  private static let roundsMax: Int = 4

  /// Throws for the first such secret among those that the token may read.
  static func requireWholeSecrets(in job: JobView, namespace: String, _ client: APIClient) throws {
    var check = Self(job: job, namespace: namespace, client: client)
    for group in job.taskGroups {
      for task in group.tasks {
        for template in task.json.rows("Templates") where template.flag("Envvars") {
          try check.requireWholeSecrets(in: template, of: task.name, in: group.name)
        }
      }
    }
  }

  private mutating func requireWholeSecrets(in template: JSONValue, of task: String, in group: String) throws {
    var inputs = TemplateInputs()
    inputs.namespace = namespace
    let names = [
      "NOMAD_JOB_ID": job.id, "NOMAD_JOB_NAME": job.json["Name"]?.string ?? job.id, "NOMAD_GROUP_NAME": group,
      "NOMAD_TASK_NAME": task, "NOMAD_NAMESPACE": namespace,
    ]
    inputs.environment = { names[$0] }
    for _ in 0..<Self.roundsMax {
      inputs.answer = { [answers] in answers[$0] }
      let rendering = Template.render(
        template.text("EmbeddedTmpl"), left: template.text("LeftDelim"), right: template.text("RightDelim"), inputs)
      let open = rendering.unansweredQueries.filter { $0.kind == .variable || $0.kind == .variables }
      for query in open.sorted() { answers[query] = try read(query) }
      // What only a host can answer is missing from the text, and a template that needs it cannot be judged here.
      guard open.isEmpty else { continue }
      guard case .success(let text) = rendering.result else { return }
      for query in rendering.queries.sorted() {
        for item in answers[query]?["Items"]?.object?.members ?? [] where Self.cuts(item.value.string ?? "", in: text) {
          throw ClientError(
            text: "nothing was changed, because the task \(task) would not get the \(item.name) of \(query.name) "
              + "whole, which has a #, a quote or white space; in the template \(template.text("DestPath")), write "
              + "{{ .\(item.name).Value | toJSON }} without quotes around it, or use urlquery inside a URL")
        }
      }
      return
    }
  }

  /// Null for what does not exist, or may not be read.
  private func read(_ query: TemplateQuery) throws -> JSONValue {
    var reader = client
    reader.namespace = query.namespace
    let response =
      query.kind == .variable
      ? try reader.sendUnchecked("GET", "/v1/var/" + query.name)
      : try reader.sendUnchecked("GET", "/v1/vars", [("prefix", query.name)])
    if [400, 403, 404].contains(response.status) { return .null }
    guard response.status == 200 else { throw ClientError(response) }
    return try reader.json(response)
  }

  /// Whether the value stands in an assignment of the text, and is no part of what is read from that. An item that
  /// begins its line is itself a file of variables.
  private static func cuts(_ stored: String, in text: String) -> Bool {
    // A file's last line break is no part of the password in it.
    var value = stored
    while value.last?.isNewline == true { value.removeLast() }
    let isDelicate =
      value.utf8.contains { $0 < 0x20 || "#'\"\\".utf8.contains($0) } || value.hasPrefix(" ") || value.hasSuffix(" ")
    guard isDelicate else { return false }
    let parts = text.parts(separatedBy: value)
    return zip(parts, parts.dropFirst()).contains { before, after in
      let (head, tail) = (before.parts(separatedBy: "\n").last ?? "", after.parts(separatedBy: "\n")[0])
      guard head.includes("="), !head.trimmed().hasPrefix("#") else { return false }
      // A line that cannot be read is an answer too.
      return (try? EnvironmentFile.parse(head + value + tail))?.first?.value.includes(value) != true
    }
  }
}
