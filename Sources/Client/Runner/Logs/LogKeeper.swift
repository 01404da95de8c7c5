import Base
import Client
import History
import Reactor
import Workload

/// Owns the `KeptLogs`, and searches them together with the logs of present allocations. The work runs off the loop.
public final class LogKeeper {
  /// The allocations that have a directory.
  public var present: () -> [LoggedAllocation] = { [] }
  var warn: (String) -> Void = { _ in }

  private struct Waiting {
    let search: LogSearch
    let since: Instant
    let answer: NodeHandlers.Completion<LogPage>
  }

  private let settings: RunnerSettings
  private let loop: Loop
  private let steps = SerialSteps()
  private var kept: KeptLogs
  private var isLoaded = false
  /// Those that are no longer `present`, and not yet in `kept`.
  private var arriving: [AllocationID: LoggedAllocation] = [:]
  private var waiting: [Waiting] = []
  private var searching: [JobKey] = []

  /// A job has one search at a time, so that the other thread is free for everybody else.
  private static let searchesMax = 2
  private static let waitingPerNamespaceMax = 16
  /// After this long, the server is about to give up.
  private static let waitMax = Interval.seconds(10)

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.settings = settings
    self.loop = loop
    kept = KeptLogs(allocations: settings.allocations)
    change { kept in
      kept.load()
    } then: { [unowned self] in
      isLoaded = true
      startSearches()
    }
  }

  /// Takes the logs out of the allocation's directory.
  func keep(_ allocation: LoggedAllocation, completion: @escaping () -> Void) {
    arriving[allocation.id] = allocation
    change { [now = loop.wall] in
      $0.keep(allocation, at: now)
    } then: { [unowned self] in
      arriving[allocation.id] = nil
      completion()
    }
  }

  /// Deletes logs that are too old, or for which there is no room. Call it every few seconds.
  func check() {
    if !steps.isRunning, !kept.entries.isEmpty { change({ _ in nil }, then: {}) }
  }

  func close() {
    steps.close()
    waiting = []
  }

  /// `work` may return a warning. The limits are enforced after it.
  private func change(_ work: @escaping @Sendable (inout KeptLogs) -> String?, then finish: @escaping () -> Void) {
    steps.enqueue { [self] in
      let (bytesMax, oldest) = (settings.keptLogs.bytesMax, loop.wall - settings.keptLogs.retention)
      loop.submitWork(in: .disk) { [before = kept] () -> (KeptLogs, String?) in
        var kept = before
        let warning = work(&kept)
        kept.trim(to: min(bytesMax, kept.allowance), oldest: oldest)
        return (kept, warning)
      } completion: { [self] result in
        guard steps.isRunning else { return }
        kept = result.0
        if let warning = result.1 { warn(warning) }
        finish()
        steps.next()
      }
    }
  }

  // MARK: Searches

  /// Serves `NodeCall.searchLogs`.
  public func search(_ search: LogSearch, answer: @escaping NodeHandlers.Completion<LogPage>) {
    guard waiting.count(where: { $0.search.job.namespace == search.job.namespace }) < Self.waitingPerNamespaceMax else {
      return answer(.failure(Self.busy))
    }
    waiting.append(Waiting(search: search, since: loop.now, answer: answer))
    startSearches()
  }

  private static let busy = NodeFailure.refused("it is busy with other searches; try again")

  private func startSearches() {
    while isLoaded, searching.count < Self.searchesMax, let index = nextInTurn() {
      let next = waiting.remove(at: index)
      if loop.now - next.since > Self.waitMax { next.answer(.failure(Self.busy)) } else { start(next) }
    }
  }

  /// A namespace that has a search under way lets the others go first.
  private func nextInTurn() -> Int? {
    waiting.firstIndex { next in !searching.contains { $0.namespace == next.search.job.namespace } }
      ?? waiting.firstIndex { !searching.contains($0.search.job) }
  }

  private func start(_ next: Waiting) {
    let search = next.search
    let present = (present() + arriving.values).filter(search.covers)
    searching.append(search.job)
    loop.submitWork(in: .replies) { [kept, allocations = settings.allocations] in
      LogScan.run(search, present: present, in: allocations, kept: kept)
    } completion: { [self] result in
      searching.removeAll { $0 == search.job }
      next.answer(result)
      startSearches()
    }
  }
}
