import HTTP

/// A JSON object whose keys are data, such as the names of tasks. Its entries are sorted by name.
struct ViewMap<Value: APIView>: APIView, RandomAccessCollection {
  let json: JSONValue
  private let members: [JSONObject.Member]

  init(json: JSONValue) {
    self.json = json
    members = json.object?.sorted.members ?? []
  }

  var startIndex: Int { 0 }
  var endIndex: Int { members.count }

  subscript(position: Int) -> (name: String, value: Value) {
    (members[position].name, Value(json: members[position].value))
  }

  subscript(name: String) -> Value? { json[name].map { Value(json: $0) } }
}
