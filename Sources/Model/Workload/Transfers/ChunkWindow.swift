import Base

/// How many chunks of a volume or an image may be under way: as many as the slowest link carries in a second.
public struct ChunkWindow: Sendable {
  /// With its header, a chunk fits the first window of a stream, so it never waits for a grant.
  public static let chunkBytes = 240 << 10
  /// A longer queue would only hold up the calls that share the link.
  private static let timeMax = Interval.seconds(1)

  public private(set) var size: Int
  private let limit: Int

  /// The window starts at `size`, and stays between 1 and `limit`.
  public init(_ size: Int, limit: Int) {
    self.size = size
    self.limit = limit
  }

  /// Takes the time that a full chunk has needed, from the start of its first call to the answer of its last.
  public mutating func record(_ time: Interval) { size = min(max(size + (time < Self.timeMax ? 1 : -1), 1), limit) }
}
