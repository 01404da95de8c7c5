/// The conditions of a template. A branch is known by the position of the piece that begins it.
struct TemplateBranches {
  /// The branches of each condition, in order.
  private var conditions: [[Int]] = []
  /// For each `else`: its number within its condition, and the branches that lead to it, including itself.
  private var alternatives: [(number: Int, path: [Int])] = []

  init(_ pieces: [TemplatePiece]) {
    var open: [Int] = []
    for (position, piece) in pieces.enumerated() {
      switch piece.kind {
      case .open:
        open.append(conditions.count)
        conditions.append([position])
      case .alternative:
        guard let innermost = open.last else { continue }
        conditions[innermost].append(position)
        let path = open.compactMap { conditions[$0].last }
        alternatives.append((conditions[innermost].count - 1, path))
      case .close: _ = open.popLast()
      case .text, .expression: break
      }
    }
  }

  /// Ways through the template that together reach every branch. Each has one branch of every condition.
  var ways: [Set<Int>] {
    ([way(along: [], elsewhere: 0)] + alternatives.map { way(along: $0.path, elsewhere: $0.number) }).withoutRepeats
  }

  /// Neighbouring conditions often test the same thing, so all that are off the path take the branch of one number, or
  /// else their last.
  private func way(along path: [Int], elsewhere number: Int) -> Set<Int> {
    Set(
      conditions.map { branches in branches.first(where: path.contains) ?? branches[min(number, branches.count - 1)] })
  }
}
