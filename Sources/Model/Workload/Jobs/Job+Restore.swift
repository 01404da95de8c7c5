import Base
import JSON
import Wire

/// A restore can undo what a step has done to a volume. The job's next version then has the time of that restore in the
/// `meta` of its steps. That is a change like any other, so they run again, and in their order.
extension JobDefinition {
  /// The key in a step's `meta`, whose value is in Unix seconds.
  public static let restoreKey = "nomadd_restored"

  /// The names of the steps that this version does not run again for the restore at that time.
  public func steps(undoneAt time: WallTime) -> [String] {
    let order = GroupOrder(self.groups)
    return self.groups.filter { group in
      order.isStep(group.name) && group.count > 0
        && group[json: \.meta][Self.restoreKey]?.string != String(time.unixSeconds)
    }.map { $0.name }
  }

  /// Makes those steps run again.
  public mutating func repeatSteps(undoneAt time: WallTime) {
    let names = steps(undoneAt: time)
    changeEach(\.groups) { group in
      guard names.contains(group.name) else { return }
      var meta = group[json: \.meta].object ?? JSONObject()
      meta[Self.restoreKey] = .string(String(time.unixSeconds))
      group[json: \.meta] = .object(meta.sorted)
    }
  }
}
