/// The members of a map while it is being built, in their order and quick to find.
struct ComposeMembers {
  private(set) var all: [ComposeValue.Member] = []
  private var positions: [String: Int] = [:]

  init(_ members: [ComposeValue.Member] = []) {
    for (name, value) in members { self[name] = value }
  }

  /// A member that is replaced keeps its position. None can be removed.
  subscript(name: String) -> ComposeValue? {
    get { positions[name].map { all[$0].value } }
    set {
      guard let newValue else { return }
      if let position = positions[name] {
        all[position].value = newValue
      } else {
        positions[name] = all.count
        all.append((name, newValue))
      }
    }
  }
}
