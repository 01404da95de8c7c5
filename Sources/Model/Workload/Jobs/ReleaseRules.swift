import Wire

/// The rules of docs/guide/releases.md, for which a group asks in its `meta`, as every Compose service does. Other
/// groups are released as Nomad does it.
public struct ReleaseRules: Sendable {
  /// The key whose value `true` turns the rules on.
  public static let key = "nomadd_ready"
  /// The key whose value is the number of failures in a row after which a check counts as failing.
  public static let retriesKey = "nomadd_retries"
  /// The key whose value `true` has a main task start again after exit code 0, without that being a failure.
  public static let repeatsKey = "nomadd_repeats"
  /// The files of its host that such a group may mount at their own paths, read-only, to get the host's time zone.
  public static let zoneFiles: [String] = ["/etc/localtime", "/etc/timezone"]

  /// The value of `retriesKey`, at least 1; nil if the group has none.
  public let retries: Int?
  public let repeats: Bool
  /// Whether its canaries get no requests until they are promoted. Somebody who promotes by hand wants to try them.
  public let switchesOnce: Bool

  fileprivate init?(_ group: JobGroup) {
    let meta = group[json: \.meta]
    guard meta[Self.key]?.string == "true" else { return nil }
    retries = meta[Self.retriesKey]?.string.flatMap { Int($0) }.map { max(1, $0) }
    repeats = meta[Self.repeatsKey]?.string == "true"
    switchesOnce = group.update.map { $0.canary > 0 && $0.autoPromote } ?? false
  }
}

extension JobGroup {
  /// Nil unless the group asks for them.
  public var releaseRules: ReleaseRules? { ReleaseRules(self) }

  /// The names of the host volumes that it may write to.
  public var writtenVolumes: Set<String> {
    Set(self.volumes.values.filter { $0.type == "host" && !$0.isReadOnly }.map { $0.source })
  }

  /// The images of its main tasks.
  public var images: [String] { self.tasks.filter { $0.lifecycle == nil }.compactMap { $0.config["image"]?.string } }

  /// The digests of its pushed images, whose names stay the same from build to build.
  private var builds: [String?] { self.tasks.filter { $0.lifecycle == nil }.map { $0.meta[ImageReference.metaKey] } }

  /// Whether it has a program that `older` lacks write to one of that group's volumes. It may have converted the files.
  func takesDataForward(from older: JobGroup) -> Bool {
    releaseRules != nil && (images != older.images || builds != older.builds)
      && !writtenVolumes.isDisjoint(with: older.writtenVolumes)
  }
}

extension [JobGroup] {
  /// The groups of this version that take data forward, each with what it was in an `older` one: the group of its name,
  /// or else a removed one with its volume. Steps are left out, since they do not stay with the data.
  public func ahead(of older: [JobGroup]) -> [(newer: JobGroup, older: JobGroup)] {
    let (order, olderOrder) = (GroupOrder(self), GroupOrder(older))
    let removed = older.filter { group in !contains { $0.name == group.name } && !olderOrder.isStep(group.name) }
    return filter { !order.isStep($0.name) }.compactMap { group in
      let former = older.first { $0.name == group.name }.map { [$0] } ?? removed
      return former.first(where: group.takesDataForward).map { (group, $0) }
    }
  }
}

extension Allocation {
  /// The description with which a client reports that an instance serves, while it is still watched for a crash.
  public static let readyDescription = "Tasks are running and ready"

  /// Whether those that wait for the instance may start, although its health is not decided yet.
  public var isReady: Bool { clientStatus == .running && clientDescription == Self.readyDescription }

  /// Whether it is a canary that gets requests only if no other instance can take them.
  public var isOnStandby: Bool { health?.isCanary == true && group?.releaseRules?.switchesOnce == true }
}

extension [Allocation] {
  /// Those of a service's working instances that get no requests, so that visitors switch from one version to the next
  /// at once: canaries until their promotion, and from then on the instances that they replace.
  public var passedOver: Set<AllocationID> {
    var ids: Set<AllocationID> = []
    for instances in Dictionary(grouping: self, by: { [$0.jobKey.id, $0.groupName] }).values {
      let promoted = instances.filter { !$0.isOnStandby }
      guard let newest = promoted.max(by: { $0.job?.version ?? 0 < $1.job?.version ?? 0 }) else { continue }
      ids.formUnion(instances.filter(\.isOnStandby).map(\.id))
      guard let group = newest.group, group.releaseRules?.switchesOnce == true else { continue }
      // Where both sets do not fit, the versions mix until the new one is complete.
      let older = promoted.filter { $0.job?.version != newest.job?.version }
      if promoted.count - older.count >= group.count { ids.formUnion(older.map(\.id)) }
    }
    return ids
  }
}
