import JobSchema

/// A body's arguments and blocks, checked against a schema, with `dynamic` blocks expanded.
struct BodyContent {
  struct Argument {
    var value: Expression
    var nameRange: Range<Int>
    var range: Range<Int>
  }

  struct Block {
    var type: String
    var labels: [Body.Label]
    var body: Body
    /// Type and labels.
    var header: Range<Int>
    var openBrace: Range<Int>
    /// The names that its expressions may use.
    var scope: Scope

    /// The location of an argument's value.
    func range(of name: String) -> Range<Int> {
      for case .argument(let argument) in body.items where argument.name == name { return argument.value.range }
      return header
    }
  }

  var arguments: [String: Argument] = [:]
  var blocks: [Block] = []
}

/// The names that a body may use.
struct BodySchema {
  struct BlockType {
    var name: String
    /// The name of the block's label in error messages; nil if it takes no label.
    var label: String?
  }

  var arguments: [String] = []
  var required: [String] = []
  var blocks: [BlockType] = []
  /// Names are user-defined.
  var takesAnyArgument = false

  static let anyArgument = BodySchema(takesAnyArgument: true)
  static let dynamic = BlockType(name: "dynamic", label: "type")

  func block(_ name: String) -> BlockType? { blocks.first { $0.name == name } }
}

extension BodySchema {
  init(_ block: BlockSchema) {
    self.init()
    for field in block.declared {
      guard let name = field.fileName else { continue }
      if field.isRequired { required.append(name) }
      switch field.kind {
      case .text, .integer, .flag, .duration, .texts, .integers: arguments.append(name)
      case .map(let syntax):
        if syntax != .block { arguments.append(name) }
        if syntax != .argument { blocks.append(.init(name: name)) }
      case .lists, .tree, .any: blocks.append(.init(name: name))
      case .block(let inner), .defaultedBlock(let inner), .blocks(let inner), .labelledBlocks(let inner):
        blocks.append(.init(name: name, label: inner.traits.contains(.labelled) ? "name" : nil))
      }
    }
  }
}
