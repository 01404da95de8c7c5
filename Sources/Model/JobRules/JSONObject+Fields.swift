import JSON

/// Typed access to a job's tree. What is absent, null or of another type reads as empty, as in a Go struct.
extension JSONObject {
  func text(_ name: String) -> String { self[name]?.string ?? "" }
  func integer(_ name: String) -> Int64 { self[name]?.integer ?? 0 }
  func flag(_ name: String) -> Bool { self[name]?.bool ?? false }
  func object(_ name: String) -> JSONObject? { self[name]?.object }
  func objects(_ name: String) -> [JSONObject] { self[name]?.array?.compactMap(\.object) ?? [] }
  func texts(_ name: String) -> [String] { self[name]?.array?.compactMap(\.string) ?? [] }
  /// Neither absent nor null.
  func has(_ name: String) -> Bool { self[name].map { !$0.isNull } ?? false }

  /// Replaces a value in place, or appends it, preserving member order.
  mutating func put(_ name: String, _ value: JSONValue) {
    if let index = members.lastIndex(where: { $0.name == name }) {
      members[index].value = value
    } else {
      members.append(Member(name: name, value: value))
    }
  }

  /// Sets a member if it is absent or null.
  mutating func fill(_ name: String, _ value: JSONValue) {
    if !has(name) { put(name, value) }
  }

  /// Fills absent or null members from `other`.
  mutating func fill(from other: JSONObject) {
    for member in other.members where !member.value.isNull { fill(member.name, member.value) }
  }

  mutating func change(_ name: String, _ change: (inout JSONObject) -> Void) {
    guard var object = object(name) else { return }
    change(&object)
    put(name, .object(object))
  }

  /// Changes every object of a list.
  mutating func changeEach(_ name: String, _ change: (inout JSONObject) -> Void) {
    guard let elements = self[name]?.array else { return }
    put(
      name,
      .array(
        elements.map { element in
          guard var object = element.object else { return element }
          change(&object)
          return .object(object)
        }))
  }

  mutating func append(_ object: JSONObject, to name: String) {
    put(name, .array((self[name]?.array ?? []) + [.object(object)]))
  }
}

extension [JSONObject] {
  /// The first object of each `Name`.
  var byName: [String: JSONObject] { Dictionary(map { ($0.text("Name"), $0) }) { first, _ in first } }
}
