import JSON
import JobSchema

extension BlockSchema {
  /// The object in the API's form, which `/v1/jobs/parse` returns: everything that was set, and the defaults of those
  /// fields that get them before the job is stored (see `FieldDeclaration.Stage`).
  func posted(_ object: JSONObject) -> JSONObject {
    var members: [JSONObject.Member] = []
    members.reserveCapacity(fields.count)
    var knownCount = 0
    for field in fields {
      let given = object.position(ofField: field.name).map { object.members[$0].value }
      if case .some = given { knownCount += 1 }
      let value = field.posted(given)
      if field.unset != .omitted || !value.isNull { members.append(.init(name: field.name, value: value)) }
    }
    return addingUnknownMembers(members, object, knownCount: knownCount)
  }

  /// The object as it is stored: every field is present, sorted by name, and empty lists and maps are null. `isDraft`
  /// leaves out the defaults that only the leader fills in, for a job that is yet to be sent there.
  func stored(_ object: JSONObject, isDraft: Bool) -> JSONObject {
    var members: [JSONObject.Member] = []
    members.reserveCapacity(fields.count)
    var knownCount = 0
    var positions = [Int?](repeating: nil, count: fields.count)
    for case (let position, let index?) in indexes(of: object).enumerated()
    where object.members[position].name == fields[index].name {
      positions[index] = position
    }
    // A loop over the declarations themselves would copy each, with all that it refers to.
    let declarations = fields
    let all = declarations.span
    for index in all.indices where all[index].stage != .posted {
      let given = positions[index].map { object.members[$0].value }
      if case .some = given { knownCount += 1 }
      let value = all[index].stored(given, isDraft: isDraft)
      if traits.contains(.omitsEmpty) || all[index].isNomaddOnly, value.isZero { continue }
      members.append(.init(name: all[index].name, value: value))
    }
    return addingUnknownMembers(members, object, knownCount: knownCount)
  }

  /// Adds the members that are not in the schema. At least `knownCount` of the object's members are in it.
  private func addingUnknownMembers(_ members: [JSONObject.Member], _ object: JSONObject, knownCount: Int) -> JSONObject
  {
    guard knownCount < object.members.count else { return JSONObject(members: members) }
    let unknown = object.members.filter { !has($0.name) }
    let whole = JSONObject(members: members + unknown)
    return unknown.isEmpty ? whole : whole.sorted
  }
}

extension FieldDeclaration {
  fileprivate func posted(_ given: JSONValue?) -> JSONValue {
    // As a `JSONValue`, the literal `nil` is JSON's null.
    if stage == .posted { return given ?? nil }
    let getsDefaultNow = stage == .always || stage == .managed
    if let given, !given.isNull, !getsDefaultNow || !isEmpty(given) {
      return filled(given) { schema, block in schema.posted(block) }
    }
    guard getsDefaultNow else { return nil }
    if case .defaultedBlock(let schema) = kind { return .object(schema.posted(JSONObject())) }
    return defaultValue
  }

  fileprivate func stored(_ given: JSONValue?, isDraft: Bool) -> JSONValue {
    if stage != .managed, stage != .obsolete, let given, !given.isNull, !isEmpty(given) {
      return filled(given) { schema, block in schema.stored(block, isDraft: isDraft) }
    }
    if isDraft, stage == .leader { return kind.zero }
    if case .defaultedBlock(let schema) = kind { return .object(schema.stored(JSONObject(), isDraft: isDraft)) }
    return defaultValue
  }

  private func filled(_ value: JSONValue, _ fill: (BlockSchema, JSONObject) -> JSONObject) -> JSONValue {
    if case .tree = kind { return value.withFloats }
    return isPassthrough ? value : kind.mapBlocks(in: value, fill)
  }

  /// Whether the value is a zero or an empty collection that counts as unset, so that the default replaces it.
  private func isEmpty(_ value: JSONValue) -> Bool {
    switch kind {
    case .text, .integer, .duration: replacesEmpty && value.isZero
    case .texts, .integers, .map, .lists, .blocks, .labelledBlocks: !isPassthrough && value.isZero
    case .flag, .tree, .any, .block, .defaultedBlock: false
    }
  }
}

extension FieldDeclaration.Kind {
  /// Transforms every block that a value of this kind holds directly.
  func mapBlocks(in value: JSONValue, _ change: (BlockSchema, JSONObject) -> JSONObject) -> JSONValue {
    switch (self, value) {
    case (.block(let schema), .object(let object)), (.defaultedBlock(let schema), .object(let object)):
      .object(change(schema, object))
    case (.blocks(let schema), .array(let elements)):
      .array(elements.map { $0.object.map { .object(change(schema, $0)) } ?? $0 })
    case (.labelledBlocks(let schema), .object(let object)):
      .object(
        JSONObject(
          members: object.members.map { member in
            .init(name: member.name, value: member.value.object.map { .object(change(schema, $0)) } ?? member.value)
          }))
    default: value
    }
  }
}

extension JobBlock {
  /// The block as it is stored; see `BlockSchema.stored(_:isDraft:)`.
  func stored(isDraft: Bool = false) -> JobBlock { JobBlock(Declared.schema.stored(tree, isDraft: isDraft)) }
}
