import JSON

extension JSONObject {
  /// Replaces a member in place, or appends it.
  mutating func set(_ name: String, _ value: JSONValue) {
    if let index = members.lastIndex(where: { $0.name == name }) {
      members[index].value = value
    } else {
      members.append(.init(name: name, value: value))
    }
  }

  mutating func changeTasks(_ change: (inout JSONObject) -> Void) {
    guard var tasks = self["Tasks"]?.array else { return }
    for index in tasks.indices {
      guard var task = tasks[index].object else { continue }
      change(&task)
      tasks[index] = .object(task)
    }
    set("Tasks", .array(tasks))
  }

  /// Gives each task of a group the Vault block if it has none, and the secrets in addition to its own.
  mutating func inherit(vault: JSONValue?, secrets: JSONValue?) {
    changeTasks { task in
      if let vault, vault != .null, task["Vault"] == .null { task.set("Vault", vault) }
      if let more = secrets?.array { task.set("Secrets", .array((task["Secrets"]?.array ?? []) + more)) }
    }
  }
}

extension BlockShape {
  /// The members of an empty block.
  var emptyMembers: [JSONObject.Member] {
    let first =
      label.flatMap { BlockShape.isTemporary($0.member) ? nil : [JSONObject.Member(name: $0.member, value: .null)] }
      ?? []
    return first
      + fields.compactMap { field in
        field.isTemporary ? nil : field.empty.map { JSONObject.Member(name: field.member, value: $0) }
      }
  }
}
