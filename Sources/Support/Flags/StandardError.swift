import Glibc

/// Standard error, one unbuffered line at a time.
public enum StandardError {
  /// Writes the line and a newline with one system call. Errors are ignored.
  public static func print(_ line: String) {
    let bytes = Array("\(line)\n".utf8)
    // If standard error is closed, there is nowhere left to report to.
    _ = unsafe bytes.withUnsafeBytes { unsafe write(2, $0.baseAddress, $0.count) }
  }
}
