import Base
import Wire

/// Something that happened to a job, a node or the servers. Times are Unix milliseconds.
///
/// Every server that learns of the same event makes an entry with the same `key`, and `join` makes one of them. So an
/// entry may be written any number of times, in any order.
public struct TimelineEntry: Record, Hashable, Sendable {
  /// What an entry is about. The last two never reach a caller, who gets an `Omission` in their place.
  public enum Kind: String, WireEnum, Sendable {
    /// A version of a job, the outcome of its deployment, and any other change, such as scaling or stopping.
    case release, outcome, change
    case crash, move, run, node, leader, problem
    /// A leader was recording from `at` to `until`.
    case watch
    /// Entries from `at` to `until` were deleted to make room.
    case trimmed

    /// Whether repetitions are counted in one entry, so that a crash loop floods nothing.
    public var isCounted: Bool { self == .crash || self == .move || self == .run }
  }

  /// How an entry relates to a reboot, of which a reader gets one entry.
  public enum RebootPart: String, WireEnum, Sendable {
    case none = ""
    /// The reboot itself, from its first sign until the host was back. With a `jobID`, it is that job's interruption.
    case whole
    /// Something that reboots cause, among other things.
    case symptom
  }

  /// Who may see an entry.
  public enum Scope {
    /// Callers with `node:read`.
    public static let nodes = "nodes"
    /// Callers with `node:read` or `agent:read`.
    public static let servers = "servers"
    /// Only management tokens.
    public static let management = "management"
    /// Callers with `read-job` in the namespace.
    public static func jobs(in namespace: String) -> String { "jobs/" + namespace }
  }

  public var key = ""
  public var kind = Kind.change
  /// When it happened or began, and when it last happened or ended.
  public var at: Int64 = 0, until: Int64 = 0
  /// How often it happened. Crashes that a node has not reported, as while it was cut off, are not counted.
  public var count = 1
  /// A problem that was still there at `until`.
  public var isOngoing = false
  /// `error`, `warning` or `notice`; empty for a routine event.
  public var severity = ""
  /// The halves of a sentence, as `web` and `ran out of memory`. The text of a problem is a sentence of its own.
  public var subject = "", text = ""
  /// Further sentences, such as the cause; may be empty.
  public var detail = ""
  /// What a task wrote last before its first crash in this entry.
  public var lines: [String] = []
  /// The version of the job; nil if the entry is about none.
  public var version: UInt64?
  /// Who has submitted the version or ordered the reboot, and the commit of `nomad deploy`; empty if not known.
  public var author = "", commit = ""
  /// The objects that the entry is about; each is empty if it does not apply. A run counts as its parent job.
  public var namespace = "", jobID = "", allocationID = "", task = "", nodeID = ""
  /// The node that an instance has left.
  public var formerNodeID = ""
  /// Where it happened, which completes the sentence after `on`: a node's name, or `3 nodes`; may be empty.
  public var place = ""
  /// One of `Scope`.
  public var scope = ""
  public var rebootPart = RebootPart.none

  /// The repetitions of this many milliseconds are stored as one entry.
  public static let bucket: Int64 = 600_000

  public init() {}

  public init(_ kind: Kind, key: String, at time: Int64, scope: String) {
    self.kind = kind
    self.key = key
    self.scope = scope
    at = time
    until = time
  }

  public static var fieldOptions: FieldOptions { .neverNil }

  public mutating func declare(_ field: inout Fields) {
    field("Key", &key)
    field("Kind", &kind)
    field("At", &at)
    field("Until", &until)
    field("Count", &count)
    field("IsOngoing", &isOngoing)
    field("Severity", &severity)
    field("Subject", &subject)
    field("Text", &text)
    field("Place", &place)
    field("Detail", &detail)
    field("Lines", &lines)
    field("Version", &version)
    field("Author", &author)
    field("Commit", &commit)
    field("Namespace", &namespace)
    field("JobID", &jobID)
    field("AllocationID", &allocationID)
    field("Task", &task)
    field("NodeID", &nodeID)
    field("FormerNodeID", &formerNodeID)
    field("Scope", &scope, .hidden)
    field("RebootPart", &rebootPart, .hidden)
  }

  /// The group of entries that share a part of the file: those of one kind about one job or node.
  public var share: String { "\(kind.rawValue)/\(scope)/\(jobID.isEmpty ? nodeID : jobID)" }

  /// Combines two records of the same event.
  public func joined(with other: TimelineEntry) -> TimelineEntry {
    let (first, second) = other.at < at ? (other, self) : (self, other)
    switch kind {
    case .release, .outcome, .change, .node, .leader: return first
    case .crash, .move, .run, .problem, .watch, .trimmed:
      var both = kind == .problem && second.until > first.until ? second : first
      both.at = first.at
      both.until = max(until, other.until)
      both.count = max(count, other.count)
      if both.lines.isEmpty { both.lines = second.lines }
      return both
    }
  }

  /// Adds records of this key to the stored one, if there is one. A repetition counts only if it is later than all
  /// that were stored before, so that reading the log again counts nothing twice.
  public static func adding(_ records: [TimelineEntry], to stored: TimelineEntry?) -> TimelineEntry? {
    guard var whole = stored ?? records.first else { return nil }
    for record in records { whole = whole.joined(with: record) }
    if whole.kind.isCounted {
      whole.count = min(stored?.count ?? 0, 1 << 40) + records.count { $0.at > stored?.until ?? .min }
    }
    return whole
  }
}
