import Runner
import SavedText
import Workload

extension BackupRepository {
  /// This repository with its `stateID`, and with the password that opens it. `open` returns restic's ID of a part.
  ///
  /// `$(cat file)` keeps a byte order mark and a carriage return, which the owner of a password cannot see. A new
  /// repository gets the password without them, and one that was made with them still opens.
  public func opened(by open: (BackupRepository) throws -> String) throws -> BackupRepository {
    let unmarked = String(password.trimmingPrefix(String.byteOrderMark))
    let visible = unmarked.hasSuffix("\r") ? String(unmarked.dropLast()) : unmarked
    let forms = visible == unmarked ? [visible] : [visible, unmarked]
    var untried = (forms + forms.map { String.byteOrderMark + $0 })[...]
    var result = self
    while true {
      result.password = untried.removeFirst()
      do {
        result.stateID = String(try open(result.forState).prefix(8))
        return result
      } catch let failure as VolumeFailure where failure.description.hasPrefix(Restic.wrongPassword) {
        if untried.isEmpty { throw failure }
      }
    }
  }
}
