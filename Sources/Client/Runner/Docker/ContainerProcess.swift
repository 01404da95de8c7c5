import Base
import Reactor

/// The first process of a container, which shows whether the container runs while its engine is unreachable.
struct ContainerProcess: Hashable {
  let id: Int32
  /// The start time, which distinguishes the process from a later one with the same PID.
  let start: UInt64

  /// False only if the process is known to have ended.
  var isAlive: Bool {
    // An agent that is out of descriptors must not assume that its tasks are dead.
    guard let status = ProcessStatus(of: id) else { return FileTree.isDirectory("/proc/\(id)") }
    return status.start == start && !status.hasEnded
  }
}

extension ContainerProcess {
  /// Nil unless the process belongs to `container`. The engine's PIDs may be from another PID namespace.
  init?(_ id: Int32, of container: String) {
    guard let start = ProcessStatus(of: id)?.start,
      // A rootless container may have no cgroup, but the engine mounts files from a directory with its ID.
      ["cgroup", "mountinfo"].contains(where: { FileBytes.read("/proc/\(id)/\($0)")?.contains(container) == true })
    else { return nil }
    self.init(id: id, start: start)
  }
}

/// Calls back once when the first process of a container has ended.
final class ContainerProcessWatch {
  let process: ContainerProcess
  private let loop: Loop
  private let ended: () -> Void
  private var watch: ProcessWatch?
  private var timer: DelayedCall?

  /// The polling interval on a host that provides no pidfd for the process.
  private static let pollInterval = Interval.seconds(2)

  /// `ended` may be called at once.
  init(_ process: ContainerProcess, on loop: Loop, ended: @escaping () -> Void) {
    self.process = process
    self.loop = loop
    self.ended = ended
    watch = ProcessWatch(process.id, start: process.start, on: loop, ended: ended)
    if watch == nil { poll() }
  }

  func close() {
    watch?.close()
    timer?.cancel()
  }

  private func poll() {
    guard process.isAlive else { return ended() }
    timer = DelayedCall(on: loop, after: Self.pollInterval) { [weak self] in self?.poll() }
  }
}
