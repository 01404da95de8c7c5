import HTTP

/// A JSON object whose keys are data, such as the names of tasks. Its entries are sorted by name.
package struct ViewMap<Value: APIView>: APIView, RandomAccessCollection {
  package let json: JSONValue
  private let members: [JSONObject.Member]

  package init(json: JSONValue) {
    self.json = json
    members = json.object?.sorted.members ?? []
  }

  package var startIndex: Int { 0 }
  package var endIndex: Int { members.count }

  package subscript(position: Int) -> (name: String, value: Value) {
    (members[position].name, Value(json: members[position].value))
  }

  package subscript(name: String) -> Value? { json[name].map { Value(json: $0) } }
}
