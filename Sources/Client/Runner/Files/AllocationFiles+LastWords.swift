import Base
import Client
import History
import Reactor
import Workload

extension AllocationFiles {
  /// Answers `NodeCall.lastWords`. A task without a log has no lines.
  public func lastWords(_ request: LastWordsRequest, completion: @escaping NodeHandlers.Completion<LastWords>) {
    // The name becomes a part of a path.
    guard let allocation = AllocationID(request.allocationID), !request.task.contains("/") else {
      return completion(.failure(.refused("the request names no task")))
    }
    loop.submitWork(in: .replies) { [allocations] () -> LastWords in
      let errors = Self.lastWords(request, of: allocation, on: "stderr", in: allocations)
      return errors.lines.isEmpty ? Self.lastWords(request, of: allocation, on: "stdout", in: allocations) : errors
    } completion: {
      completion(.success($0))
    }
  }

  private static func lastWords(
    _ request: LastWordsRequest, of allocation: AllocationID, on stream: String, in allocations: String
  ) -> LastWords {
    var tail = FileRequest(
      allocation, .log(task: request.task, stream: stream), offset: Int64(FileReader.chunkBytes), isFromEnd: true)
    tail.limit = tail.offset
    tail.wantsTimes = true
    var reader = FileReader(tail, in: allocations)
    var text: [UInt8] = []
    while case .content(let payload) = reader.next(), let output = TimedOutput(payload: payload) {
      let ends = output.times.dropFirst().map(\.offset) + [output.text.count]
      for (part, end) in zip(output.times, ends) {
        let time = part.time / 1_000_000
        if time >= request.since, time <= request.until { text += output.text[part.offset..<end] }
      }
    }
    return LastWords(text.split(separator: UInt8(ascii: "\n")).map { String(decoding: $0, as: UTF8.self) })
  }
}
