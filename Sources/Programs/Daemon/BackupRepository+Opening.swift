import Runner
import SavedText
import Workload

extension BackupRepository {
  /// This repository with its `stateID`, and with the password that opens it. `open` returns restic's ID of a part.
  ///
  /// A repository may have been made with a byte order mark before its password. Its owner cannot see that, and has
  /// kept the password without it.
  public func opened(by open: (BackupRepository) throws -> String) throws -> BackupRepository {
    var result = self
    result.password = String(password.trimmingPrefix(String.byteOrderMark))
    do {
      result.stateID = String(try open(result.forState).prefix(8))
    } catch let failure as VolumeFailure where failure.description.hasPrefix(Restic.wrongPassword) {
      result.password = String.byteOrderMark + result.password
      result.stateID = String(try open(result.forState).prefix(8))
    }
    return result
  }
}
