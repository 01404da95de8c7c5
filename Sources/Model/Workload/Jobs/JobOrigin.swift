import JSON
import Wire

/// What has made a version of a job, if that was not a submission.
public enum JobOrigin: String, Sendable {
  case scaling, revert
  case automaticRevert = "auto-revert"
}

extension JobDefinition {
  /// Nil for a submitted version, which is stored exactly as Nomad stores it.
  public var origin: JobOrigin? {
    get { JobOrigin(rawValue: self.originName) }
    set {
      guard newValue != origin else { return }
      if let newValue { self.originName = newValue.rawValue } else { tree["Origin"] = nil }
    }
  }
}

extension Job {
  /// Nil for a submitted version. A stop copies the version before it, and so has none either.
  public var origin: JobOrigin? { self.isStopped ? nil : specification.definition.origin }

  /// Whether this version brings back one that has run before.
  public var isRollback: Bool { origin == .revert || origin == .automaticRevert }

  /// The copy of this version that a deployment of the `failed` one reverts to, with the `kept` groups in place of its
  /// own. Any author is replaced by `auto_revert`.
  public func automaticallyReverted(from failed: Job?, keeping kept: [JobGroup]) -> Job {
    var copy = untagged.definition
    if !copy.author.isEmpty { copy.author = JobAuthor(name: "auto_revert") }
    copy.origin = .automaticRevert
    copy.releaseBlock?.kind = Release.Kind.rollback.rawValue
    if let failed { copy.inheritKeptPaths(from: failed.definition) }
    let names = Set(groups.map { $0.name })
    copy.changeEach(\.groups) { group in
      guard let newer = kept.first(where: { $0.name == group.name }) else { return }
      let formerOrder = group.meta[GroupOrder.afterKey]
      group = newer
      // The groups that the failed version has added are gone, so nothing can wait for them.
      if !GroupOrder([newer]).dependencies(of: newer.name).allSatisfy({ names.contains($0.group) }) {
        group.meta[GroupOrder.afterKey] = formerOrder ?? ""
      }
    }
    return (try? Job(copy)) ?? untagged
  }
}
