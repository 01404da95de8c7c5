import CPatterns

/// A regular expression in Go and RE2 syntax. Matching takes linear time, so patterns and input may be untrusted.
public final class Pattern: Sendable {
  /// A pattern longer than this is an error.
  public static let byteCountMax = 64 << 10

  private let handle: Handle
  /// The number of capture groups.
  public let groupCount: Int

  /// Throws the reason worded as in Go's `regexp`, as in ``error parsing regexp: missing closing ): `(` ``.
  /// Compiling is given up when the program would take more than `memoryMax` bytes, which also bounds its time.
  public init(_ text: String, memoryMax: Int = 8 << 20) throws(PatternError) {
    guard text.utf8.count <= Self.byteCountMax else { throw PatternError(reason: "expression too large", part: "") }
    let bytes = Array(text.utf8)
    let handle = unsafe Handle(cpatterns_compile(bytes, bytes.count, Int64(memoryMax)))
    self.handle = handle
    groupCount = unsafe Int(cpatterns_groups(handle.pattern))
    let code = unsafe cpatterns_get_error(handle.pattern)
    guard code == cpatterns_no_error else {
      var count = 0
      let part = unsafe cpatterns_error_argument(handle.pattern, &count)
      let bytes = unsafe UnsafeRawBufferPointer(start: part, count: count)
      throw PatternError(reason: Self.reason(code), part: unsafe String(decoding: bytes, as: UTF8.self))
    }
  }

  /// The compiled program's size, which bounds the cost of compiling and of matching each byte.
  public var size: Int { unsafe Int(cpatterns_size(handle.pattern)) }

  /// Whether the pattern occurs anywhere in the text.
  public func matches(_ text: String) -> Bool { firstMatch(in: Array(text.utf8), from: 0) != nil }

  /// The ranges of the first match at or after an offset: the whole, then each group, `nil` for unmatched groups.
  public func firstMatch(in text: [UInt8], from offset: Int) -> [Range<Int>?]? {
    guard offset >= 0, offset <= text.count else { return nil }
    var ranges = [Int64](repeating: -1, count: 2 * (groupCount + 1))
    let isFound =
      unsafe cpatterns_match(handle.pattern, text, text.count, offset, &ranges, Int32(groupCount + 1)) != 0
    guard isFound else { return nil }
    return (0...groupCount).map { group in
      let start = ranges[2 * group]
      let end = ranges[2 * group + 1]
      return start >= 0 && end >= start ? Int(start)..<Int(end) : nil
    }
  }

  /// The number of a group that was named `(?P<name>...)`.
  public func group(named name: String) -> Int? {
    let bytes = Array(name.utf8)
    let number = unsafe cpatterns_group(handle.pattern, bytes, bytes.count)
    return number < 0 ? nil : Int(number)
  }

  /// RE2 objects are immutable and thread-safe.
  @safe private final class Handle: @unchecked Sendable {
    let pattern: OpaquePointer

    init(_ pattern: OpaquePointer) { unsafe self.pattern = pattern }
    deinit { unsafe cpatterns_free(pattern) }
  }
}
