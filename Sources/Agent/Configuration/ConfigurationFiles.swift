/// The parts of a file system that loading needs: the disk in the agent, a value in tests.
public protocol ConfigurationFiles {
  /// `nil` when nothing exists at `path`, or it cannot be reached.
  func kind(of path: String) -> ConfigurationFileKind?
  /// The names in a directory, in any order; `nil` when it cannot be read.
  func names(in directory: String) -> [String]?
  /// `nil` when it cannot be read.
  func contents(of path: String) -> [UInt8]?
  /// Whether `contents` gives `nil` because of the file's size.
  func isTooLarge(_ path: String) -> Bool
}

extension ConfigurationFiles {
  /// Files that are not on a disk have no limit of their own.
  public func isTooLarge(_ path: String) -> Bool { false }
}

/// The type of the file system entry at a configuration path.
public enum ConfigurationFileKind: Sendable {
  case file, directory
  /// A pipe, a socket or a device, which may keep its reader waiting forever.
  case special
}

extension Settings {
  /// More files than this in one directory suggest a mistake, such as `--config /`.
  static let filesMax = 1000

  /// Merges a file, or the `.hcl` and `.json` files of a directory in name order, without its subdirectories. Returns
  /// the paths read. An entry that cannot be reached is an error, because it may hold a restriction.
  mutating func merge(path: String, files: some ConfigurationFiles) throws(ConfigurationError) -> [String] {
    let option = ConfigurationLocation.option("--config")
    guard let kind = files.kind(of: path) else {
      throw ConfigurationError(
        "Error loading configuration from \(path): stat \(path): no such file or directory; correct the path",
        at: option)
    }
    guard kind == .directory else {
      try merge(file: path, files: files)
      return [path]
    }
    guard let names = files.names(in: path) else {
      throw ConfigurationError("the directory \(path) cannot be read; check its permissions", at: option)
    }
    let base = path.hasSuffix("/") ? path : path + "/"
    let wanted = names.filter(Self.isConfigurationName).sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
      .map { base + $0 }.filter { files.kind(of: $0) != .directory }
    guard wanted.count <= Self.filesMax else {
      throw ConfigurationError(
        "the directory \(path) contains \(wanted.count) configuration files, more than \(Self.filesMax); "
          + "check the path", at: option)
    }
    if wanted.isEmpty { warn("No configuration loaded from \(path): it contains no *.hcl or *.json files") }
    for file in wanted {
      try Self.refuseSpecialFile(file, files: files)
      try merge(file: file, files: files)
    }
    return wanted
  }

  /// For files that are found in a directory. A pipe that the operator names, as in `--config <(...)`, has a writer.
  static func refuseSpecialFile(_ path: String, files: some ConfigurationFiles) throws(ConfigurationError) {
    guard files.kind(of: path) == .special else { return }
    throw ConfigurationError(
      "\(path) is a pipe, a socket or a device; remove it, or replace it with a regular file", at: .option("--config"))
  }

  private mutating func merge(file path: String, files: some ConfigurationFiles) throws(ConfigurationError) {
    guard !files.isTooLarge(path) else {
      throw ConfigurationError(
        "the file \(path) is too large for a configuration; check the path", at: .option("--config"))
    }
    guard let bytes = files.contents(of: path) else {
      let remedy =
        files.kind(of: path) == nil
        ? "check the target of that link, and the permissions of the directories on the way" : "check its permissions"
      throw ConfigurationError("the file \(path) cannot be read; \(remedy)", at: .option("--config"))
    }
    try merge(Block(parsing: bytes, path: path))
  }

  /// Skips the backups that editors leave next to the files they write.
  private static func isConfigurationName(_ name: String) -> Bool {
    (name.hasSuffix(".hcl") || name.hasSuffix(".json")) && !name.hasPrefix(".#")
      && !(name.hasPrefix("#") && name.hasSuffix("#"))
  }
}
