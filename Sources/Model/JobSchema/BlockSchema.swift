import JSON

/// The fields of one kind of block as a table, for code that treats all fields alike.
///
/// A member that is not in the table passes through unchanged: newer peers send fields that we do not know.
public final class BlockSchema: Sendable {
  /// Options that apply to a block as a whole.
  public struct Traits: OptionSet, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Empty fields are omitted from the stored block.
    public static let omitsEmpty = Traits(rawValue: 1)
    /// A diff shows only the fields that changed, without the others beside them.
    public static let briefInDiffs = Traits(rawValue: 2)
    /// A job file gives the block a label. Implied by a field that is the label.
    public static let labelled = Traits(rawValue: 4)
  }

  /// The name of Nomad's Go type, which error messages use.
  public let name: String
  public let traits: Traits
  /// All fields, in the order of their declarations.
  public let declared: [FieldDeclaration]
  /// The fields of the API, sorted by name, which is the order in which a job is returned and stored.
  public let fields: [FieldDeclaration]
  /// The names of the fields that only job files have.
  public let shorthandNames: [String]
  /// Indexes into `fields` by exact and lowercase name. Lookups must be fast, because an untrusted job may have a
  /// million members.
  private let indexByName: [String: Int]

  init(_ name: String, traits: Traits = [], _ list: [any DeclaredField]) {
    self.name = name
    declared = list.map(\.declaration)
    self.traits = declared.contains(where: \.isLabel) ? traits.union(.labelled) : traits
    fields = declared.filter { $0.stage != .file }.sorted { $0.name < $1.name }
    shorthandNames = declared.filter { $0.stage == .file }.map(\.name)
    var indexByName: [String: Int] = [:]
    for (index, field) in fields.enumerated() {
      indexByName[field.name.lowercased()] = index
      indexByName[field.name] = index
    }
    self.indexByName = indexByName
  }

  /// The index in `fields` for a posted member: an exact match, or else a case-insensitive one.
  public func index(of name: String) -> Int? { indexByName[name] ?? indexByName[name.lowercased()] }

  /// The result of `index(of:)` for each member. Agents send the fields in our order, which needs no hashing.
  public func indexes(of object: JSONObject) -> [Int?] {
    var next = 0
    return object.members.map { member in
      let length = member.name.utf8.count
      let ahead = (next..<fields.count).first { fields[$0].name.utf8.count == length && fields[$0].name == member.name }
      let found = ahead ?? index(of: member.name)
      if let found { next = found + 1 }
      return found
    }
  }

  /// The field for a posted member, found as in `index(of:)`.
  public func field(_ name: String) -> FieldDeclaration? { index(of: name).map { fields[$0] } }

  /// Whether there is a field with exactly this name.
  public func has(_ name: String) -> Bool { indexByName[name].map { fields[$0].name == name } ?? false }
}
