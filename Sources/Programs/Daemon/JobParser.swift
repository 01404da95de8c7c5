import API
import Agent
import Base
import Reactor
import Synchronization

/// The queue of job files for `/v1/jobs/parse`, and the process that evaluates them.
struct JobParser {
  /// Tells the worker thread that the agent shuts down.
  fileprivate final class Cancellation: Sendable {
    let isSet = Atomic(false)
  }

  /// What a waiting request counts as besides its file, so that small files cannot make the queue long.
  fileprivate static let requestOverheadBytes = 64 << 10
  /// Starting the process costs many times as much as a usual file, so it is kept for this long after the last one.
  fileprivate static let idleTime = Interval.minutes(1)

  fileprivate var waiting = FairQueue<IPAddress, JobParseRequest>(capacity: 64 << 20)
  fileprivate let cancellation = Cancellation()
  fileprivate var isBusy = false
  fileprivate var idle: (process: LimitedProcess, until: Instant)?

  /// When `stopIdleJobParser` must be called next.
  var deadline: Instant? { idle?.until }
}

extension AgentShell {
  /// Queues a job file. The callers' addresses take turns.
  func parseJob(_ request: JobParseRequest) {
    let bytes = JobParser.requestOverheadBytes + request.file.source.count + request.file.variables.count
    guard jobParser.waiting.append(request, bytes: bytes, to: request.host) else {
      let failure = APIFailure("too many job files are waiting; try again", status: 429)
      return agent.finished(request.outcome(of: .failure(failure)), at: loop.moment)
    }
    parseNextJob()
  }

  func stopIdleJobParser() {
    guard let (process, until) = jobParser.idle, until <= loop.now else { return }
    jobParser.idle = nil
    loop.submitWork(in: .replies, { process.stop() }, completion: { _ in })
  }

  /// Ends the process. A busy one would delay the shutdown, and an agent that executes itself again would keep an idle
  /// one as a zombie.
  func closeJobParser() {
    jobParser.cancellation.isSet.store(true, ordering: .relaxed)
    jobParser.idle.take()?.process.stop()
  }

  private func parseNextJob() {
    guard !jobParser.isBusy, exitStatus == nil, let request = jobParser.waiting.popFirst() else { return }
    jobParser.isBusy = true
    let kept = jobParser.idle.take()?.process
    let cancellation = jobParser.cancellation
    loop.submitWork(in: .replies) {
      var process = kept
      let result = JobParserProcess.parse(request.file, in: &process) { cancellation.isSet.load(ordering: .relaxed) }
      return (outcome: request.outcome(of: result), process: process)
    } completion: { [unowned self] parsed in
      jobParser.isBusy = false
      jobParser.idle = parsed.process.map { ($0, loop.now + JobParser.idleTime) }
      trimmer.recordWork(at: loop.now)
      agent.finished(parsed.outcome, at: loop.moment)
      parseNextJob()
    }
  }
}
