import JSON

/// Describes one field of a job. Parsing, defaults, diffs, updates and the reference page are all driven by these
/// declarations, which are made by the functions of `BlockFields` and the modifiers of `JobField`.
public struct FieldDeclaration: Sendable {
  /// The type of the value.
  public enum Kind: Sendable {
    case text, integer, flag
    /// Nanoseconds; a job file may write `"1h30m"`.
    case duration
    /// Lists.
    case texts, integers
    /// A map of strings.
    case map(MapSyntax)
    /// A map of string lists.
    case lists
    /// A free-form block, such as a driver's `config`. Its numbers are stored as floats, as by Go's decoder: jobs are
    /// compared by value, so a 7 that changed from integer to float would create a new job version.
    case tree
    /// Anything, passed on unchanged.
    case any
    /// A block that is null unless set.
    case block(BlockSchema)
    /// A block that is always stored, with its defaults if unset.
    case defaultedBlock(BlockSchema)
    /// A list of blocks.
    case blocks(BlockSchema)
    /// A map of blocks, by label.
    case labelledBlocks(BlockSchema)

    /// The schema of the blocks that the value holds, if any.
    public var schema: BlockSchema? {
      switch self {
      case .block(let schema), .defaultedBlock(let schema), .blocks(let schema), .labelledBlocks(let schema): schema
      case .text, .integer, .flag, .duration, .texts, .integers, .map, .lists, .tree, .any: nil
      }
    }
  }

  /// How a job file writes a map: `name { ... }`, `name = { ... }`, or either way.
  public enum MapSyntax: Sendable { case block, argument, either }

  /// Which forms of a job have the field, and when its default is filled in. A job has three forms: the job file, the
  /// JSON that is posted to the API, and the job that servers store.
  public enum Stage: Sendable {
    /// The field is in every form, and gets its default as soon as the posted job is canonicalized.
    case always
    /// Filled in when the job is stored; left unchanged in a posted job.
    case late
    /// Like `late`, but empty until the job has reached the leader.
    case leader
    /// Only in job files: it is shorthand for other fields.
    case file
    /// Only in job files and posted jobs: it is merged into other fields, or dropped.
    case posted
    /// Set by the server; the posted value is discarded.
    case managed
    /// Accepted and ignored, for legacy jobs.
    case obsolete
  }

  /// The value that the CLI posts for a field that the job file does not set. This follows the types of Nomad's Go API.
  public enum Unset: Sendable {
    case null
    /// An empty string, 0 or false.
    case zero
    case omitted
  }

  /// How a repeated block in a job file is handled where only one is allowed.
  public enum Duplicates: Sendable {
    case rejected
    case lastWins
  }

  /// What a change of the value does to running allocations.
  public enum Effect: Sendable {
    case replaces
    case inPlace
    /// The effect is determined by the block's own fields.
    case byField
  }

  /// How a diff shows the field.
  public struct Display: Sendable {
    /// Whether diffs leave the field out.
    public var isHidden = false
    /// The position of a block or list within its parent's diff. Fields without a rank follow, sorted by name.
    public var rank: Int?
    /// Replaces the field's name.
    public var name: String?
    /// The member that pairs old and new blocks. Without it, a change appears as a deletion and an addition.
    public var key: String?
  }

  /// The field's name in JSON and MessagePack.
  public let name: String
  /// The field's name in job files; nil if only the API has it, or if it is the label.
  public let fileName: String?
  /// The type of the field's value.
  public let kind: Kind
  /// The name under which the CLI posts the field: `name`, unless Nomad's API and its servers disagree about the case.
  public internal(set) var postedName: String
  /// The stored value when the field is unset.
  public internal(set) var defaultValue: JSONValue
  /// An empty string or a 0 counts as unset.
  public internal(set) var replacesEmpty = false
  /// The value that is posted if a job file does not set the field. It does not apply to JSON jobs.
  public internal(set) var preset: JSONValue?
  /// The field exists only in nomadd, so it is omitted from stored jobs that do not set it.
  public internal(set) var isNomaddOnly = false
  /// When the field is filled in, or that only job files have it.
  public internal(set) var stage = Stage.always
  /// How the CLI posts the field if the job file does not set it.
  public internal(set) var unset = Unset.null
  /// What a second block of this kind in a job file means.
  public internal(set) var duplicates = Duplicates.rejected
  /// Defaults to replacing the allocations, which is always safe.
  public internal(set) var effect = Effect.replaces
  /// How diffs show the field.
  public internal(set) var display = Display()
  /// A job file writes the field as the label of the block.
  public internal(set) var isLabel = false
  /// A job file must set the field.
  public internal(set) var isRequired = false
  /// Servers check the value's types and correct the case of its names, but fill in nothing.
  public internal(set) var isPassthrough = false

  init(_ name: String, _ fileName: String?, _ kind: Kind) {
    self.name = name
    self.fileName = fileName
    self.kind = kind
    postedName = name
    defaultValue = kind.zero
  }

  /// The value that the CLI posts when nothing sets the field; nil if it omits the member.
  public var unsetValue: JSONValue? {
    switch unset {
    case .null: .some(.null)
    case .zero: kind.zero
    case .omitted: .none
    }
  }
}

extension FieldDeclaration.Kind {
  /// The zero value of the corresponding Go type.
  public var zero: JSONValue {
    switch self {
    case .text: ""
    case .integer, .duration: 0
    case .flag: false
    case .texts, .integers, .map, .lists, .tree, .any, .block, .defaultedBlock, .blocks, .labelledBlocks: .null
    }
  }
}
