import HTTP

/// A job that reads certain items of a variable. The web UI finds the same jobs (`consequences.js`).
struct VariableReader {
  let job: String
  /// The groups that read one through a `secret` block, which only a new allocation evaluates.
  let groupsWithSecrets: [String]
  /// Whether a template names the variable. It follows changes by itself.
  let hasTemplate: Bool

  /// The readers in the variable's namespace, without stopped jobs and the children of other jobs.
  static func all(of variable: VariableView, items: [String], _ client: APIClient) throws(ClientError) -> [Self] {
    var readers: [Self] = []
    let test = "t.Secrets is not empty or (any t.Templates as x { x.EmbeddedTmpl contains \(variable.path.goQuoted) })"
    let filter = "any TaskGroups as g { any g.Tasks as t { \(test) } }"
    let stubs = try client.list("/v1/jobs", [("filter", filter)], of: JobView.self)
    for stub in stubs where !stub.stop && stub.parentID.isEmpty {
      let job = try client.get("/v1/job/" + stub.id.percentEncoded(), as: JobView.self)
      let groups = job.taskGroups.filter { group in
        group.tasks.contains { task in
          let names = ["JOB_ID": job.id, "JOB_NAME": job.name, "GROUP_NAME": group.name, "TASK_NAME": task.name]
          return task.secrets.contains { secret in
            let path = names.reduce(secret.path) { $0.replacing("${NOMAD_\($1.key)}", with: $1.value) }
            guard secret.provider == "nomad", path == variable.path,
              ["", variable.namespace].contains(secret.namespace)
            else { return false }
            let text = group.json.text()
            return items.contains { text.contains("${secret.\(secret.name).\($0)}") }
          }
        }
      }
      let hasTemplate = job.taskGroups.flatMap { $0.tasks }.flatMap { $0.templateTexts }.contains { text in
        text.split { "\"`@".contains($0) }.contains(variable.path[...])
      }
      guard hasTemplate || !groups.isEmpty else { continue }
      readers.append(Self(job: job.id, groupsWithSecrets: groups.map { $0.name }, hasTemplate: hasTemplate))
    }
    return readers
  }

  func restartCommand(in namespace: String) -> String {
    let scope = namespace == "default" ? [] : ["-namespace=" + namespace]
    return (["nomad restart"] + scope + [job] + groupsWithSecrets).joined(separator: " ").withoutControls()
  }
}
