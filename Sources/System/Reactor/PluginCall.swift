import CSystem
import Glibc

/// A short run of a program that reads a request and prints an answer. Blocks.
public struct PluginCall: Sendable {
  public private(set) var isSuccess = false
  public private(set) var output: [UInt8] = []
  /// Its standard error, or why it did not run to its end.
  public private(set) var errors = ""

  private static let maximumBytes = 64 << 10
  private static let timeoutMilliseconds: Int32 = 60_000

  /// `environment` is added to the agent's, as `NAME=value`.
  public init(_ command: [String], input: [UInt8] = [], environment: [String] = []) {
    let streams = [input, [], []].map { (bytes: [UInt8]) in unsafe csystem_memory_file(bytes, bytes.count) }
    defer { for stream in streams where stream >= 0 { close(stream) } }
    var all = environment
    var next = unsafe environ
    while let entry = unsafe next.pointee {
      all.append(unsafe String(cString: entry))
      unsafe next += 1
    }
    var words: [UnsafeMutablePointer<CChar>?] = unsafe command.map { unsafe strdup($0) }
    var variables: [UnsafeMutablePointer<CChar>?] = unsafe all.map { unsafe strdup($0) }
    unsafe words.append(nil)
    unsafe variables.append(nil)
    // swift-format-ignore
    defer { for unsafe word in unsafe words + variables { unsafe free(word) } }
    var code = streams.min() ?? 0
    if code >= 0 { code = unsafe csystem_run(words, variables, streams, Self.timeoutMilliseconds) }
    isSuccess = code == 0
    output = Self.content(streams[1])
    errors = code < 0 ? systemErrorText(code) : String(decoding: Self.content(streams[2]), as: UTF8.self)
  }

  private static func content(_ file: Int32) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: maximumBytes)
    let count = unsafe pread(file, &bytes, maximumBytes, 0)
    return Array(bytes.prefix(max(0, count)))
  }
}
