import Wire

/// Asks `Variables.Apply` to keep the variables of a removed application for a week, or to end that early. It travels
/// as an operation that other servers refuse, so they delete nothing that was to be kept.
public struct RemovalRequest: Hashable, Sendable {
  /// Each is also the query parameter of its route.
  public enum Action: String, Sendable {
    /// Deletes the one variable, and keeps a copy.
    case setAside = "set-aside"
    /// Creates all variables of the application's last removal again.
    case bringBack = "bring-back"
    /// Erases all copies of the application's variables.
    case erase
  }

  public let action: Action
  /// The ID of its job.
  public let application: String
  /// The names of the volumes whose restore brings the variable back, separated by commas.
  public let volumes: String

  public init(_ action: Action, of application: String, volumes: String) {
    self.action = action
    self.application = application
    self.volumes = volumes
  }

  /// Nil for any other operation.
  public init?(_ change: VariableChange) {
    guard let action = Action(rawValue: change.operation) else { return nil }
    let items = change.variable.items ?? [:]
    self.init(action, of: items["application"] ?? "", volumes: items["volumes"] ?? "")
  }

  /// The request for the variable at this path.
  public func change(of path: String) -> VariableChange {
    var change = VariableChange()
    change.operation = action.rawValue
    change.variable = VariableRecord(ScopedName(path, in: ""))
    change.variable.items = ["application": application, "volumes": volumes]
    return change
  }
}
