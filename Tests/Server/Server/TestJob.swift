import JSON

/// A registration of a job with one group `g` and one task `t`. The objects add or replace fields.
func registration(
  _ id: String = "web", _ job: JSONObject = [:], group: JSONObject = [:], task: JSONObject = [:]
) -> JSONObject {
  func merged(_ base: JSONObject, _ more: JSONObject) -> JSONValue {
    var object = base
    for member in more.members { object[member.name] = member.value }
    return .object(object)
  }
  let task = merged(["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]], task)
  let group = merged(["Name": "g", "Tasks": [task]], group)
  return ["Job": merged(["ID": .string(id), "Type": "batch", "TaskGroups": [group]], job)]
}

/// Objects inside each other.
func nested(_ levels: Int) -> JSONValue { (0..<levels).reduce(JSONValue.integer(1)) { inner, _ in ["a": inner] } }
