import Base
import Client
import History
import Reactor
import Workload

extension AllocationFiles {
  /// Answers `NodeCall.lastWords`. A task without a log has no lines.
  ///
  /// The lines go into the history, which needs no right to read logs. So `redacting` takes the secrets out of them.
  public func lastWords(
    _ request: LastWordsRequest, redacting: @escaping ([String], AllocationID) -> [String],
    completion: @escaping NodeHandlers.Completion<LastWords>
  ) {
    // The name becomes a part of a path.
    guard let allocation = AllocationID(request.allocationID), !request.task.contains("/") else {
      return completion(.failure(.refused("the request names no task")))
    }
    loop.submitWork(in: .replies) { [allocations] () -> LastWords in
      let errors = Self.lastWords(request, of: allocation, on: "stderr", in: allocations)
      let output = Self.lastWords(request, of: allocation, on: "stdout", in: allocations)
      let prefersOutput = LastWords.prefersOutput(writtenAt: output.lastTime, toErrorsWrittenAt: errors.lastTime)
      return prefersOutput ? output.words : errors.words
    } completion: {
      completion(.success(LastWords(redacting($0.lines, allocation))))
    }
  }

  /// `lastTime` is in Unix milliseconds; nil if there are no lines.
  private static func lastWords(
    _ request: LastWordsRequest, of allocation: AllocationID, on stream: String, in allocations: String
  ) -> (words: LastWords, lastTime: Int64?) {
    var tail = FileRequest(
      allocation, .log(task: request.task, stream: stream), offset: Int64(FileReader.chunkBytes), isFromEnd: true)
    tail.limit = tail.offset
    tail.wantsTimes = true
    var reader = FileReader(tail, in: allocations)
    var text: [UInt8] = []
    var lastTime: Int64 = 0
    while case .content(let payload) = reader.next(), let output = TimedOutput(payload: payload) {
      let ends = output.times.dropFirst().map(\.offset) + [output.text.count]
      for (part, end) in zip(output.times, ends) {
        let time = part.time / 1_000_000
        guard time >= request.since, time <= request.until else { continue }
        text += output.text[part.offset..<end]
        lastTime = time
      }
    }
    let words = LastWords(text.split(separator: UInt8(ascii: "\n")).map { String(decoding: $0, as: UTF8.self) })
    return (words, words.lines.isEmpty ? nil : lastTime)
  }
}
