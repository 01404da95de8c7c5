/// A path or a file name as the kernel has it, which need not be UTF-8.
struct BytePath: Equatable {
  /// With the closing NUL, for system calls.
  let cString: [CChar]

  init(_ text: String) { cString = Array(text.utf8CString) }

  /// `bytes` has no NUL.
  init(bytes: some Sequence<CChar>) { cString = bytes + [0] }

  /// For messages: bytes that are not UTF-8 become replacement characters.
  var text: String { String(decoding: cString.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self) }

  /// The path of the entry `name` in this directory.
  func appending(_ name: BytePath) -> BytePath {
    BytePath(bytes: cString.dropLast() + [CChar(UInt8(ascii: "/"))] + name.cString.dropLast())
  }
}
