import Base
import Wire
import Workload

/// A problem that needs an operator's attention: what is wrong, why, and what to do. The text contains no relative
/// times, so it does not go stale.
public struct Diagnostic: Record, Hashable, Sendable {
  /// The kind of problem; docs/internals/page.md says when each is reported.
  public enum Kind: String, WireEnum, Sendable {
    case forming, unreachable, unplaced, crashing, stalled, canary
    case noLeader = "no-leader"
    case serverDown = "server-down"
    case serverStalled = "server-stalled"
    case serverDiskFull = "server-disk-full"
    case serverCopied = "server-copied"
    case alertsMissing = "alerts-missing"
    /// A server was started from a copy of a disk, and the server that was copied runs too.
    case originalRunning = "original-running"
    case authorityExpiring = "ca-expiring"
    case certificateExpiring = "certificate-expiring"
    case renewalFailing = "renewal-failing"
    case tokenExpiring = "token-expiring"
    case rotationUnfinished = "rotation-unfinished"
    case secretUnused = "secret-unused"
    case auditLogFailing = "audit-log-failing"
    case replicationFailing = "replication-failing"
    case snapshotsFailing = "snapshots-failing"
    case noNodes = "no-nodes"
    case nodeDown = "node-down"
    /// A node has not connected since the cluster was restored from a snapshot.
    case nodeAwaited = "node-awaited"
    case nodeDraining = "node-draining"
    case nodeIneligible = "node-ineligible"
    case rebooting
    case rebootStopped = "reboot-stopped"
    case driverUnhealthy = "node-driver-unhealthy"
    case diskFull = "node-disk-full"
    case memoryFull = "node-memory-full"
    case networkBroken = "node-network-broken"
    case connectionRefused = "connection-refused"
    case notSeparated = "not-separated"
    case backupFailing = "backup-failing"
    case backupOld = "backup-old"
    case serviceUnhealthy = "service-unhealthy"
    case checksFailing = "checks-failing"
    case containerPaused = "container-paused"
    case templateIncomplete = "template-incomplete"
    case instancesUnknown = "instances-unknown"
    case outOfMemory = "out-of-memory"
    case siteDown = "site-down"
    case volumeChanged = "volume-changed"
    case unkeptFolder = "unkept-folder"
    case volumeHeld = "volume-held"
    case volumeLost = "volume-lost"
    case volumeDiverged = "volume-diverged"
    case singleCopy = "volume-single-copy"
    case stepsUndone = "steps-undone"
    case volumeBackupFailing = "volume-backup-failing"
    case volumeBackupOld = "volume-backup-old"
    case snapshotsMissing = "volume-snapshots-missing"
    case repositoryReadOnly = "repository-read-only"
    case repositoryShared = "repository-shared"
    case recordUnreadable = "record-unreadable"
    case runsFailed = "runs-failed"
    case runsMissed = "runs-missed"
    case runsBlocked = "runs-blocked"
    case runOverdue = "run-overdue"
    case deploymentFailed = "deployment-failed"
    case deploymentStuck = "deployment-stuck"
    /// An instance takes long to become healthy, but its `healthy_deadline` has not passed.
    case deploymentWaiting = "deployment-waiting"
    case deploymentPaused = "deployment-paused"
    case ingressAddress = "ingress-address"
    case ingressCertificate = "ingress-certificate"
    case ingressErrors = "ingress-errors"
    case ingressRefused = "ingress-refused"
    case ingressShared = "ingress-shared"
    case ingressUnmonitored = "ingress-unmonitored"
    case ingressUnreachable = "ingress-unreachable"

    var isAboutServers: Bool {
      [.forming, .unreachable, .noLeader, .serverDown, .serverStalled, .serverDiskFull, .serverCopied, .alertsMissing]
        .contains(self)
    }
  }

  /// An error keeps something from running, a warning may soon, and a notice waits for a decision or for time to pass.
  public enum Severity: String, WireEnum, Sendable {
    case error, warning, notice

    /// The sort order: 0 is the most severe.
    var rank: Int { self == .error ? 0 : self == .warning ? 1 : 2 }
  }

  /// A button in the web UI, and the equivalent CLI command.
  public struct Action: Record, Hashable, Sendable {
    /// The operation that the button performs on the diagnostic's job, allocation, deployment or node.
    public enum Kind: String, WireEnum, Sendable {
      case servers, node, enable, edit, logs, restart, reschedule, allocation, diff, promote, fail, revert, resume
      case volume
      case stopDrain = "stop-drain"
      case runNow = "run-now"
      case stopRun = "stop-run"
    }

    public var kind = Kind.logs
    /// The text on the button.
    public var label = ""
    /// Quoted for a shell.
    public var command = ""
    /// The job version, for `diff` and `revert`.
    public var version: UInt64 = 0

    public init() {}

    init(_ kind: Kind, _ label: String, _ command: String, version: UInt64 = 0) {
      self.kind = kind
      self.label = label
      self.command = command
      self.version = version
    }

    public mutating func declare(_ field: inout Fields) {
      field("Kind", &kind)
      field("Label", &label)
      field("Command", &command)
      field("Version", &version)
    }
  }

