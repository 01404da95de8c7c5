import Base
import Wire

/// A value in an encoded record, with the type that it has in Nomad. Containers stay encoded: the payload is the offset
/// of their header, which may also be a nil.
enum FilterValue {
  /// A missing block.
  case absent
  case flag(Bool)
  case integer(Int64)
  case float(Double)
  case text(String)
  case list(at: Int)
  case map(at: Int)
  case structure(at: Int)

  /// MessagePack does not tell a map from a struct, nor an empty list from a missing block; the field's name does.
  private static let maps: Set<Substring> = Set(
    """
    Attributes CSIControllerPlugins CSINodePlugins CanaryMeta ClassEligibility ClassExhausted ClassFiltered Config \
    ConstraintFiltered Details DimensionExhausted Drivers Env FailedTGAllocs GetterHeaders GetterOptions Header \
    HostNetworks HostVolumes Links Meta NodesAvailable Policy QueuedAllocations ResourcesExhausted TaggedAddresses \
    Target TaskGroups TaskLifecycles TaskResources TaskStates Tasks Volumes
    """.split(separator: " "))
  private static let lists: Set<Substring> = Set(
    """
    Actions Affinities AllocStates Args Artifacts CanaryTags Checks Constraints Datacenters Devices DynamicPorts \
    Events Identities MetaOptional MetaRequired Networks Payload PlacedCanaries Ports PreemptedAllocations \
    ReservedCores ReservedPorts ScalingPolicies Secrets Services Specs Spreads Tags Templates VolumeMounts
    """.split(separator: " "))

  init(_ bytes: RawSpan, at offset: Int, field: String = "") throws(WireError) {
    var reader = MessagePackReader(bytes, at: offset)
    switch try reader.peekKind() {
    case .bool: self = .flag(try reader.readBool())
    case .integer:
      do throws(WireError) { self = .integer(try reader.readInt64()) } catch { self = .float(try reader.readDouble()) }
    case .float: self = .float(try reader.readDouble())
    case .raw: self = .text(try reader.readString())
    case .array: self = .list(at: offset)
    case .map: self = Self.maps.contains(field[...]) ? .map(at: offset) : .structure(at: offset)
    case .nil where Self.maps.contains(field[...]): self = .map(at: offset)
    case .nil where Self.lists.contains(field[...]): self = .list(at: offset)
    case .nil, .ext: self = .absent
    }
  }

  /// Go's name for it, for errors.
  var kind: String {
    switch self {
    case .absent: "invalid"
    case .flag: "bool"
    case .integer: "int"
    case .float: "float64"
    case .text: "string"
    case .list: "slice"
    case .map: "map"
    case .structure: "struct"
    }
  }

  /// The keys and values of a map, or the indexes and elements of a list; nil for anything else.
  func entries(in bytes: RawSpan) throws(WireError) -> [(key: FilterValue, value: FilterValue)]? {
    var entries: [(key: FilterValue, value: FilterValue)] = []
    switch self {
    case .list(let offset):
      var reader = MessagePackReader(bytes, at: offset)
      for index in 0..<(try reader.readArrayHeader()) {
        entries.append((.integer(Int64(index)), try FilterValue(bytes, at: reader.offset)))
        try reader.skip()
      }
    case .map(let offset):
      var reader = MessagePackReader(bytes, at: offset)
      for _ in 0..<(try reader.readMapHeader()) {
        let key = try reader.readString()
        entries.append((.text(key), try FilterValue(bytes, at: reader.offset)))
        try reader.skip()
      }
    case .absent, .flag, .integer, .float, .text, .structure: return nil
    }
    return entries
  }

  /// Nil if the string cannot be parsed as a value of this type.
  func equals(_ text: String) throws(FilterError) -> Bool? {
    switch self {
    case .text(let value): return value.utf8.elementsEqual(text.utf8)
    case .integer(let value): return Self.readInteger(text).map { $0 == value }
    case .float(let value): return Double(text).map { $0 == value }
    case .flag(let value):
      if ["1", "t", "T", "TRUE", "true", "True"].contains(text) { return value }
      return ["0", "f", "F", "FALSE", "false", "False"].contains(text) ? !value : nil
    case .absent, .list, .map, .structure:
      throw FilterError("unable to find suitable primitive comparison function for matching")
    }
  }

  private static func readInteger(_ text: String) -> Int64? {
    for (prefix, radix) in [("0x", 16), ("0b", 2), ("0o", 8)] where text.hasPrefix(prefix) {
      return Int64(text.dropFirst(2), radix: radix)
    }
    return Int64(text, radix: text.hasPrefix("0") ? 8 : 10)
  }
}

/// The fields, at any depth, that a kind of record leaves out when they are empty.
struct OmittedFields: Sendable {
  /// A nil, a 0, a false and an empty string. They come before every record, so that omitted fields have an offset too.
  static let zeros: [UInt8] = [0xC0, 0x00, 0xC2, 0xA0]

  private(set) var offsets: [String: Int] = [:]

  /// Names are separated by whitespace.
  init(containers: String = "", numbers: String = "", flags: String = "", texts: String = "") {
    for (offset, names) in [containers, numbers, flags, texts].enumerated() {
      for name in names.split(whereSeparator: \.isWhitespace) { offsets[String(name)] = offset }
    }
  }
}
