import Base
import JSON
import Wire

/// Which release a version of a job is. The command, the diagnostics and the web UI all go by this.
public struct Release: Record, Hashable, Sendable {
  /// What has made a version.
  public enum Kind: String, WireEnum, Sendable {
    case deploy, rollback, restart, scaling, stop, start
  }

  public var version: UInt64 = 0
  /// The first version that had this content. A scaling, a restart and a stop keep it, and a rollback returns to it.
  public var number: UInt64 = 0
  public var kind: Kind = .deploy
  /// Empty if it is not known.
  public var commit: String = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Version", &version)
    field("Number", &number)
    field("Kind", &kind)
    field("Commit", &commit)
  }

  /// What a version has recorded; nil for a job that `nomad deploy` has not made.
  public init?(recordedIn job: JobDefinition) {
    guard let block: JobBlock<ReleaseFields> = job.releaseBlock else { return nil }
    (version, number, commit) = (job.version, block.number, block.commit)
    // A stop copies the version before it.
    kind = job.isStopped ? .stop : Kind(rawValue: block.kind) ?? .deploy
  }

  /// Finds it out from the `earlier` versions, the newest first.
  fileprivate init(of job: ReleaseHistory.Entry, after earlier: some Collection<ReleaseHistory.Entry>) {
    let definition: JobDefinition = job.definition
    let same: ReleaseHistory.Entry? = earlier.first { $0.content == job.content }
    (version, number) = (definition.version, same?.release.number ?? definition.version)
    commit = definition.releaseBlock?.commit ?? ""
    let previous: JobDefinition? = earlier.first?.content == job.content ? earlier.first?.definition : nil
    let counts: (JobDefinition) -> [Int] = { $0.groups.map { $0.count } }
    if definition.isStopped {
      kind = .stop
    } else if definition.restartVersions.contains(version) {
      kind = .restart
    } else if previous?.isStopped == true {
      kind = .start
    } else if definition.origin == .scaling || previous.map({ counts($0) != counts(definition) }) == true {
      kind = .scaling
    } else if definition.origin != nil {
      kind = .rollback
    }
  }

  /// Reads the commit from a job's stored variables, where 0.2.0 has recorded it as the first comment.
  public static func commit(inVariables variables: String) -> String? {
    let prefix: String = "# commit "
    return variables.hasPrefix(prefix) ? String(variables.dropFirst(prefix.count).prefix { $0 != "\n" }) : nil
  }
}

/// The kept versions of a job, each with its release.
public struct ReleaseHistory {
  /// One version.
  public struct Entry {
    public let definition: JobDefinition
    public fileprivate(set) var release: Release = Release()
    /// The version without what scalings, restarts, stops and the servers change.
    fileprivate let content: JSONValue

    fileprivate init(_ definition: JobDefinition) {
      self.definition = definition
      var job: JobDefinition = definition
      job.copyRestartMarks(from: nil)
      job.changeEach(\.groups) { group in
        var meta: JSONObject = group[json: \.meta].object ?? JSONObject()
        meta[JobDefinition.restoreKey] = nil
        // A pause is a schedule's scaling.
        if let schedule = group.schedule { meta[GroupSchedule.key] = .string(schedule.text(isPaused: false)) }
        group[json: \.meta] = .object(meta)
        group[json: \.count] = .null
      }
      if job.meta.isEmpty { job[json: \.meta] = .null }
      for name in Self.bookkeeping { job.tree[name] = nil }
      content = JSONValue.object(job.tree).sorted
    }

    private static let bookkeeping: [String] = [
      "Version", "Stable", "Stop", "Status", "StatusDescription", "SubmitTime", "SubmittedBy", "NomadTokenID", "Origin",
      "Release", "VersionTag", "CreateIndex", "ModifyIndex", "JobModifyIndex",
    ]
  }

  /// The current one first.
  public private(set) var entries: [Entry] = []

  /// `versions` has the current one first.
  public init(_ versions: [JobDefinition]) {
    for definition in versions.reversed() {
      var entry: Entry = Entry(definition)
      entry.release = Release(recordedIn: definition) ?? Release(of: entry, after: entries)
      entries.insert(entry, at: 0)
    }
  }

  /// The latest version that has been healthy, and is another release than the current one. Nil also if a later release
  /// may have dropped out of the history.
  public var former: Entry? {
    let former: Entry? = entries.first { entry in
      let job: JobDefinition = entry.definition
      // Only a deployment marks a version as stable.
      let isJudged: Bool = job.typeName == "service" && job.groups.contains { $0.update?.maxParallel ?? 0 > 0 }
      return (job.isStable || !isJudged) && !job.isStopped && entry.content != entries[0].content
    }
    return former.flatMap { mayLackRelease(after: $0.release.version) ? nil : $0 }
  }

  /// The rollback that somebody has ordered and to which the job owes what it runs now; nil after any other release.
  public var rollback: Entry? {
    entries.prefix { $0.content == entries[0].content }.first { $0.definition.origin == .revert }
  }

  /// Other versions can outlive later releases. The servers drop the oldest release first, so only a version that is
  /// missing before the oldest kept one can have been a release.
  private func mayLackRelease(after former: UInt64) -> Bool {
    let releases: [Entry] = entries.filter {
      $0.definition.tag == nil && $0.definition.shelf(asVersion: $0.release.version) == .releases
    }
    guard let oldest: UInt64 = releases.last?.release.version, former < oldest else { return false }
    return UInt64(entries.count { (former..<oldest).contains($0.release.version) }) < oldest - former
  }
}

extension JobDefinition {
  /// The versions of each shelf have a limit of their own, so that the others never push out a release.
  public enum Shelf: Sendable { case releases, scalings, restarts, pauses }

  fileprivate func shelf(asVersion version: UInt64) -> Shelf {
    switch Release(recordedIn: self)?.kind {
    case .stop, .start: .pauses
    case _ where restartVersions.contains(version): .restarts
    case .scaling: .scalings
    default: origin == .scaling && !self.isStopped ? .scalings : .releases
    }
  }

  /// Whether it is the application of a Compose file. 0.2.0 has not recorded that, but has marked each service.
  public var isCompose: Bool {
    self.releaseBlock?.isCompose
      ?? (self[json: \.meta][JobAccess.metaKey] != nil && self.groups.contains { $0.releaseRules != nil })
  }

  /// Completes the `Release` of the version that is to follow these, the newest first. A job that lacks one keeps the
  /// source of the current version if it is the same release, as when Nomad's command starts it again.
  public mutating func recordRelease(after versions: [JobDefinition]) {
    guard let current: JobDefinition = versions.first else { return setRelease(Release()) }
    var next: JobDefinition = self
    next.version = current.version &+ 1
    let entry: ReleaseHistory.Entry = ReleaseHistory.Entry(next)
    let earlier: [ReleaseHistory.Entry] = ReleaseHistory(versions).entries
    if self.releaseBlock == nil, entry.content == earlier[0].content { self.releaseBlock = current.releaseBlock }
    setRelease(Release(of: entry, after: earlier))
  }

  private mutating func setRelease(_ release: Release) {
    self.releaseBlock?.number = release.number
    self.releaseBlock?.kind = release.kind.rawValue
  }
}

extension Job {
  /// Where the history keeps this version.
  public var shelf: JobDefinition.Shelf { specification.definition.shelf(asVersion: version) }
}
