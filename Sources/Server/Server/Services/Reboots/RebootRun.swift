import Base
import Diagnostics
import Wire
import Workload

/// The record of the latest `nomad node reboot`. Any leader can continue the run from it.
struct RebootRun: Record, Hashable, Sendable, OwnRow {
  enum Status: String, WireEnum, Sendable {
    /// `stopped` waits for the operator, who makes it `running` or `cancelled`.
    case running, stopped, cancelled, complete
  }

  /// The phases of a host, in their order.
  enum Phase: String, WireEnum, Sendable {
    case waiting, moving, rebooting, returning, done
  }

  struct Host: Record, Hashable, Sendable {
    var id = "", name = ""
    var phase = Phase.waiting
    /// The boot that the run ends. This and the next two are noted when the host's turn begins.
    var bootID = ""
    var wasEligible = true
    /// The names of the voters on the host.
    var voters: [String] = []
    /// The IDs of the `MirrorSet`s that had an equal copy on the host, and must have one again after the boot.
    var mirrors: [String] = []
    /// The latest start of a task before the reboot, by the host's own clock.
    var lastStart = WallTime(unixNanoseconds: 0)
    /// When its turn began.
    var beganAt = WallTime(unixNanoseconds: 0)
    /// When the run ended; only in `earlier`.
    var endedAt = WallTime(unixNanoseconds: 0)

    mutating func declare(_ field: inout Fields) {
      field("ID", &id)
      field("Name", &name)
      field("Phase", &phase)
      field("BootID", &bootID)
      field("WasEligible", &wasEligible)
      field("Voters", &voters)
      field("Mirrors", &mirrors)
      field("LastStart", &lastStart)
      field("BeganAt", &beganAt)
      field("EndedAt", &endedAt)
    }
  }

  /// A task group, with a number that the list which has it explains.
  struct Group: Record, Hashable, Sendable {
    var job = JobKey(id: "")
    var name = ""
    var count = 0

    func has(_ allocation: Allocation) -> Bool { allocation.jobKey == job && allocation.groupName == name }

    mutating func declare(_ field: inout Fields) {
      field("Namespace", &job.namespace)
      field("JobID", &job.id)
      field("Name", &name)
      field("Count", &count)
    }
  }

  var id = ""
  var status = Status.running
  var isForAll = false
  /// Who has ordered the run; empty without ACLs.
  var author = ""
  var timeout = Interval.minutes(15)
  var hosts: [Host] = []
  /// The hosts of recent runs, which are not rebooted again unasked.
  var earlier: [Host] = []
  /// The groups on the current host, with how many instances served before its turn.
  var affected: [Group] = []
  /// The groups to spread in the end, with how many more moves each may take.
  var moved: [Group] = []
  /// What the run is doing, or why it has stopped.
  var text = ""
  /// What has not gone as it should, without stopping the run.
  var remarks: [String] = []
  var updatedAt = WallTime(unixNanoseconds: 0)

  var isOpen: Bool { status == .running || status == .stopped }
  /// The position of the host whose turn it is.
  var turn: Int? { hosts.firstIndex { $0.phase != .waiting && $0.phase != .done } }
  /// The argument with which the command continues this run.
  var target: String { isForAll ? "-all" : hosts.first?.name ?? "" }

  /// What the timeline needs to know of a node that this run has told to reboot.
  func reboot(of node: NodeID) -> TimelineScan.PlannedReboot? {
    let host = hosts.first { $0.id == "\(node)" && $0.phase != .waiting && $0.phase != .moving }
    guard let start = host?.beganAt, start.unixNanoseconds > 0 else { return nil }
    return TimelineScan.PlannedReboot(from: start, until: updatedAt + timeout, author: author)
  }

  mutating func end(as status: Status, _ text: String, at now: WallTime) {
    self.status = status
    self.text = text
    for var host in hosts where host.phase != .waiting && host.phase != .moving {
      host.endedAt = now
      earlier.removeAll { $0.id == host.id }
      earlier.append(host)
    }
  }

  mutating func declare(_ field: inout Fields) {
    field("ID", &id)
    field("Status", &status)
    field("All", &isForAll)
    field("Author", &author)
    field("Timeout", &timeout)
    field("Hosts", &hosts)
    field("Earlier", &earlier)
    field("Affected", &affected)
    field("Moved", &moved)
    field("Text", &text)
    field("Remarks", &remarks)
    field("UpdatedAt", &updatedAt)
  }
}

extension Node {
  var bootID: String { attribute(NodeIDTaken.bootAttribute) ?? "" }
}
