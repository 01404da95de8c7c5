import Base
import CLibUV
import CSystem
import Glibc
import Lanes

/// The only thread of the process that owns sockets and protocol state machines: a libuv loop with one deadline,
/// signals, a mailbox for other threads and a thread pool for blocking work.
///
/// Call `init`, then add listeners and `watchSignals`, then `run`, and finally `shutDown`. Call everything on the
/// thread that runs the loop; only `mailbox` may be used from other threads.
@safe public final class Loop {
  let raw: UnsafeMutablePointer<uv_loop_t>
  /// Sends closures to this loop from any thread.
  public let mailbox: LoopMailbox

  private var deadlineTimer: LoopTimer?
  private var runLimitTimer: LoopTimer?
  /// libuv runs this handle just before it waits for I/O. That ends a turn, which is one iteration of the loop.
  private let prepare: UnsafeMutablePointer<uv_prepare_t>
  private let idle: UnsafeMutablePointer<uv_idle_t>
  private var signals: [UnsafeMutablePointer<uv_signal_t>] = unsafe []

  private var cachedNow = Instant.start
  private var cachedWall = WallTime(unixNanoseconds: 0)
  private var isClockStale = true
  private(set) var turnCount = 0

  private var delegateWhileRunning: (any LoopDelegate)?
  /// The check of `run(_:within:until:)`.
  private var afterTurn: (() -> Void)?
  private var postponed: [() -> Void] = []
  private var shutDownHooks: [(owner: ObjectIdentifier?, run: () -> Void)] = []
  private var isShutDown = false
  var lanes = LaneQueue<PoolRequest>()
  /// The work that libuv has been given and has not finished, for `shutDown`.
  var work: [ObjectIdentifier: PoolRequest] = [:]
  /// Number of unfinished blocking jobs and name lookups.
  public var pendingWork: Int { lanes.count }

  /// Also makes the process ignore SIGPIPE. Throws if libuv cannot create a loop.
  public init() throws(LoopError) {
    unsafe raw = UnsafeMutablePointer<uv_loop_t>.allocate(capacity: 1)
    let code = unsafe uv_loop_init(raw)
    guard code == 0 else {
      unsafe raw.deallocate()
      throw LoopError(code, "cannot create an event loop")
    }
    unsafe mailbox = LoopMailbox(on: raw)
    unsafe prepare = allocateHandle(uv_prepare_t.self)
    unsafe idle = allocateHandle(uv_idle_t.self)
    csystem_ignore_broken_pipes()
    unsafe raw.pointee.data = Unmanaged.passUnretained(self).toOpaque()
    unsafe uv_prepare_init(raw, prepare)
    unsafe uv_idle_init(raw, idle)
    unsafe uv_prepare_start(prepare) { unsafe Loop.of($0!.pointee.loop) { $0.endTurn() } }
    // The mailbox keeps `run` from returning; these internal handles must not.
    unsafe uv_unref(asHandle(prepare))
    deadlineTimer = unsafe LoopTimer(on: raw) { [unowned self] in
      isClockStale = true
      delegateWhileRunning?.deadlineReached()
    }
    // This timer only wakes the loop, so that a time limit is checked.
    runLimitTimer = unsafe LoopTimer(on: raw) {}
    runLimitTimer?.unreference()
  }

  deinit { precondition(isShutDown, "a loop must be shut down before it is released: libuv still uses its memory") }

  // MARK: Running

  /// Delivers events until `stop` is called. The delegate is retained only while this runs.
  public func run(_ delegate: any LoopDelegate) {
    precondition(delegateWhileRunning == nil && !isShutDown)
    delegateWhileRunning = delegate
    unsafe uv_run(raw, UV_RUN_DEFAULT)
    delegateWhileRunning = nil
  }

  /// Delivers events until `condition` holds, which is checked at the end of every turn, or until `limit` has passed.
  /// Returns whether the condition held. It must depend on events of this loop, because nothing else wakes it.
  public func run(_ delegate: any LoopDelegate, within limit: Interval, until condition: () -> Bool) -> Bool {
    if condition() { return true }
    let end = Self.monotonicNow() + limit
    var isFulfilled = false
    withoutActuallyEscaping(condition) { condition in
      afterTurn = { [unowned self] in
        isFulfilled = condition()
        if isFulfilled || Self.monotonicNow() >= end { stop() }
      }
      runLimitTimer?.arm(end)
      run(delegate)
      runLimitTimer?.arm(nil)
      afterTurn = nil
    }
    return isFulfilled
  }

  /// Makes `run` return at the end of this turn.
  public func stop() { unsafe uv_stop(raw) }

  var delegate: (any LoopDelegate)? { delegateWhileRunning }

  /// Runs `body` in this turn or the next, before `turnEnded`, and never inside the caller. Used for events detected
  /// while the owner is calling us.
  func postpone(_ body: @escaping () -> Void) {
    postponed.append(body)
    guard postponed.count == 1 else { return }
    // An active idle handle also keeps the loop from waiting.
    unsafe uv_idle_start(idle) { unsafe Loop.of($0!.pointee.loop) { $0.runPostponed() } }
  }

  private func runPostponed() {
    let bodies = postponed
    postponed.removeAll(keepingCapacity: true)
    unsafe uv_idle_stop(idle)
    for body in bodies { body() }
  }

  private func endTurn() {
    delegateWhileRunning?.turnEnded()
    afterTurn?()
    turnCount += 1
    isClockStale = true
  }

  // MARK: Time

  /// The monotonic clock, read once per turn, or when `moment` was last read.
  public var now: Instant {
    refreshClocks()
    return cachedNow
  }

