/// The files that a job file may read while it is parsed. The caller does the reading.
public struct JobFileSystem: Sendable {
  /// Why a file could not be read.
  public enum Problem: Error, Hashable, Sendable {
    case missing
    /// A directory, or no permission.
    case unreadable
    /// It was not read, because of its size.
    case tooLarge
  }

  /// Contents by path, relative to the current directory.
  public var read: @Sendable (String) -> Result<[UInt8], Problem>
  /// All files (no directories) below a directory, relative to it, in any order.
  public var list: @Sendable (String) -> [String]
  /// The base for making relative paths absolute.
  public var currentDirectory: String
  /// What `~` in a path stands for.
  public var homeDirectory: String

  public init(
    currentDirectory: String, homeDirectory: String, read: @escaping @Sendable (String) -> Result<[UInt8], Problem>,
    list: @escaping @Sendable (String) -> [String]
  ) {
    self.currentDirectory = currentDirectory
    self.homeDirectory = homeDirectory
    self.read = read
    self.list = list
  }
}
