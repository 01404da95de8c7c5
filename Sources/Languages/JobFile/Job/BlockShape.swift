import JSON

/// What a job file block may contain and how it maps to the API. This one table drives decoding blocks, reading API
/// JSON and suggesting fixes for misspelt names.
struct BlockShape: Sendable {
  struct Field: Sendable {
    /// The name in a job file; empty when only the API has it.
    var argument: String
    /// The name in JSON. One that begins with a lowercase letter is dropped after `finish` has run.
    var member: String
    var kind: Kind
    /// The value when unset; `nil` omits the member.
    var empty: JSONValue? = .null
    /// The default in job files, overriding `empty`. It does not apply to API JSON.
    var preset: JSONValue?
    var isRequired = false

    var isTemporary: Bool { BlockShape.isTemporary(member) }
  }

  enum Kind: Sendable {
    case text, integer, flag, duration
    case texts, integers
    /// A map of strings, written as `name = { ... }`, as `name { ... }`, or either way.
    case textMap(isArgument: Bool, isBlock: Bool)
    /// A map of string lists, written as a block.
    case textLists
    /// A block with any content.
    case free
    case block(BlockShape, duplicates: Duplicates = .rejected)
    /// A list of blocks.
    case blocks(BlockShape)
    /// A map of blocks, keyed by label.
    case blockMap(BlockShape)
  }

  enum Duplicates: Sendable {
    case rejected
    /// Also an error, with a different message.
    case rejectedByType
    case lastWins
  }

  /// The name of Nomad's Go type, used in JSON error messages.
  var name: String
  /// The member that the label becomes, and the word for it in messages.
  var label: (member: String, word: String)?
  var fields: [Field]
  /// Converts the decoded members to the API's form.
  var finish: (@Sendable (inout JobDecoder, BodyContent.Block, inout JSONObject) -> Void)?

  /// Members that begin with a lowercase letter are only for `finish`.
  static func isTemporary(_ member: String) -> Bool { member.utf8.first.map { (0x61...0x7A).contains($0) } ?? true }

  init(
    _ name: String, label: String? = nil, _ fields: [Field],
    finish: (@Sendable (inout JobDecoder, BodyContent.Block, inout JSONObject) -> Void)? = nil
  ) {
    self.name = name
    self.label = label.map { ($0, "name") }
    self.fields = fields
    self.finish = finish
  }
}

extension BlockShape.Field {
  private init(_ argument: String, _ member: String?, _ kind: BlockShape.Kind) {
    self.argument = argument
    self.member = member ?? Self.camelCase(argument)
    self.kind = kind
  }

  /// `kill_timeout` is `KillTimeout`.
  private static func camelCase(_ name: String) -> String {
    name.split(separator: "_").map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
  }

  static func text(_ argument: String, _ member: String? = nil) -> Self { Self(argument, member, .text) }
  static func integer(_ argument: String, _ member: String? = nil) -> Self { Self(argument, member, .integer) }
  static func flag(_ argument: String, _ member: String? = nil) -> Self { Self(argument, member, .flag) }
  static func duration(_ argument: String, _ member: String? = nil) -> Self { Self(argument, member, .duration) }
  static func texts(_ argument: String, _ member: String? = nil) -> Self { Self(argument, member, .texts) }
  static func integers(_ argument: String, _ member: String? = nil) -> Self { Self(argument, member, .integers) }
  static func free(_ argument: String, _ member: String? = nil) -> Self { Self(argument, member, .free) }
  static func textLists(_ argument: String, _ member: String? = nil) -> Self { Self(argument, member, .textLists) }

  static func textMap(_ argument: String, _ member: String? = nil) -> Self {
    Self(argument, member, .textMap(isArgument: false, isBlock: true))
  }

  /// `env` and `meta` may also be arguments, for names that are not identifiers.
  static func eitherMap(_ argument: String) -> Self {
    Self(argument, nil, .textMap(isArgument: true, isBlock: true))
  }

  static func argumentMap(_ argument: String) -> Self {
    Self(argument, nil, .textMap(isArgument: true, isBlock: false))
  }

  static func block(
    _ argument: String, _ member: String, _ shape: BlockShape, duplicates: BlockShape.Duplicates = .rejected
  ) -> Self {
    Self(argument, member, .block(shape, duplicates: duplicates))
  }

  static func block(_ argument: String, _ shape: BlockShape) -> Self { Self(argument, nil, .block(shape)) }
  static func blocks(_ argument: String, _ member: String, _ shape: BlockShape) -> Self {
    Self(argument, member, .blocks(shape))
  }

  static func blocks(_ argument: String, _ shape: BlockShape) -> Self { Self(argument, nil, .blocks(shape)) }
  static func blockMap(_ argument: String, _ member: String, _ shape: BlockShape) -> Self {
    Self(argument, member, .blockMap(shape))
  }

  static func blockMap(_ argument: String, _ shape: BlockShape) -> Self { Self(argument, nil, .blockMap(shape)) }

  /// Only in the API.
  static func managed(_ member: String, _ kind: BlockShape.Kind = .free) -> Self { Self("", member, kind) }

  /// When unset, an empty string, 0 or false instead of null.
  var zero: Self {
    var field = self
    switch kind {
    case .text: field.empty = ""
    case .integer, .duration: field.empty = 0
    case .flag: field.empty = false
    default: break
    }
    return field
  }

  func otherwise(_ value: JSONValue) -> Self {
    var field = self
    field.preset = value
    return field
  }

  /// Omitted when unset.
  var omitted: Self {
    var field = self
    field.empty = nil
    return field
  }

  var required: Self {
    var field = self
    field.isRequired = true
    return field
  }
}