  public var kind = Kind.crashing
  public var severity = Severity.error
  /// The name of the job or the node, or `Cluster`.
  public var subject = ""
  /// What is wrong, why, and what to do. Only the first is never empty.
  public var summary = "", cause = "", remedy = ""
  /// When the problem began, in Unix milliseconds; 0 if that is not known.
  public var since: Int64 = 0
  /// The event that happens automatically at `nextAt`, such as `Next try`; empty for nothing.
  public var next = ""
  /// When `next` happens, in Unix milliseconds; 0 for never.
  public var nextAt: Int64 = 0
  /// The task's last log lines. Servers do not know them; the agent that serves the overview asks the node.
  public var lines: [String] = []
  /// Log lines from before this time are about something else. In Unix milliseconds by the node's clock.
  public var linesSince: Int64 = 0
  /// Identifies one run of the task, so that `lines` is fetched again after each. Empty if the task never ran.
  public var taskRunKey = ""
  /// The objects that the diagnostic is about; each is empty if it does not apply.
  public var namespace = "", jobID = "", group = "", allocationID = "", task = "", deploymentID = "", nodeID = ""
  /// The volume that the diagnostic is about; empty for none.
  public var volumeID = ""
  /// The periodic child job that the diagnostic is about; empty for none.
  public var childID = ""
  /// The keys (`web@default`) of further jobs that have the same problem, and no diagnostic of their own for it.
  public var otherAffectedJobs: [String] = []
  /// The actions offered to the operator; may be empty.
  public var actions: [Action] = []
  /// Whether the remedy needs access to the namespace of the ingress. This is not sent.
  var needsOperator = false
  /// The subcommand that releases the job again, and its options, quoted for a shell. This is not sent.
  var releaseWords = ["job run"]
  /// The IDs of the volumes that the job lacks because their host is down, and a host that could take them. These are
  /// not sent.
  var strandedVolumes: [String] = []
  var liveHost: String = ""

  /// Identifies the problem, and stays the same for as long as the problem lasts.
  public var key: String {
    // The failing checks of a group are one problem, whichever task is shown for them.
    let task = kind == .checksFailing ? "" : self.task
    return ([kind.rawValue] + (jobID.isEmpty ? [nodeID, volumeID] : [namespace, jobID, group, task])).filter {
      !$0.isEmpty
    }
    .joined(separator: "/")
  }

  public init() {}

  init(_ kind: Kind, _ severity: Severity, _ subject: String, _ summary: String) {
    self.kind = kind
    self.severity = severity
    self.subject = subject
    self.summary = summary
  }

  public static var fieldOptions: FieldOptions { .neverNil }

  public mutating func declare(_ field: inout Fields) {
    field.derived("Key", key)
    field("Kind", &kind)
    field("Severity", &severity)
    field("Subject", &subject)
    field("Summary", &summary)
    field("Cause", &cause)
    field("Remedy", &remedy)
    field("Since", &since)
    field("Next", &next)
    field("NextAt", &nextAt)
    field("Lines", &lines)
    field("LinesSince", &linesSince, .hidden)
    field("Run", &taskRunKey, .hidden)
    field("Namespace", &namespace)
    field("JobID", &jobID)
    field("Group", &group)
    field("AllocationID", &allocationID)
    field("Task", &task)
    field("DeploymentID", &deploymentID)
    field("NodeID", &nodeID)
    field("VolumeID", &volumeID, .omitEmpty)
    field("ChildID", &childID)
    field("Alike", &otherAffectedJobs)
    field("Actions", &actions)
  }

  /// Sets `next` and `nextAt`, unless there is no time.
  mutating func setNextEvent(_ event: String, at time: WallTime?) {
    guard let time, time.unixMilliseconds > 0 else { return }
    next = event
    nextAt = time.unixMilliseconds
  }

  /// `nomad WORDS [-namespace=NAME] ARGUMENTS`, for this diagnostic's job. `words` may end with options.
  func command(_ words: String, _ arguments: String...) -> String {
    let scope = namespace.isEmpty || namespace == "default" ? [] : ["-namespace=" + namespace.forShell]
    let endOfOptions = arguments.first?.hasPrefix("-") == true ? ["--"] : []
    return (["nomad", words] + scope + endOfOptions + arguments.map(\.forShell)).joined(separator: " ")
  }
}

extension [Diagnostic] {
  /// Diagnostics with the same text are merged once there are this many.
  private static let mergeThreshold = 3

  /// Merges diagnostics with the same text, keeping the order. Tasks that have run are not merged, because only their
  /// logs tell why each has ended.
  var mergingDuplicates: [Diagnostic] {
    func mergeKey(_ diagnostic: Diagnostic) -> [String]? {
      guard [.unplaced, .stalled, .crashing].contains(diagnostic.kind), diagnostic.taskRunKey.isEmpty else {
        return nil
      }
      return [
        diagnostic.kind.rawValue, diagnostic.severity.rawValue, diagnostic.summary, diagnostic.cause, diagnostic.remedy,
      ]
    }
    var positions: [[String]: [Int]] = [:]
    for (position, diagnostic) in enumerated() {
      if let words = mergeKey(diagnostic) { positions[words, default: []].append(position) }
    }
    return enumerated().compactMap { position, diagnostic in
      guard let same = mergeKey(diagnostic).flatMap({ positions[$0] }), same.count >= Self.mergeThreshold else {
        return diagnostic
      }
      guard position == same[0] else { return nil }
      let others = same.map { self[$0] }.filter { ($0.namespace, $0.jobID) != (diagnostic.namespace, diagnostic.jobID) }
      var merged = diagnostic
      merged.otherAffectedJobs = Set(others.map { $0.jobID + "@" + $0.namespace }).sorted()
      guard !merged.otherAffectedJobs.isEmpty else { return merged }
      let names = merged.otherAffectedJobs.map { $0.hasSuffix("@default") ? String($0.dropLast("@default".count)) : $0 }
      merged.cause = sentences(diagnostic.cause, "The same holds for \(listed(names)).")
      merged.otherAffectedJobs = [String](merged.otherAffectedJobs.prefix(Overview.rowsMax))
      return merged
    }
  }
}
