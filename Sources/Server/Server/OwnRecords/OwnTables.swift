import ACL
import Base
import Diagnostics
import State
import Wire
import Workload

/// The records that nomadd keeps and Nomad does not know. They are variables below `nomadd/`, because those are
/// encrypted, in every snapshot, and carried by Nomad's servers too.
enum OwnTables {
  /// Its password opens the saved states, which have the CA's key.
  static let repository = OwnTable<BackupRepository>(
    "backups/repository", read: .nobody, write: .leaderOrPurge, sealedBehind: { $0.withoutSecrets })
  static let histories = OwnTable<VolumeHistory>("backups/volumes/", read: .management, write: .leaderOrPurge)
  static let images = OwnTable<PushedImage>("images/", read: .management, write: .leader)
  /// It names jobs of all namespaces.
  static let alerts = OwnTable<AnnouncedAlerts>("alerts", read: .management, write: .management)
  static let replicationStops = OwnTable<PlainItems>("replication/", read: .policy, write: .leader)
  /// Deleting a use revives a join token.
  static let joinTokenUses = OwnTable<PlainItems>("join/", read: .policy, write: .management)
  static let bans = OwnTable<PlainItems>("banned/", read: .policy, write: .management, check: JoinService.checkBan)
  /// It names jobs of all namespaces. `nomad network` writes it.
  static let separation = OwnTable<SeparationSettings>(SeparationSettings.path, read: .management, write: .management)
  /// It names jobs of all namespaces.
  static let reboot = OwnTable<RebootRun>("reboot", read: .management, write: .leaderOrPurge)
  /// When a namespace was last deleted, by a digest of its name.
  static let deletions = OwnTable<PlainItems>("deleted/", read: .management, write: .leaderOrPurge)
  /// See `RemovedSecrets`.
  static let removedSecrets = OwnTable<PlainItems>("removed/", read: .management, write: .leaderOrPurge)
  /// See `SiteAddress`. The ingress's task `failover` reads it by its policy.
  static let siteAddress = OwnTable<PlainItems>("site-address", read: .policy, write: .leader)
  /// Reserves the other paths for later versions.
  private static let others = OwnTable<PlainItems>("", read: .policy, write: .management)

  private static let rules = [
    repository.rule, histories.rule, images.rule, alerts.rule, replicationStops.rule, joinTokenUses.rule, bans.rule,
    separation.rule, reboot.rule, deletions.rule, removedSecrets.rule, siteAddress.rule, others.rule,
  ]

  /// Nil for a user's variable.
  static func rule(for key: ScopedName) -> OwnRule? {
    key.namespace == OwnRule.namespace ? rules.first { $0.covers(key.name) } : nil
  }

  /// Refuses to set a variable that looks like a row and would have no effect, as in another namespace.
  static func checkName(_ key: ScopedName) throws { try rules.first { $0.covers(key.name) }?.check?(key) }

  /// Names the rows that cannot be read. It decrypts all rows that have a format.
  static func diagnostics(in state: StateStore, rights: Rights) -> [Diagnostic] {
    guard rights.isManagement else { return [] }
    let paths = rules.flatMap { $0.unreadablePaths(in: state) }
    let remedy =
      paths.contains(repository.key().name)
      ? "No backups are taken. Run 'nomad volume backup enable' with the repository and its password."
      : "The others work. Go back to the later version, or give a record up with 'nomad var purge PATH'."
    return Diagnostic(unreadableRecords: paths, remedy: remedy).map { [$0] } ?? []
  }
}

extension BackupRepository: OwnRow {}
extension VolumeHistory: OwnRow {}
extension PushedImage: OwnRow {}
