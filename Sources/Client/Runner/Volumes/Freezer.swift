import Base
import Glibc
import Reactor

/// Freezes the cgroups of tasks for a limited time. Blocks.
struct Freezer {
  private let groups: [String]

  private static let isUnified = ControlGroup.isUnified
  private static let control = isUnified ? "/cgroup.freeze" : "/freezer.state"
  private static let frozen = isUnified ? "1" : "FROZEN", thawed = isUnified ? "0" : "THAWED"
  /// Thaws when its input ends or the time is up, so even if this process is killed or hangs.
  private static let watchdog = #"trap '' TERM; timeout -s KILL "$1" cat; shift; for f; do echo "$0" >"$f"; done"#

  /// Each of `names` is a part of the name of a task's cgroup. Nil unless all of them have processes.
  init?(_ names: [String]) {
    var paths: Set<Substring> = []
    for process in FileTree.names(in: "/proc") where Int32(process) != nil {
      for line in (FileBytes.read("/proc/\(process)/cgroup") ?? "").split(separator: "\n") {
        let parts = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        if parts.count == 3, parts[1] == (Self.isUnified ? "" : "freezer") { paths.insert(parts[2]) }
      }
    }
    var groups: Set<String> = []
    for name in names {
      let found = paths.compactMap { path -> String? in
        let parts = path.split(separator: "/")
        // Podman's monitor has a cgroup with the container's ID too.
        let index = parts.firstIndex { $0.contains(name) && !$0.contains("conmon-") }
        return index.map {
          "/sys/fs/cgroup/" + (Self.isUnified ? "" : "freezer/") + parts[...$0].joined(separator: "/")
        }
      }
      if found.isEmpty { return nil }
      groups.formUnion(found)
    }
    self.groups = groups.sorted()
  }

  /// Runs `body` while the tasks are frozen, and returns the length of the pause. Throws unless they were frozen until
  /// its end. `body` gets a function that throws when the time is up. A task that was paused before stays paused.
  /// `remedy` goes before the advice to allow a longer pause.
  func freeze(within limit: Interval, remedy: String, _ body: (@escaping () throws -> Void) throws -> Void) throws
    -> Interval
  {
    guard !groups.isEmpty else {
      try body {}
      return .zero
    }
    let running: [String] = groups.filter { !Self.isFrozen($0) }
    let controls: [String] = running.map { $0 + Self.control }
    guard let (own, theirs) = ProgramRun.makeSocketPair() else { throw VolumeFailure(cannot: "create a socket") }
    let began = Loop.monotonicNow()
    let watchdog = try Subprocess(
      ["sh", "-c", Self.watchdog, Self.thawed, "\(limit.seconds)"] + controls, input: theirs, isDetached: true)
    defer {
      Self.thaw(running)
      for end in [own, theirs] { close(end) }
      _ = watchdog.wait(within: .seconds(5))
    }
    let advice: String =
      "within a pause of \(GoDuration.text(limit)); \(remedy)raise -max-pause of 'nomad volume backup enable'"
    let checkTime = {
      if Loop.monotonicNow() - began >= limit { throw VolumeFailure("the last changes were not copied " + advice) }
    }
    let isSettled = try Self.settle(until: began + limit, isFrozen: { running.allSatisfy(Self.isFrozen) }) { freezes in
      guard freezes else { return Self.thaw(running) }
      for path in controls where !FileBytes.overwriteInPlace(path, with: Array(Self.frozen.utf8)) {
        throw VolumeFailure(cannot: "pause a task with \(path)")
      }
    }
    guard isSettled else { throw VolumeFailure("a task did not freeze " + advice) }
    try body(checkTime)
    try checkTime()
    guard groups.allSatisfy(Self.isFrozen) else { throw VolumeFailure("a task was resumed too early; try again") }
    return Loop.monotonicNow() - began
  }

  /// Returns whether the groups were frozen before `end`. `order` tells the kernel to freeze them, or to thaw them.
  ///
  /// A process that waits in the kernel for a frozen one never freezes, as in an `exec` that must first end the other
  /// threads. So an attempt that stalls is undone. Each lasts twice as long as the last, to outlast a slow disk too.
  static func settle(until end: Instant, isFrozen: () -> Bool, order: (_ freezes: Bool) throws -> Void) throws -> Bool {
    var patience: Interval = .milliseconds(50)
    var retry: Instant = Loop.monotonicNow() + patience
    while !isFrozen() {
      guard Loop.monotonicNow() < end else { return false }
      if Loop.monotonicNow() >= retry {
        try order(false)
        usleep(UInt32(min(patience.seconds / 2, 1) * 1_000_000))
        patience = patience * 2
        retry = Loop.monotonicNow() + patience
      }
      try order(true)
      usleep(2000)
    }
    return true
  }

  private static func thaw(_ groups: [String]) {
    // This fails only for a group that is gone.
    for group in groups { _ = FileBytes.overwriteInPlace(group + control, with: Array(thawed.utf8)) }
  }

  private static func isFrozen(_ group: String) -> Bool {
    let lines = FileBytes.read(group + (isUnified ? "/cgroup.events" : control))?.split(separator: "\n") ?? []
    return lines.contains(isUnified ? "frozen 1" : "FROZEN")
  }
}
