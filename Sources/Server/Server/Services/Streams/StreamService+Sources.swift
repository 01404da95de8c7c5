import Base
import Wire

/// An answer that is too long to be held: each piece is made off the loop, when the caller has taken the last one.
struct StreamSource: Sendable {
  /// Makes the piece that begins at a position, and returns where the next one begins.
  let piece: @Sendable (_ position: Int) throws -> (bytes: [UInt8], next: Int)
  let end: Int
  var position = 0
}

extension StreamService {
  /// Sends all of `source`, and ends the stream.
  mutating func send(_ source: StreamSource, to id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects) {
    tasks[id]?.stage = .sending
    tasks[id]?.source = source
    renew(id, at: core.now.instant)
    pump(id, &core, &effects)
  }

  mutating func produce(_ id: StreamTaskID, _ core: inout ServerCore) {
    guard let source = tasks[id]?.source else { return }
    tasks[id]?.isBusy = true
    core.offLoop("piece") {
      Result { try source.piece(source.position) }
    } then: { server, result, effects in
      server.streams.produced(result, for: id, &server.core, &effects)
    }
  }

  private mutating func produced(
    _ result: Result<(bytes: [UInt8], next: Int), any Error>, for id: StreamTaskID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    guard tasks[id]?.stage == .sending else { return }
    tasks[id]?.isBusy = false
    switch result {
    case .success(let piece):
      tasks[id]?.toCaller.append(piece.bytes)
      tasks[id]?.source?.position = piece.next
      renew(id, at: core.now.instant)
      if piece.next < tasks[id]?.source?.end ?? 0 { return pump(id, &core, &effects) }
    case .failure(let error):
      // There is no place for an error among the bytes. The caller sees that they end too early.
      effects.log.log(.error, "nomad", "failed to send a long answer", ["error": "\(error)"])
    }
    tasks[id]?.source = nil
    finishStream(id, &core, &effects)
  }
}
