import Wire

extension Job: WireValue {
  /// Inside other records the payload stays compressed.
  public static let shape = Shape(JobFields.schema).with("Payload", .base64)
}

extension Shape {
  /// A job is stored with all its fields, and scalars show their type. So only the containers are named: MessagePack
  /// does not tell a map from a block, nor an empty list from a missing block.
  fileprivate init(_ schema: BlockSchema) {
    var members: [String: Shape] = [:]
    for field in schema.fields {
      switch field.kind {
      case .text, .integer, .flag, .duration, .any: break
      case .texts, .integers: members[field.name] = .list(.any)
      case .map, .tree: members[field.name] = .map(.any)
      case .lists: members[field.name] = .map(.list(.any))
      case .block(let inner), .part(let inner): members[field.name] = Shape(inner)
      case .blocks(let inner): members[field.name] = .list(Shape(inner))
      case .table(let inner): members[field.name] = .map(Shape(inner))
      }
    }
    self = .record(members)
  }
}
