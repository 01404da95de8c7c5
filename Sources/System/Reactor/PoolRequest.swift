import Base
import CLibUV
import Glibc
import Lanes

/// One request on libuv's thread pool. The loop keeps track of it until it completes.
class PoolRequest {
  unowned let loop: Loop
  private let lane: WorkLane
  private var isWanted = true

  init(in lane: WorkLane, on loop: Loop) {
    self.lane = lane
    self.loop = loop
  }

  /// Calls `start` as soon as the lane has a thread.
  func submit() {
    loop.lanes.append(self, to: lane)
    loop.startNextRequest()
  }

  /// Hands the request to libuv.
  func start() {}

  /// Ends the request; returns true if its completion should run.
  func end() -> Bool {
    guard isWanted else { return false }
    loop.work[ObjectIdentifier(self)] = nil
    loop.lanes.finish(in: lane)
    loop.startNextRequest()
    return true
  }

  func cancel() {}

  /// Drops the completion, because the loop is shutting down while the pool is still running this request.
  func abandon() { isWanted = false }
}

/// A closure for a pool thread, and one for the loop's thread that receives the result of the first.
@safe private final class BlockingWork<Value: Sendable>: PoolRequest {
  let request: UnsafeMutablePointer<uv_work_t>
  var body: (@Sendable () -> Value)?
  let completion: (Value) -> Void
  var value: Value?

  init(
    in lane: WorkLane, on loop: Loop, _ body: @escaping @Sendable () -> Value, _ completion: @escaping (Value) -> Void
  ) {
    unsafe request = allocateHandle(uv_work_t.self)
    self.body = body
    self.completion = completion
    super.init(in: lane, on: loop)
  }

  deinit { unsafe request.deallocate() }

  override func start() { unsafe WorkTicket(self).queue(request, on: loop) }

  override func cancel() {
    unsafe uv_cancel(UnsafeMutableRawPointer(request).assumingMemoryBound(to: uv_req_t.self))
  }
}

/// Called by the C callbacks of `uv_queue_work`, which cannot refer to generic classes.
private protocol WorkSteps: PoolRequest {
  func perform()
  func complete(_ status: Int32)
}

extension BlockingWork: WorkSteps {
  /// Runs `body` and releases its captures on the pool's thread, because freeing a large state is slow.
  func perform() { value = body.take()?() }

  func complete(_ status: Int32) {
    guard end(), status == 0, let value else { return }
    completion(value)
  }
}

/// Carries the existential through libuv's `void *`.
private final class WorkTicket {
  let steps: any WorkSteps
  init(_ steps: any WorkSteps) { self.steps = steps }

  func queue(_ request: UnsafeMutablePointer<uv_work_t>, on loop: Loop) {
    unsafe request.pointee.data = Unmanaged.passRetained(self).toOpaque()
    // Fails only if there is no callback.
    unsafe uv_queue_work(
      loop.raw, request,
      { request in
        unsafe Unmanaged<WorkTicket>.fromOpaque(request!.pointee.data)._withUnsafeGuaranteedRef { $0.steps.perform() }
      },
      { request, status in
        let ticket = unsafe Unmanaged<WorkTicket>.fromOpaque(request!.pointee.data).takeRetainedValue()
        ticket.steps.complete(status)
      })
  }
}

extension Loop {
  /// Starts libuv's pool with the threads that `WorkLane` shares out, unless it already runs. Call it while no other
  /// thread reads the environment.
  public func startPool() {
    // libuv reads the variable once. It is then restored, because tasks inherit the environment and may use libuv too.
    let name = "UV_THREADPOOL_SIZE"
    let inherited = unsafe getenv(name).map { unsafe String(cString: $0) }
    unsafe setenv(name, "\(WorkLane.threadCount)", 1)
    submitWork(in: .disk, {}, completion: { _ in })
    if let inherited { unsafe setenv(name, inherited, 1) } else { unsafe unsetenv(name) }
  }

  /// Runs `body` on libuv's pool once `lane` has a thread, and then `completion` with its result on the loop. Work
  /// cancelled by `shutDown` never completes. libuv takes care of memory ordering between the two threads.
  public func submitWork<Value: Sendable>(
    in lane: WorkLane, _ body: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void
  ) {
    BlockingWork(in: lane, on: self, body, completion).submit()
  }

  fileprivate func startNextRequest() {
    guard let request = lanes.startNext() else { return }
    work[ObjectIdentifier(request)] = request
    request.start()
  }
}
