/// Puts the chunks that a worker gets back into the order of their numbers. The sender's window limits how many wait.
public struct ChunkSequence<Chunk> {
  /// The chunks that have overtaken another, by their numbers.
  public private(set) var early: [Int: Chunk] = [:]
  private var next = 1

  public init() {}

  /// Returns the chunks whose turn has come. The number 0 is that of a sender who has only one chunk under way.
  public mutating func add(_ chunk: Chunk, number: Int) -> [Chunk] {
    early[number == 0 ? next : number] = chunk
    var ready: [Chunk] = []
    while let chunk = early.removeValue(forKey: next) {
      ready.append(chunk)
      next += 1
    }
    return ready
  }
}
