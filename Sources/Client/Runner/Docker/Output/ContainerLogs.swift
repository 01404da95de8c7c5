import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Copies one container's output into the task's log files, beginning where an earlier process has stopped.
protocol ContainerLogs: AnyObject {
  /// The container has exited. Calls back, possibly at once, when its last output has been copied.
  func drain(then next: @escaping () -> Void)
  /// No callback follows.
  func close()
}

/// Follows the engine's log files. This works even while the engine is down.
final class LogFileFollower: ContainerLogs {
  private let files: EngineLogFiles
  private let changes: DirectoryChanges
  private let loop: Loop
  private var watch: Int32?
  private var timer: DelayedCall?
  private var onDrained: (() -> Void)?

  /// The pause after a copy, which lets a busy container's output accumulate into larger batches.
  private static let batchPause = Interval.milliseconds(10)
  /// The polling interval on a host that has no inotify watches left.
  private static let pollInterval = Interval.milliseconds(200)

  init(_ files: EngineLogFiles, _ changes: DirectoryChanges, on loop: Loop) {
    self.files = files
    self.changes = changes
    self.loop = loop
    copy()
  }

  func drain(then next: @escaping () -> Void) {
    onDrained = next
    copy()
  }

  func close() {
    timer?.cancel()
    onDrained = nil
    if let watch = watch.take() { changes.cancel(watch) }
  }

  /// Copies one batch per turn of the loop. `isBehind` is true if the previous turn also copied a batch.
  private func copy(isBehind: Bool = false) {
    timer?.cancel()
    if files.copy() { return copy(after: .zero, isBehind: true) }
    if let next = onDrained {
      close()
      return next()
    }
    if isBehind { return copy(after: Self.batchPause) }
    guard watch == nil else { return }
    watch = changes.awaitChange(in: files.directory) { [weak self] in
      self?.watch = nil
      self?.copy()
    }
    // Something may have been written before the watch began. Without its directory, the container is gone.
    if watch != nil {
      copy()
    } else if FileTree.isDirectory(files.directory) {
      copy(after: Self.pollInterval)
    }
  }

  private func copy(after pause: Interval, isBehind: Bool = false) {
    timer = DelayedCall(on: loop, after: pause) { [weak self] in self?.copy(isBehind: isBehind) }
  }
}

/// Follows a log through the engine's API, for a log driver without files, and for files that the agent cannot access.
///
/// Output that the engine rotates away before sending it is silently lost.
final class LogAPIFollower: ContainerLogs {
  private let source: LogSource
  private let output: ContainerOutput
  private let engine: DockerEngine
  private let loop: Loop
  private var frames: EngineLogFrames
  /// Nil between two responses.
  private var request: EndpointRequest?
  private var timer: DelayedCall?
  private var onDrained: (() -> Void)?
  private var hasReceived = false
  private var isRefused = false
  /// The number of requests without a response since the container exited.
  private var failureCount = 0

  private static let retryPause = Interval.seconds(1)
  private static let failuresMax = 30
  /// For how long a response may be silent after the container has exited.
  private static let silenceMax = Interval.seconds(5)

  init(_ source: LogSource, to output: ContainerOutput, _ engine: DockerEngine, on loop: Loop) {
    self.source = source
    self.output = output
    self.engine = engine
    self.loop = loop
    frames = EngineLogFrames(position: output.position, isDocker: source.mayRepeat)
    sendRequest(follows: true)
  }

  /// When a container exits, Docker 20.10.24 may end the response without the last lines. So the log is requested once
  /// more.
  func drain(then next: @escaping () -> Void) {
    onDrained = next
    if isRefused { return finish() }
    if request == nil { sendRequest(follows: false) } else { watchSilence(follows: true) }
  }

  func close() {
    request?.cancel()
    timer?.cancel()
    onDrained = nil
  }

  private func sendRequest(follows: Bool) {
    timer?.cancel()
    // The output of a terminal has no frames. So it has no timestamps, and is resumed from the time at which the last
    // bytes arrived. That works because the engine uses the same clock.
    let arrival = WallTime(unixNanoseconds: output.position.first ?? 0)
    let since =
      source.hasTerminal
      ? "\(arrival.unixSeconds).\(arrival.nanosecondOfSecond.digits(9))" : "\(frames.beginResponse())&timestamps=1"
    let path = "/containers/\(source.container)/logs?follow=\(follows ? 1 : 0)&stderr=1&stdout=1&since=\(since)"
    request = engine.sendRequest("GET", path, within: nil, stream: { [weak self] in self?.take($0) }) { [weak self] in
      self?.ended($0.failure, follows: follows)
    }
    if onDrained != nil { watchSilence(follows: follows) }
  }

  private func take(_ bytes: [UInt8]) {
    hasReceived = true
    guard source.hasTerminal else {
      let batch = frames.take(bytes)
      return output.write(batch, upTo: frames.position)
    }
    let now = loop.moment.wall.unixNanoseconds
    output.write(ContainerOutput.Batch(output: bytes), upTo: EngineLogFrames.position(after: now))
  }

  private func ended(_ failure: HTTPRequestFailure?, follows: Bool) {
    request = nil
    timer?.cancel()
    if let failure, !failure.isUnanswered {
      isRefused = true
      // These statuses mean that the container has been removed or is being removed.
      if ![404, 409].contains(failure.status) {
        output.writeNotice("the engine did not return this container's output: \(failure.text)", upTo: output.position)
      }
      return finish()
    }
    if onDrained != nil {
      if failure == nil { return follows ? sendRequest(follows: false) : finish() }
      failureCount += 1
      guard failureCount < Self.failuresMax else {
        output.writeNotice("output may be missing here: the engine did not answer", upTo: output.position)
        return finish()
      }
    }
    timer = DelayedCall(on: loop, after: Self.retryPause) { [weak self] in
      if let self { sendRequest(follows: onDrained == nil) }
    }
  }

  /// Cancels a request that stays silent after the container has exited. A following request then counts as complete.
  /// The final, non-following request gets a minute, and is not retried.
  private func watchSilence(follows: Bool) {
    hasReceived = false
    timer = DelayedCall(on: loop, after: follows ? Self.silenceMax : Self.silenceMax * 12) { [weak self] in
      guard let self else { return }
      if hasReceived { return watchSilence(follows: follows) }
      request?.cancel()
      if !follows { failureCount = Self.failuresMax }
      ended(follows ? nil : HTTPRequestFailure(status: 0, text: "context deadline exceeded"), follows: follows)
    }
  }

  private func finish() {
    let next = onDrained
    close()
    next?()
  }
}
