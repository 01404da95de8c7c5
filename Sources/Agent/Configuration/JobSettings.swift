import Base

/// Server limits for job submission, retention and search. Nil means the server's default.
public struct JobSettings: Hashable, Sendable {
  public var countMax: Int?
  public var priorityMax: Int
  public var defaultPriority: Int
  public var sourceBytesMax: Int?
  public var totalBytesMax: Int?
  public var trackedVersions: Int?
  public var allowsFuzzySearch: Bool
  public var searchResultsMax: Int?
  public var searchLengthMin: Int?

  init(_ settings: Settings) throws(ConfigurationError) {
    countMax = settings.integer("server.job_max_count")
    priorityMax = settings.integer("server.job_max_priority") ?? 100
    guard (100...32766).contains(priorityMax) else {
      throw settings.refused("job_max_priority must be between 100 and 32766", "server.job_max_priority")
    }
    defaultPriority = settings.integer("server.job_default_priority") ?? 50
    guard (1...priorityMax).contains(defaultPriority) else {
      throw settings.refused(
        "job_default_priority must be between 1 and \(priorityMax); lower it, or raise job_max_priority",
        "server.job_default_priority")
    }
    trackedVersions = settings.integer("server.job_tracked_versions")
    allowsFuzzySearch = settings.boolean("server.search.fuzzy_enabled") ?? true
    searchResultsMax = settings.integer("server.search.limit_results")
    searchLengthMin = settings.integer("server.search.min_term_length")
    sourceBytesMax = try Self.size("job_max_source_size", zero: "to store no job sources", settings)
    totalBytesMax = try Self.size("job_max_total_size", zero: "for no limit", settings)
  }

  private static func size(_ name: String, zero: String, _ settings: Settings) throws(ConfigurationError) -> Int? {
    guard let text = settings.text("server." + name) else { return nil }
    guard let size = bytes(text) else {
      throw settings.refused(
        "\(name) is \(text.quoted); use a size such as \"1MB\", or \"0\" \(zero)", "server." + name)
    }
    return size
  }

  private static func bytes(_ text: String) -> Int? {
    let factors: [String: Double] = ["": 1, "k": 1e3, "m": 1e6, "g": 1e9, "ki": 0x1p10, "mi": 0x1p20, "gi": 0x1p30]
    let digits = text.prefix { $0.isNumber || $0 == "." }
    var unit = text.dropFirst(digits.count).lowercased().trimmed
    if unit.hasSuffix("b") { unit.removeLast() }
    guard let number = Double(digits), let factor = factors[unit] else { return nil }
    return Int(exactly: (number * factor).rounded())
  }
}
