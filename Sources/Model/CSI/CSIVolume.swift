import Base
import Wire
import Workload

/// A volume of a storage system. Nomad's `CSIVolume`: in the RPCs of that name, log entries of type 35 and snapshots.
public struct CSIVolume: Record, Hashable, Sendable {
  public var key = ScopedName("", in: "")
  /// The name under which the plugin creates the volume.
  public var name = ""
  /// The storage system's ID of the volume.
  public var externalID = ""
  public var pluginID = "", snapshotID = "", cloneID = "", providerVersion = ""
  /// 0 if it is not known, or not limited.
  public var bytes: Int64 = 0, bytesMin: Int64 = 0, bytesMax: Int64 = 0
  public var capabilities: [HostVolume.Capability] = []
  public var mountOptions: CSIMountOptions?
  public var parameters: NameMap<String> = [:], context: NameMap<String> = [:], secrets: NameMap<String> = [:]
  public var requestedTopologies: CSITopologyRequest?
  /// The places from which the volume can be reached; empty for all.
  public var topologies: [CSITopology] = []
  /// By allocation ID.
  public var claims: NameMap<CSIClaim> = [:]
  /// Current only in replies. In the state, `requiresController` remembers whether the plugin attaches volumes.
  public var health = CSIHealth()
  /// Current only in replies.
  public var isSchedulable = false
  /// The allocations that have claims. Only in replies.
  public var allocations: [Encoded<AllocationStub>] = []
  public var createTime = WallTime(unixNanoseconds: 0), modifyTime = WallTime(unixNanoseconds: 0)
  public var indexes = RecordIndexes()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    declareSummary(&field)
    field("Allocations", &allocations, .neverNil)
    field("Capacity", &bytes)
    field("CloneID", &cloneID)
    field("Context", &context, .neverNil)
    field("MountOptions", &mountOptions)
    field("Parameters", &parameters, .neverNil)
    field("ProviderVersion", &providerVersion)
    field("RequestedCapabilities", &capabilities)
    field("RequestedCapacityMax", &bytesMax)
    field("RequestedCapacityMin", &bytesMin)
    field("RequestedTopologies", &requestedTopologies)
    field("Secrets", &secrets)
    field("SnapshotID", &snapshotID)
    declareClaims("PastClaims", nil, &field) { $0.state != .taken }
    declareClaims("ReadClaims", "ReadAllocs", &field) { !$0.writes }
    declareClaims("WriteClaims", "WriteAllocs", &field) { $0.writes }
  }

  fileprivate mutating func declareSummary(_ field: inout Fields) {
    field.derived("AccessMode", claims.values.first?.accessMode ?? "")
    field.derived("AttachmentMode", claims.values.first?.attachmentMode ?? "")
    field.embed(&health)
    field.embed(&indexes)
    field("CreateTime", &createTime)
    field("ExternalID", &externalID)
    field("ID", &key.name)
    field("ModifyTime", &modifyTime)
    field("Name", &name)
    field("Namespace", &key.namespace)
    field("PluginID", &pluginID)
    field.unread("ResourceExhausted", GoTime.self, json: .timeOrNull)
    field("Schedulable", &isSchedulable)
    field("Topologies", &topologies, .neverNil)
  }

  /// Nomad lists a claim that is being released twice: with its modes, and in `PastClaims` with its state.
  private mutating func declareClaims(
    _ name: StaticString, _ holders: StaticString?, _ field: inout Fields, where isListed: (CSIClaim) -> Bool
  ) {
    let listed = NameMap(sorted: claims.filter { isListed($0.value) })
    field.converted(name, listed, [.neverNil, .hidden]) { read in
      for (id, claim) in read where !id.isEmpty {
        let other = claims[id] ?? claim
        claims[id] = holders == nil ? other : claim
        claims[id]?.state = holders == nil ? claim.state : other.state
      }
    }
    guard let holders else { return }
    field.converted(holders, listed.mapValues { _ in Encoded<Allocation>() }, .neverNil, json: .map(.any)) { read in
      allocations += read.values.compactMap { try? $0.decoded() }.map { Encoded(AllocationStub($0)) }
    }
  }

  /// Drops the nil that Nomad puts before each topology.
  public mutating func finishReading() { topologies.removeAll { $0.segments.isEmpty } }

  /// The volume for users. Mount flags can hold passwords too.
  public var redacted: CSIVolume {
    var copy = self
    copy.secrets = [:]
    if mountOptions?.flags.isEmpty == false { copy.mountOptions?.flags = ["[REDACTED]"] }
    return copy
  }

  /// Whether the volume lists the claim's modes. One from before Nomad 1.1 lists none, and allows all.
  public func offers(_ claim: CSIClaim) -> Bool { capabilities.isEmpty || capabilities.contains(claim.capability) }

  /// Whether the ID of a volume or a plugin can be the name of a directory.
  public static func isValid(id: String) -> Bool {
    var named = HostVolumeConfig()
    named.name = id
    return named.nameError == nil
  }
}

/// A volume in a list: Nomad's `CSIVolListStub`.
public struct CSIVolumeStub: Record, Sendable {
  private var whole = CSIVolume()

  public init() {}

  public init(_ whole: CSIVolume) { self.whole = whole }

  public mutating func declare(_ field: inout Fields) {
    whole.declareSummary(&field)
    field.derived("CurrentReaders", whole.claims.values.count { !$0.writes })
    field.derived("CurrentWriters", whole.claims.values.count { $0.writes })
  }
}

/// How a volume's file system is mounted.
public struct CSIMountOptions: Record, Hashable, Sendable {
  public var fileSystem = ""
  public var flags: [String] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("FSType", &fileSystem)
    field("MountFlags", &flags)
  }
}

/// The places in which a new volume must or should be.
public struct CSITopologyRequest: Record, Hashable, Sendable {
  public var required: [CSITopology] = [], preferred: [CSITopology] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Preferred", &preferred)
    field("Required", &required)
  }
}
