import Base
import Client
import Glibc

/// Notices that dockerd has been down during one run of a container.
///
/// With live-restore, Docker 20.10.24 drops output when it stops, even after SIGTERM, and its log shows no gap.
struct DockerOutages {
  static let message = "The task's output may be missing lines: dockerd stopped or restarted while the container ran"

  private let socket: String
  /// The file that keeps `daemonRunID` for the next agent.
  private let record: String
  private var lastFailure: Instant?

  /// A failed `wait` request is retried every second, so failures that are closer than this belong to one outage.
  private static let outageGap = Interval.seconds(5)

  init(socket: String, record: String) {
    self.socket = socket
    self.record = record
  }

  /// Records the current run of dockerd. Must be called before the container starts. If the write fails, an
  /// outage is noticed only while an agent runs.
  func begin() { _ = FileBytes.truncateAndWrite(record, with: Array(daemonRunID.utf8)) }

  /// Records a failed `wait` request. Returns whether that begins an outage.
  mutating func handleFailedWait(at now: Instant) -> Bool {
    let isNew = lastFailure.map { now - $0 > Self.outageGap } ?? true
    lastFailure = now
    return isNew
  }

  /// Call it after a successful inspect request. Returns whether dockerd has restarted unnoticed, as while no agent
  /// ran.
  func handleInspection() -> Bool {
    let recorded = FileBytes.read(record) ?? ""
    guard recorded != daemonRunID else { return false }
    begin()
    return !recorded.isEmpty && lastFailure == nil
  }

  /// Identifies the current run of dockerd, whose API does not report its uptime. A socket that systemd holds outlives
  /// the engine, but the PID file, which by default lies beside the socket, does not.
  var daemonRunID: String {
    let times = [socket, "\(socket)/../docker.pid".canonicalPath].map { path -> String in
      var status = stat()
      guard unsafe stat(path, &status) == 0 else { return "none" }
      return "\(status.st_mtim.tv_sec).\(status.st_mtim.tv_nsec)"
    }
    return times.joined(separator: " ")
  }
}
