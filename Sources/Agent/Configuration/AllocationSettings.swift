import Base

/// Client settings for allocation storage, garbage collection and limits. Nil means the client's default.
public struct AllocationSettings: Hashable, Sendable {
  public var directory: String?
  public var killTimeoutMax: Interval?
  public var allowsExec: Bool
  public var templates: TemplateSettings
  /// Host paths visible to `exec` tasks, mapped to their paths in the chroot.
  public var execPaths: [String: String] = [:]
  public var gcInterval: Interval?
  public var gcCount: Int?
  public var gcDiskPercent: Double?
  public var gcInodePercent: Double?
  public var httpTimeout: Interval?
  public var gitTimeout: Interval?
  public var downloadBytesMax: Int64?
  public var unpackedBytesMax: Int64?
  public var unpackedFilesMax: Int64?

  init(_ settings: Settings) throws(ConfigurationError) {
    let time = { (key: String) in
      settings.duration("client." + key).flatMap { $0 > .zero ? min($0, .hours(8760)) : nil }
    }
    directory = try settings.directory("client.alloc_dir")
    templates = try TemplateSettings(settings)
    killTimeoutMax = time("max_kill_timeout")
    allowsExec = settings.boolean("client.disable_remote_exec") != true
    for pair in settings.pairs("client.chroot_env") {
      guard pair.key.hasPrefix("/") else {
        throw settings.refused("\(pair.key.quoted) in chroot_env is not an absolute path", "client.chroot_env")
      }
      execPaths[pair.key] = pair.value
    }
    gcInterval = time("gc_interval")
    gcCount = settings.integer("client.gc_max_allocs").flatMap { $0 > 0 ? $0 : nil }
    gcDiskPercent = settings.decimal("client.gc_disk_usage_threshold").flatMap { $0 > 0 ? $0 : nil }
    gcInodePercent = settings.decimal("client.gc_inode_usage_threshold").flatMap { $0 > 0 ? $0 : nil }
    httpTimeout = time("artifact.http_read_timeout")
    gitTimeout = time("artifact.git_timeout")
    downloadBytesMax = try settings.size("client.artifact.http_max_size")
    unpackedBytesMax = try settings.size("client.artifact.decompression_size_limit")
    unpackedFilesMax = settings.integer("client.artifact.decompression_file_count_limit").map {
      $0 > 0 ? Int64($0) : .max
    }
  }
}

extension Settings {
  /// A size such as `100GB`; 0 lifts the limit.
  func size(_ path: String) throws(ConfigurationError) -> Int64? {
    guard let text = text(path) else { return nil }
    let units: [String: Double] = [
      "": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12, "ki": 0x1p10, "mi": 0x1p20, "gi": 0x1p30, "ti": 0x1p40,
    ]
    let digits = text.prefix { $0.isNumber || $0 == "." }
    guard let number = Double(digits),
      let unit = units[text[digits.endIndex...].lowercased().filter { !" b".contains($0) }],
      let bytes = Int64(exactly: (number * unit).rounded())
    else { throw refused("\(path) is \(text.quoted), which is not a size; write it like \"100GB\"", path) }
    return bytes > 0 ? bytes : .max
  }
}

extension BlockSchema {
  static let artifact = BlockSchema(
    [
      "http_read_timeout": .duration, "git_timeout": .duration, "http_max_size": .text,
      "decompression_size_limit": .text, "decompression_file_count_limit": .explicitInteger,
    ],
    ignored: [
      "gcs_timeout", "hg_timeout", "s3_timeout", "disable_filesystem_isolation", "filesystem_isolation_extra_paths",
      "disable_artifact_inspection", "set_environment_variables",
    ])
}