  /// The wall clock, read together with `now`.
  public var wall: WallTime {
    refreshClocks()
    return cachedWall
  }

  /// Both clocks, read at every access. A leader's lease is checked against this, because the process may have been
  /// suspended since the turn began. A message is thus never stamped with a time before its arrival.
  public var moment: Moment {
    isClockStale = true
    refreshClocks()
    return Moment(instant: cachedNow, wall: cachedWall)
  }

  /// Calls `deadlineReached` once, at or up to a millisecond after `deadline`. Replaces the previous deadline; `nil`
  /// cancels it. Cheap if nothing changes.
  public func setDeadline(_ deadline: Instant?) { deadlineTimer?.arm(deadline) }

  private func refreshClocks() {
    guard isClockStale else { return }
    isClockStale = false
    cachedNow = Self.monotonicNow()
    cachedWall = Self.wallNow()
  }

  /// Reads the monotonic clock, which keeps running while the host is suspended, as the clocks of its peers do.
  public static func monotonicNow() -> Instant {
    var time = timespec()
    unsafe clock_gettime(CLOCK_BOOTTIME, &time)
    return Instant(nanoseconds: Int64(time.tv_sec) &* 1_000_000_000 &+ Int64(time.tv_nsec))
  }

  /// Converts `instant` to libuv's clock, which stops while the host is suspended; never too early.
  static func libuvTime(of instant: Instant) -> Instant {
    let now = monotonicNow()
    return Instant(nanoseconds: Int64(clamping: uv_hrtime())) + (instant - now)
  }

  /// The wall clock, for code outside of a loop.
  public static func wallNow() -> WallTime {
    var time = timespec()
    unsafe clock_gettime(CLOCK_REALTIME, &time)
    return WallTime(unixNanoseconds: Int64(time.tv_sec) &* 1_000_000_000 &+ Int64(time.tv_nsec))
  }

  /// A seed for `RandomSource` from the operating system's generator.
  public static func randomSeed() throws(LoopError) -> UInt64 {
    var seed: UInt64 = 0
    let code = unsafe uv_random(nil, nil, &seed, MemoryLayout<UInt64>.size, 0, nil)
    guard code == 0 else { throw LoopError(code, "cannot read random bytes") }
    return seed
  }

  // MARK: Signals

  /// From now on, reports these signals as events instead of letting them end the process.
  public func watchSignals(_ wanted: [LoopSignal] = LoopSignal.allCases) throws(LoopError) {
    for signal in wanted {
      let handle = unsafe allocateHandle(uv_signal_t.self)
      unsafe uv_signal_init(raw, handle)
      let code = unsafe uv_signal_start(
        handle,
        { handle, number in
          unsafe Loop.of(handle!.pointee.loop) { loop in
            if let signal = LoopSignal(number: number) { loop.delegateWhileRunning?.signal(signal) }
          }
        }, signal.number)
      guard code == 0 else {
        unsafe closeHandle(handle)
        throw LoopError(code, "cannot watch signal \(signal.number)")
      }
      unsafe signals.append(handle)
    }
  }

  // MARK: Shutting down

  /// Runs `hook` at the start of `shutDown`.
  func atShutDown(for owner: AnyObject? = nil, _ hook: @escaping () -> Void) {
    shutDownHooks.append((owner.map { ObjectIdentifier($0) }, hook))
  }

  func removeShutDownHooks(of owner: ObjectIdentifier) { shutDownHooks.removeAll { $0.owner == owner } }

  /// Closes every handle, cancels blocking work that has not started, waits up to `limit` for work that has, and frees
  /// the loop. Cancelled work is never completed. Returns false if work took longer than the limit (a name server that
  /// does not answer). The loop's own memory then stays allocated, which is harmless in a process that is about to
  /// exit.
  @discardableResult public func shutDown(within limit: Interval = .seconds(5)) -> Bool {
    guard !isShutDown else { return true }
    isShutDown = true
    while !shutDownHooks.isEmpty { shutDownHooks.removeFirst().run() }
    lanes.removeWaiting()
    for request in work.values { request.cancel() }
    mailbox.close()
    deadlineTimer?.close()
    // swift-format-ignore
    for unsafe signal in unsafe signals { unsafe closeHandle(signal) }
    unsafe signals = []
    unsafe closeHandle(prepare)
    unsafe closeHandle(idle)
    postponed = []

    let end = Self.monotonicNow() + limit
    while unsafe uv_loop_alive(raw) != 0, Self.monotonicNow() < end {
      runLimitTimer?.arm(end)
      unsafe uv_run(raw, UV_RUN_ONCE)
    }
    runLimitTimer?.close()
    unsafe uv_run(raw, UV_RUN_NOWAIT)
    deadlineTimer = nil
    runLimitTimer = nil
    guard unsafe uv_loop_close(raw) == 0 else {
      for request in work.values { request.abandon() }
      return false
    }
    unsafe raw.deallocate()
    return true
  }

  private static func of(_ raw: UnsafeMutablePointer<uv_loop_t>, _ body: (Loop) -> Void) {
    unsafe Unmanaged<Loop>.fromOpaque(raw.pointee.data)._withUnsafeGuaranteedRef { body($0) }
  }
}

extension LoopSignal {
  var number: Int32 {
    switch self {
    case .interrupt: SIGINT
    case .terminate: SIGTERM
    case .hangUp: SIGHUP
    case .userOne: SIGUSR1
    }
  }

  init?(number: Int32) {
    guard let signal = Self.allCases.first(where: { $0.number == number }) else { return nil }
    self = signal
  }
}
