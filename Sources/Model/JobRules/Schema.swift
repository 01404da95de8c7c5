import JSON

/// The fields of an object in a job. One table drives reading, defaulting and comparing, so that a new field is one
/// line.
///
/// A field that is not in the table passes through unchanged: newer CLIs send fields that we do not know.
struct Schema: Sendable {
  /// The name used in type errors.
  let name: String
  /// Sorted by name, which is the order in which a job is returned and stored.
  let fields: [Field]
  /// Empty fields are omitted from a stored object instead of being written as empty.
  let omitsEmpty: Bool
  /// Field indexes by exact and lowercase name. An untrusted job may have a million members.
  private let places: [String: Int]

  init(_ name: String, omitsEmpty: Bool = false, _ fields: [Field]) {
    self.name = name
    self.fields = fields
    self.omitsEmpty = omitsEmpty
    var places: [String: Int] = [:]
    for (index, field) in fields.enumerated() {
      places[field.name.lowercased()] = index
      places[field.name] = index
    }
    self.places = places
  }

  /// The index of the field for a posted member: an exact match, or else a case-insensitive one.
  func index(of name: String) -> Int? { places[name] ?? places[name.lowercased()] }

  func field(_ name: String) -> Field? { index(of: name).map { fields[$0] } }

  /// Whether there is a field with exactly this name.
  func has(_ name: String) -> Bool { places[name].map { fields[$0].name == name } ?? false }
}

/// One field: its name, type and default.
struct Field: Sendable {
  indirect enum Kind: Sendable {
    case text
    case integer
    /// Nanoseconds.
    case duration
    case flag
    /// A list of strings.
    case texts
    /// A map of strings.
    case map
    /// A map of string lists.
    case lists
    /// Anything. Its numbers are floats, as in Go's decoder: jobs are compared by value, so a 7 that changed from
    /// integer to float would create a new job version.
    case tree
    /// Passed through unchanged: blocks that only clients, Consul or Vault understand.
    case any
    /// Null unless set.
    case object(Schema)
    /// Always present, with its defaults if unset.
    case part(Schema)
    case list(Schema)
    /// A map of objects.
    case table(Schema)
  }

  /// Which forms of a job have the field.
  enum Stage: Sendable {
    case always
    /// Filled in when the job is stored; left unchanged in a posted job.
    case late
    /// Only in posted jobs: it is merged into other fields, or dropped.
    case posted
    /// Set by the server; the posted value is discarded.
    case managed
    /// Accepted and ignored, for legacy jobs.
    case obsolete
  }

  let name: String
  let kind: Kind
  /// The stored value when the field is unset.
  let initial: JSONValue
  /// An empty string or a 0 counts as unset.
  let replacesEmpty: Bool
  let stage: Stage

  private init(_ name: String, _ kind: Kind, _ initial: JSONValue, replacesEmpty: Bool = false, _ stage: Stage) {
    self.name = name
    self.kind = kind
    self.initial = initial
    self.replacesEmpty = replacesEmpty
    self.stage = stage
  }

  static func text(_ name: String, _ initial: JSONValue = "", _ stage: Stage = .always) -> Field {
    Field(name, .text, initial, stage)
  }

  static func text(_ name: String, orEmpty initial: JSONValue, _ stage: Stage = .always) -> Field {
    Field(name, .text, initial, replacesEmpty: true, stage)
  }

  static func integer(_ name: String, _ initial: JSONValue = 0, _ stage: Stage = .always) -> Field {
    Field(name, .integer, initial, stage)
  }

  static func duration(_ name: String, _ initial: JSONValue = 0, _ stage: Stage = .always) -> Field {
    Field(name, .duration, initial, stage)
  }

  static func duration(_ name: String, orEmpty initial: JSONValue) -> Field {
    Field(name, .duration, initial, replacesEmpty: true, .always)
  }

  static func flag(_ name: String, _ initial: JSONValue = false, _ stage: Stage = .always) -> Field {
    Field(name, .flag, initial, stage)
  }

  static func texts(_ name: String, _ initial: JSONValue = nil, _ stage: Stage = .always) -> Field {
    Field(name, .texts, initial, stage)
  }

  static func map(_ name: String) -> Field { Field(name, .map, nil, .always) }
  static func lists(_ name: String) -> Field { Field(name, .lists, nil, .always) }
  static func any(_ name: String, _ stage: Stage = .always) -> Field { Field(name, .any, nil, stage) }
  static func tree(_ name: String, _ stage: Stage = .always) -> Field { Field(name, .tree, nil, stage) }

  static func object(_ name: String, _ schema: Schema, _ stage: Stage = .always) -> Field {
    Field(name, .object(schema), nil, stage)
  }

  static func part(_ name: String, _ schema: Schema, _ stage: Stage = .always) -> Field {
    Field(name, .part(schema), nil, stage)
  }

  static func list(_ name: String, _ schema: Schema) -> Field { Field(name, .list(schema), nil, .always) }
  static func table(_ name: String, _ schema: Schema) -> Field { Field(name, .table(schema), nil, .always) }
}
