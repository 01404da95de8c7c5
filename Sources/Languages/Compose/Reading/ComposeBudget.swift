/// What reading one application may still cost. Aliases, includes and variables can multiply a small file, so all
/// that is made is counted, and not only what is written. docs/reference/limits.md has these numbers.
final class ComposeBudget {
  static let fileBytesMax = 4 << 20
  /// Of one map, list or file of variables.
  static let entriesMax = 10_000
  static let depthMax = 64
  /// What it costs, in bytes, to look at a value again.
  static let stepBytes = 8

  private var files = 5000
  private var values = 250_000
  private var bytes = 16 << 20

  func spend(files: Int = 0, values: Int = 0, bytes: Int = 0, at place: ComposePlace?) throws {
    self.files -= files
    self.values -= values
    self.bytes -= bytes
    guard min(self.files, self.values, self.bytes) < 0 else { return }
    let limit = self.files < 0 ? "5,000 files" : self.values < 0 ? "250,000 values" : "16 MiB of text"
    throw ComposeError(
      "With its aliases, includes and variables, the application has more than \(limit). Make it smaller.", at: place)
  }

  static func admit(entries count: Int, at place: ComposePlace) throws {
    guard count > entriesMax else { return }
    throw ComposeError("There are more than 10,000 entries here. Put such data into a file of its own.", at: place)
  }

  static func admit(depth: Int, at place: ComposePlace) throws {
    if depth >= depthMax { throw ComposeError("This is nested more than \(depthMax) levels deep.", at: place) }
  }
}
