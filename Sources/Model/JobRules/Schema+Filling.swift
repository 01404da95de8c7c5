import JSON

extension Schema {
  /// The object in a posted job after defaults are applied: everything that was set, and the initial values of the
  /// fields that are filled in early. `/v1/jobs/parse` returns this form.
  func posted(_ object: JSONObject) -> JSONObject {
    var members: [JSONObject.Member] = []
    members.reserveCapacity(fields.count)
    for field in fields {
      members.append(.init(name: field.name, value: field.posted(object[field.name])))
    }
    return finished(members, object)
  }

  /// The object as it is stored: every field is present, sorted by name; empty lists and maps are null.
  func stored(_ object: JSONObject) -> JSONObject { stored(object, isDraft: false) }

  /// A draft lacks the values that only the leader fills in.
  func stored(_ object: JSONObject, isDraft: Bool) -> JSONObject {
    var members: [JSONObject.Member] = []
    members.reserveCapacity(fields.count)
    for field in fields where field.stage != .posted {
      let value = field.stored(object[field.name], isDraft: isDraft)
      if omitsEmpty, value.isZero { continue }
      members.append(.init(name: field.name, value: value))
    }
    return finished(members, object)
  }

  /// Adds the members that are not in the schema.
  private func finished(_ members: [JSONObject.Member], _ object: JSONObject) -> JSONObject {
    let unknown = object.members.filter { !has($0.name) }
    let whole = JSONObject(members: members + unknown)
    return unknown.isEmpty ? whole : whole.sorted
  }
}

extension Field {
  fileprivate func posted(_ given: JSONValue?) -> JSONValue {
    if stage == .posted { return given ?? nil }
    let isEarly = stage == .always || stage == .managed
    if let given, !given.isNull, !isEarly || !isEmpty(given) { return kind.mapObjects(given) { $0.posted($1) } }
    guard isEarly else { return nil }
    if case .part(let schema) = kind { return .object(schema.posted(JSONObject())) }
    return initial
  }

  fileprivate func stored(_ given: JSONValue?, isDraft: Bool) -> JSONValue {
    if stage != .managed, stage != .obsolete, let given, !given.isNull, !isEmpty(given) {
      return kind.mapObjects(given) { $0.stored($1, isDraft: isDraft) }
    }
    if isDraft, stage == .late {
      if case .text = kind { return "" }
      if case .texts = kind { return nil }
      if name == "Identity" { return nil }
    }
    if case .part(let schema) = kind { return .object(schema.stored(JSONObject(), isDraft: isDraft)) }
    return initial
  }

  fileprivate func isEmpty(_ value: JSONValue) -> Bool {
    switch kind {
    case .text, .integer, .duration: replacesEmpty && value.isZero
    case .texts, .map, .lists, .list, .table: value.isZero
    case .flag, .tree, .any, .object, .part: false
    }
  }
}

extension Field.Kind {
  /// Transforms every object in this value that has a schema; numbers in free-form trees become floats.
  fileprivate func mapObjects(_ value: JSONValue, _ change: (Schema, JSONObject) -> JSONObject) -> JSONValue {
    switch (self, value) {
    case (.object(let schema), .object(let object)), (.part(let schema), .object(let object)):
      .object(change(schema, object))
    case (.list(let schema), .array(let elements)):
      .array(elements.map { $0.object.map { .object(change(schema, $0)) } ?? $0 })
    case (.table(let schema), .object(let object)):
      .object(
        JSONObject(
          members: object.members.map { member in
            .init(name: member.name, value: member.value.object.map { .object(change(schema, $0)) } ?? member.value)
          }))
    case (.tree, _): value.withFloats
    default: value
    }
  }
}

extension JSONValue {
  /// Whether this is a Go zero value.
  var isZero: Bool {
    switch self {
    case .null: true
    case .bool(let flag): !flag
    case .integer(let value): value == 0
    case .unsigned(let value): value == 0
    case .number(let value): value == 0
    case .string(let text): text.isEmpty
    case .array(let elements): elements.isEmpty
    case .object(let object): object.members.isEmpty
    }
  }
}
