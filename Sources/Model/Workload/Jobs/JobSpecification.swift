import Base
import JSON
// Re-exported, because all code that reads a job needs its field declarations.
@_exported import JobSchema
import Synchronization
import Wire

/// A job's `type`, which selects its scheduler.
public enum JobType: String, WireEnum, Sendable {
  case service, batch, system, sysbatch
  /// Internal server work.
  case core = "_core"

  /// One allocation on every feasible node, instead of a fixed count.
  public var runsEverywhere: Bool { self == .system || self == .sysbatch }
  /// Whether allocations of this type are done once they succeed.
  public var runsToCompletion: Bool { self == .batch || self == .sysbatch }
}

/// One version of a job as submitted, without the state that servers maintain. The fields of `JobFields` are its
/// properties.
///
/// The specification is decoded on first access. Snapshots and plans repeat a job many times, and those copies are only
/// compared with the stored one.
@dynamicMemberLookup
public final class JobSpecification: Sendable {
  /// The decoded tree, and the values that are read from it for each allocation.
  private final class Decoded: Sendable {
    let definition: JobDefinition
    let groups: [JobGroup]
    let groupNames: [String]
    let header: JobHeader
    let restartVersions: [UInt64]
    let order: GroupOrder

    init(_ definition: JobDefinition) {
      self.definition = definition
      groups = definition.groups
      groupNames = groups.map { $0.name }
      header = JobHeader(definition)
      restartVersions = definition.restartVersions
      order = GroupOrder(["", "service"].contains(definition.typeName) ? groups : [])
    }
  }

  /// The job's keys and values as MessagePack, without the map header. They are kept encoded because a job is sent with
  /// each of its allocations.
  public let encoded: [UInt8]
  /// The length of `encoded`, so that adding up the sizes of many jobs does not touch their bytes.
  let byteCount: Int
  /// The number of pairs in `encoded`.
  let members: Int
  public let type: JobType
  public let key: JobKey
  // `AtomicLazyReference` would be slower than a lock: in Swift 6.3 it looks up its type's metadata at every load.
  private let cache: Mutex<Decoded?>
  private let componentCache = Mutex<JobComponents?>(nil)

  /// Throws if the type of the job is unknown. Precondition: `encoded` is well formed, and equal to `definition`.
  init(
    encoded: [UInt8], members: Int, key: JobKey, typeName: String, _ definition: JobDefinition? = nil
  ) throws(WireError) {
    guard let type = typeName.isEmpty ? .service : JobType(rawValue: typeName) else { throw .malformed }
    self.encoded = encoded
    byteCount = encoded.count
    self.members = members
    self.type = type
    self.key = key
    cache = Mutex(definition.map(Decoded.init))
  }

  var restartVersions: [UInt64] { decoded.restartVersions }

  private var decoded: Decoded {
    if let known = cache.withLock({ $0 }) { return known }
    var tree = JSONObject()
    tree.members.reserveCapacity(members)
    let encoded = encoded
    var reader = MessagePackReader(encoded.bytes)
    // The loop ends only at the end of the bytes: every value was skipped successfully before, so it can be decoded.
    while let name = try? reader.readString(), let member = try? JSONObject.Member(ofJob: name, &reader) {
      tree.members.append(member)
    }
    let decoded = Decoded(JobDefinition(tree))
    cache.withLock { $0 = decoded }
    return decoded
  }

  /// The decoded job, including fields that only other Nomad versions know.
  public var definition: JobDefinition { decoded.definition }
  /// In the order of the job.
  public var groups: [JobGroup] { decoded.groups }
  /// Which groups wait for others, and which may end. Empty unless this is a service job.
  public var order: GroupOrder { decoded.order }

  /// The fields that lists show and that decide how a job is scheduled.
  var header: JobHeader { decoded.header }

  /// The names that a fuzzy search can find in the job, collected at the first search.
  public var components: JobComponents {
    if let known = componentCache.withLock({ $0 }) { return known }
    let components = JobComponents(jobName: header.name, groups: groups)
    componentCache.withLock { $0 = components }
    return components
  }

  func isIdentical(to other: JobSpecification) -> Bool {
    let encoded = encoded
    return self === other || encoded.bytes.equals(other.encoded)
  }

  /// A field of the definition, read only.
  @inlinable public subscript<Value>(dynamicMember path: KeyPath<JobFields, JobField<Value>>) -> Value {
    @inline(__always) get { definition[dynamicMember: path] }
  }

  /// The first group of this name.
  public func group(_ name: String) -> JobGroup? {
    let decoded = decoded
    return decoded.groupNames.firstIndex(of: name).map { decoded.groups[$0] }
  }

  /// How a group's allocations are updated to another job version.
  public enum Change: Sendable {
    /// The allocation keeps running and is updated in place.
    case inPlace
    /// A destructive update: the allocation is replaced.
    case replacement
  }

  /// How allocations of `group` are updated from `old` to this version. The job schema declares which fields force a
  /// replacement when they change.
  public func change(of group: String, since old: JobSpecification) -> Change {
    guard let new = self.group(group), let previous = old.group(group) else { return .replacement }
    var after = definition
    var before = old.definition
    after.groups = [new]
    before.groups = [previous]
    return after.replaces(before) ? .replacement : .inPlace
  }

  /// Whether the specifications are equivalent, whoever has submitted them. Registering an unchanged job creates no new
  /// version.
  public func isSame(as other: JobSpecification) -> Bool {
    if isIdentical(to: other) { return true }
    var own = definition
    own.author = other.definition.author
    own.origin = other.definition.origin
    own.tree["Release"] = other.definition.tree["Release"]
    return own.isEquivalent(to: other.definition)
  }
}

extension JobDefinition {
  /// The job's namespace and ID.
  public var key: JobKey { JobKey(namespace: has(\.namespace) ? self.namespace : "default", id: self.id) }
}
