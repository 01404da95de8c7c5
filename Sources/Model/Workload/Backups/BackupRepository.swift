import Base
import Wire

/// A region's restic repository, with its schedule and retention: the request of `Nomadd.ConfigureBackups`.
///
/// To restic, the location holds two repositories, which `password` both opens. Clients have a password only for that
/// of the volumes, because the servers' state includes the CA's key.
public struct BackupRepository: Record, Hashable, Sendable {
  /// In restic's syntax. It may contain a password.
  public var location = ""
  public var password = ""
  /// The storage's credentials, by the names in `credentialNames`.
  public var credentials: NameMap<String> = [:]
  /// The starts of restic's IDs of the volumes' and the state's repository. The leader fills them in.
  public var id = "", stateID = ""
  /// A random second password of the volumes' repository, which the leader adds.
  public var clientPassword = ""
  /// Without a schedule, snapshots can still be taken and restored by hand.
  public var isScheduled = true
  /// When these settings were stored. No backup is late before that.
  public var since = WallTime(unixNanoseconds: 0)
  /// With `followsCost`, the longest time between two backups.
  public var interval = BackupCost.intervalMax
  /// The operator has chosen `interval`. Version 0.2.0 has not noted that.
  public var isIntervalFixed = false
  /// A backup fails if it would pause tasks for longer.
  public var pauseMax = Interval.seconds(30)
  /// How many of the newest snapshots are kept, and of how many days and weeks the last one.
  public var keepLast = 8, keepDaily = 14, keepWeekly = 8

  /// The environment variables that restic is given. Others could make it run a program.
  public static let credentialNames = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_DEFAULT_REGION"]
  /// A volume's snapshots must fit into one variable.
  private static let keptMax = 150

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Location", &location)
    field("Password", &password, .omitEmpty)
    field("Credentials", &credentials, .omitEmpty)
    field("ID", &id)
    field("StateID", &stateID)
    field("ClientPassword", &clientPassword, .hidden)
    field("IsScheduled", &isScheduled)
    field("Since", &since)
    field("Interval", &interval)
    field("IsIntervalFixed", &isIntervalFixed, .sparse)
    field("MaxPause", &pauseMax)
    field("KeepLast", &keepLast)
    field("KeepDaily", &keepDaily)
    field("KeepWeekly", &keepWeekly)
  }

  /// Whether each volume is backed up as often as its `BackupCost` allows.
  public var followsCost: Bool { !isIntervalFixed && interval == BackupCost.intervalMax }
  /// Whether more than the `keepLast` newest snapshots are to be kept.
  public var keepsHistory: Bool { keepDaily > 0 || keepWeekly > 0 }

  /// Why these settings are refused; nil if they are fine.
  public var error: String? {
    guard ["s3:", "sftp:", "rest:", "/"].contains(where: location.hasPrefix) else {
      return "the repository must begin with s3:, sftp: or rest:, or be the absolute path of a folder"
    }
    if password.isEmpty { return "the repository needs a password" }
    if let name = credentials.names.first(where: { !Self.credentialNames.contains($0) }) {
      return "\(name.quoted) is not one of \(Self.credentialNames.joined(separator: ", "))"
    }
    guard (.seconds(10) ... .hours(744)).contains(interval) else { return "the interval must be from 10s to 744h" }
    guard (.milliseconds(1) ... .minutes(10)).contains(pauseMax) else { return "the pause must be from 1ms to 10m" }
    let counts = [keepLast, keepDaily, keepWeekly]
    guard keepLast > 0, counts.allSatisfy((0...Self.keptMax).contains), counts.reduce(0, +) <= Self.keptMax else {
      return "keep at least the last snapshot, and at most \(Self.keptMax) in all"
    }
    return nil
  }

  /// The text without the storage's credentials, including those in the location.
  public func redacting(_ text: String) -> String {
    var secrets = [credentials["AWS_SECRET_ACCESS_KEY"] ?? ""]
    if let start = location.firstRange(of: "://")?.upperBound, let end = location.lastIndex(of: "@"), start < end {
      secrets.append(String(location[start..<end]))
    }
    return secrets.filter { !$0.isEmpty }.reduce(text) { $0.replacing($1, with: "***") }
  }

  /// The settings as an operator is shown them.
  public var withoutSecrets: BackupRepository {
    var copy = self
    copy.location = redacting(location)
    copy.password = ""
    copy.credentials = [:]
    copy.clientPassword = ""
    return copy
  }

  /// The settings with which restic reaches the volumes' snapshots. This is all that a client gets.
  public var forVolumes: BackupRepository { part("volumes", id: id, password: clientPassword) }
  /// The settings with which restic reaches the servers' backups.
  public var forState: BackupRepository { part("state", id: stateID, password: password) }

  private func part(_ name: String, id: String, password: String) -> BackupRepository {
    var copy = self
    // `sftp:HOST:` is the home directory.
    copy.location += location.hasSuffix("/") || location.hasSuffix(":") ? name : "/" + name
    copy.id = id
    copy.password = password
    return copy
  }
}
