/// The names that an expression may use, the innermost last.
struct Scope: Sendable {
  private var names: [(name: String, value: Value)]

  init(_ names: [(name: String, value: Value)] = []) { self.names = names }

  subscript(name: String) -> Value? { names.last { $0.name == name }?.value }

  func with(_ name: String?, _ value: Value) -> Scope {
    guard let name else { return self }
    var scope = self
    scope.names.append((name, value))
    return scope
  }
}
