/// An action that nomadd's clients offer for every task, with the stream, the permission and the audit entry of `exec`.
///
/// The names have spaces, which those of a job's actions cannot. So any server passes one on, and a client that does
/// not know it refuses it by name, where it would ignore an unknown field and run the command in the task itself.
public enum BuiltInAction: Hashable, Sendable {
  /// Runs the request's command in a new container like the task's.
  case copy(keepsEntrypoint: Bool)
  /// Joins standard input and output to a TCP port of the allocation. A trial only looks for the listener.
  case forward(port: UInt16, isTrial: Bool)

  /// Nil for any other name.
  public init?(name: String) {
    var known: [Self] = [.copy(keepsEntrypoint: true), .copy(keepsEntrypoint: false)]
    if let port = name.suffix(6).split(separator: " ").last.flatMap({ UInt16($0) }), port > 0 {
      known += [.forward(port: port, isTrial: false), .forward(port: port, isTrial: true)]
    }
    guard let match = known.first(where: { $0.name == name }) else { return nil }
    self = match
  }

  /// The value of the request's `Action`.
  public var name: String {
    switch self {
    case .copy(let keepsEntrypoint): "nomadd exec -new" + (keepsEntrypoint ? "" : " -no-entrypoint")
    case .forward(let port, let isTrial): "nomadd port-forward \(isTrial ? "-check " : "")\(port)"
    }
  }

  /// Whether the action starts a container.
  public var isCopy: Bool { if case .copy = self { true } else { false } }
}
