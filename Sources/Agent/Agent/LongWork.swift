import API
import Archive
import Base
import Dashboard
import HTTP
import Lanes
import Region
import Server
import State
import Wire

/// Slow, self-contained work. Runs on another thread, or at a seeded time in the simulator.
public indirect enum LongWork: Sendable {
  case server(ServerWork)
  /// Converts a chunk of a list to JSON.
  case list(ListEncoder, [UInt8], HTTPRequestID)
  /// Routes a request with a large body.
  case route(HTTPRequest, HTTPRequestID, Sender, APIMachine)
  /// Turns a large reply into JSON.
  case render([UInt8], HTTPRequestID, APIContext, APIMachine)
  /// Compresses a large body.
  case compress(HTTPResponse, HTTPRequestID)
  /// Encodes events for `/v1/event/stream` as JSON.
  case events(EventWork)
  /// Renders the metrics, which is slow on a server because there are several for each job.
  case metrics(@Sendable () -> [(LocalCallID, APIAnswer)])
  /// Sends a test notification.
  case testAlert(LocalCallID, server: String, @Sendable () -> Result<String, RPCErrorMessage>)
  case parse(JobParseRequest)
  /// Reads one of the web UI's JavaScript libraries from disk.
  case library(LibraryFile, LibraryFile.Reader)
  case dashboard(DashboardWork)

  /// The result of `carryOut`, which the I/O layer passes to `AgentMachine.finished` on the event loop.
  public indirect enum Outcome: Sendable {
    case server(ServerWork.Outcome)
    case routed(HTTPRequest, HTTPRequestID, Sender, APIOutcome)
    case listed(ListEncoder, [UInt8]?, HTTPRequestID)
    case rendered(HTTPRequestID, HTTPResponse, replyBytes: Int)
    case events(EventWork.Outcome)
    case answered(LocalCallID, APIAnswer)
    case metrics([(LocalCallID, APIAnswer)])
    case library(LibraryFile, WebUIFile?)
    case dashboard(DashboardWork.Outcome)
  }

  /// The share of the thread pool that the work counts against.
  public var lane: WorkLane {
    switch self {
    case .server(let work): work.lane
    case .list, .route, .render, .compress, .events, .metrics, .parse, .dashboard: .replies
    case .testAlert: .outside
    case .library: .disk
    }
  }

  /// Does the work on the calling thread, which may take long. Failures are part of the outcome.
  public func carryOut() -> Outcome {
    switch self {
    case .server(let work): .server(work.carryOut())
    case .route(let request, let id, let sender, let api):
      .routed(request, id, sender, api.handle(request, from: sender))
    case .list(let encoder, let elements, let id): encoder.encodeNext(with: elements, for: id)
    case .render(let reply, let id, let context, let api):
      .rendered(id, api.response(to: .reply(reply), for: context), replyBytes: reply.count)
    case .compress(let response, let id): .rendered(id, response.compressed, replyBytes: response.body.count)
    case .events(let work): .events(work.carryOut(json: EventLine.json))
    case .metrics(let write): .metrics(write())
    case .testAlert(let call, let server, let send): .answered(call, Self.answer(toTest: send(), from: server))
    case .parse(let request): request.outcome(of: request.file.parse(seed: request.seed))
    case .library(let library, let reader): .library(library, library.read(with: reader))
    case .dashboard(let work): .dashboard(work.carryOut())
    }
  }

  private static func answer(toTest result: Result<String, RPCErrorMessage>, from server: String) -> APIAnswer {
    switch result {
    case .success(let outcome): .json(["Server": .string(server), "Outcome": .string(outcome)])
    case .failure(let error): .failure(APIFailure("on \(server), \(error.text)", status: 502))
    }
  }
}

extension HTTPResponse {
  /// With `Content-Encoding: gzip`; unchanged if zlib is out of memory.
  var compressed: HTTPResponse {
    guard let body = Gzip.compress([body]) else { return self }
    return HTTPResponse(status: status, headers: headers + [HTTPHeader("Content-Encoding", "gzip")], body: body)
  }
}

extension AgentMachine {
  /// The answer to `.work`.
  public mutating func finished(_ outcome: LongWork.Outcome, at now: Moment) {
    self.now = now
    switch outcome {
    case .server(let outcome): server?.finished(outcome, at: now, effects: &effects)
    case .routed(let request, let id, let sender, let outcome): handleRoutedRequest(request, id, sender, outcome)
    case .listed(let encoder, let piece, let id): handleEncodedChunk(encoder, piece, id)
    case .rendered(let id, let response, let bytes):
      renderingBytes -= bytes
      send(id, response)
    case .events(let outcome): server?.eventsEncoded(outcome, at: now, effects: &effects)
    case .answered(let call, let answer): self.answer(call, answer)
    case .metrics(let answers):
      scrapes.endMeasurement(at: now.instant)
      for (call, answer) in answers { self.answer(call, answer) }
    case .dashboard(let outcome): dashboard.handleFinished(outcome, at: now)
    case .library(let library, let file): for (id, response) in webUIFiles.loaded(library, file) { send(id, response) }
    }
  }
}
