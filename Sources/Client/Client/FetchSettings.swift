import Base
import Workload

/// How artifacts and the disks of other nodes are fetched.
public struct FetchSettings: Sendable {
  public var httpTimeout = Interval.minutes(30)
  public var gitTimeout = Interval.minutes(30)
  public var downloadBytesMax: Int64 = 100_000_000_000
  public var unpackedBytesMax: Int64 = 100_000_000_000
  public var unpackedFilesMax: Int64 = 4096
  /// For proxies, certificates and the credentials in the agent's home directory.
  public var environment: NameMap<String> = ["PATH": FetchSettings.path]

  /// Where the programs that fetch and unpack are looked for.
  public static let path = "/usr/local/bin:/usr/bin:/bin"

  public init() {}
}
