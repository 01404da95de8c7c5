import JSON

/// What is added when the API's form becomes the stored one.
extension Admission {
  /// A draft omits what only the leader sets: service names, service namespaces and identities.
  func prepared(_ merged: JSONObject, isDraft: Bool = false) -> JSONObject {
    var job = merged
    job.change("Update") { update in
      update = ["MaxParallel": update["MaxParallel"] ?? 0, "Stagger": update["Stagger"] ?? 0]
    }
    let id = job.text("ID")
    let namespace = job.text("Namespace")
    let names = NameParts(job: job.text("Name"))
    job.changeEach("TaskGroups") { group in
      var names = names
      names.group = group.text("Name")
      let target: JSONObject = [
        "Group": .string(names.group), "Job": .string(id), "Namespace": .string(namespace),
      ]
      let count = group["Count"] ?? 1
      group.change("Scaling") { Self.prepareScaling(&$0, type: "horizontal", min: count, target: target) }
      if !isDraft {
        group.changeEach("Services") { Self.prepareService(&$0, names: names, namespace: namespace) }
      }
      Self.dropUnknownVolumes(&group)
      group.changeEach("Tasks") { task in
        names.task = task.text("Name")
        if !isDraft {
          task.changeEach("Services") { service in
            service.put("TaskName", .string(names.task))
            Self.prepareService(&service, names: names, namespace: namespace)
          }
        }
        var target = target
        target["Task"] = .string(names.task)
        task.changeEach("ScalingPolicies") { Self.prepareScaling(&$0, type: "", min: 0, target: target) }
        if !isDraft { Self.prepareIdentity(&task) }
      }
    }
    return job
  }

  private static func prepareScaling(
    _ scaling: inout JSONObject, type: JSONValue, min: JSONValue, target: JSONObject
  ) {
    if scaling.text("Type").isEmpty { scaling.put("Type", type) }
    scaling.fill("Min", min)
    scaling.put("Target", .object(target))
  }

  private static func prepareService(_ service: inout JSONObject, names: NameParts, namespace: String) {
    let name = names.filled(into: service.text("Name"))
    service.put("Name", .string(name))
    service.put("Namespace", .string(service.text("Provider") == "nomad" ? namespace : "default"))
    let task = service.text("TaskName")
    service.changeEach("Checks") { check in
      if check.text("Name").isEmpty { check.put("Name", .string("service: \"\(name)\" check")) }
      if check.text("TaskName").isEmpty { check.put("TaskName", .string(task)) }
    }
  }

  /// Volumes of other types are silently dropped; a task that mounts one is then rejected.
  private static func dropUnknownVolumes(_ group: inout JSONObject) {
    guard let volumes = group.object("Volumes") else { return }
    let kept = volumes.members.filter { ["host", "csi"].contains($0.value["Type"]?.string ?? "") }
    group.put("Volumes", .object(JSONObject(members: kept)))
  }

  static func prepareIdentity(_ task: inout JSONObject) {
    var identity = task.object("Identity") ?? JSONObject()
    if identity.text("Name").isEmpty { identity.put("Name", "default") }
    if identity.texts("Audience").isEmpty { identity.put("Audience", ["nomadproject.io"]) }
    task.put("Identity", .object(identity))
  }
}

/// The names that a service's name may refer to. They are replaced when the job is registered; all other references are
/// left for the client.
struct NameParts {
  var job: String
  var group = ""
  /// Group services use the word `group` here.
  var task = "group"

  func filled(into name: String) -> String {
    guard name.utf8.contains(0x24) else { return name }
    var rest = Substring(name)
    var result = ""
    // A name that grows beyond this is refused anyway.
    while result.utf8.count < 4096, let start = rest.firstRange(of: "${") {
      result += rest[..<start.lowerBound]
      rest = rest[start.lowerBound...]
      guard let end = rest.firstIndex(of: "}") else { break }
      let reference = rest[...end]
      result += self[reference] ?? String(reference)
      rest = rest[rest.index(after: end)...]
    }
    return result + rest
  }

  private subscript(reference: Substring) -> String? {
    switch reference {
    case "${JOB}": job
    case "${TASKGROUP}": group
    case "${TASK}": task
    case "${BASE}": "\(job)-\(group)-\(task)"
    default: nil
    }
  }
}
