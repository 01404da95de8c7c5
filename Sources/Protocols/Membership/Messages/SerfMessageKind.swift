/// First byte of a Serf message. Serf messages travel inside memberlist user messages and push/pull user state.
public enum SerfMessageKind: UInt8, Hashable, Sendable {
  case leave = 0
  case join = 1
  case pushPull = 2
  case userEvent = 3
  case query = 4
  case queryResponse = 5
  case conflictResponse = 6
  case keyRequest = 7
  case keyResponse = 8
  case relay = 9
}

/// Size limits of the Serf layer.
public enum SerfLimits {
  /// The largest encoded query that may be sent.
  public static let queryBytesMax = 1024
  /// The largest encoded response that is sent or relayed.
  public static let responseBytesMax = 1024
  /// The most filters that one query may have.
  public static let filtersMax = 16
  /// The longest regular expression in a filter on tags.
  public static let patternBytesMax = 256
}
