import Base
import JSON
// Whoever reads a job needs its fields.
@_exported import JobSchema
import Wire

/// A job's `type`, which selects its scheduler.
public enum JobType: String, WireWord, Sendable {
  case service, batch, system, sysbatch
  /// Internal server work.
  case core = "_core"

  /// One allocation on every feasible node, instead of a fixed count.
  public var runsEverywhere: Bool { self == .system || self == .sysbatch }
  /// Its allocations are done once they succeed.
  public var ends: Bool { self == .batch || self == .sysbatch }
}

/// One version of a job as submitted, without the state that servers maintain. The fields of `JobFields` are its
/// properties.
@dynamicMemberLookup
public final class JobSpecification: Sendable {
  /// All members, those of other versions included.
  public let definition: JobDefinition
  /// The same as MessagePack, without the map header and exactly as it came: every allocation is sent with its job.
  public let encoded: [UInt8]

  // What is asked for each allocation is looked up once.
  public let key: JobKey
  public let type: JobType
  public let groups: [JobGroup]
  private let groupNames: [String]

  /// Throws if the type of the job is unknown.
  init(_ definition: JobDefinition, encoded: [UInt8]) throws(WireError) {
    guard let type = definition.typeName.isEmpty ? .service : JobType(rawValue: definition.typeName) else {
      throw .malformed
    }
    self.definition = definition
    self.encoded = encoded
    self.type = type
    key = definition.key
    groups = definition.groups
    groupNames = groups.map(\.name)
  }

  /// A field of the definition, read only.
  @inlinable public subscript<Value>(dynamicMember path: KeyPath<JobFields, JobField<Value>>) -> Value {
    definition[dynamicMember: path]
  }

  /// The first group of this name.
  public func group(_ name: String) -> JobGroup? { groupNames.firstIndex(of: name).map { groups[$0] } }

  /// How a group's allocations are updated to another job version.
  public enum Change: Sendable {
    /// The allocation keeps running and is updated in place.
    case inPlace
    /// A destructive update: the allocation is replaced.
    case replacement
  }

  /// The change needed to bring allocations of `group` from `old` to this version, as the fields declare it.
  public func change(of group: String, since old: JobSpecification) -> Change {
    guard let new = self.group(group), let previous = old.group(group) else { return .replacement }
    var (after, before) = (definition, old.definition)
    (after.groups, before.groups) = ([new], [previous])
    return after.replaces(before) ? .replacement : .inPlace
  }

  /// Whether the specifications are equivalent. Registering an unchanged job creates no new version.
  public func isSame(as other: JobSpecification) -> Bool {
    encoded == other.encoded || definition.isEquivalent(to: other.definition)
  }
}

extension JobDefinition {
  /// Its namespace and ID.
  public var key: JobKey { JobKey(namespace: has(\.namespace) ? self.namespace : "default", id: self.id) }
}
