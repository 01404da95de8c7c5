/// Recordings that our command does not reproduce, with the reason. The list must shrink, never grow.
enum Disagreements {
  private static let reasons: [(String, [Int])] = [
    ("wrong options are explained in one sentence, without the whole help", [657, 658, 659, 660]),
    ("a job that is started again keeps its source", [603, 604, 607]),
    ("it polls for a replacement, where Nomad keeps two queries waiting at once", [582, 716, 726, 727]),
    ("it follows a drain with one query at a time, where Nomad keeps two waiting", [712, 719]),
    ("an unknown command is named", [655]), ("an address needs no scheme", [684, 685]),
    ("the command that it prints works in a shell", [202]),
    ("the only main task of a group is taken without asking", [312, 338]),
    ("a stop does not end with the success of the last release", [590, 595, 600]),
    ("templates may have brackets after a function", [194]), ("a revert needs no version", [555]),
  ]

  static let byNumber: [Int: String] = Dictionary(
    uniqueKeysWithValues: reasons.flatMap { reason, numbers in numbers.map { ($0, reason) } })
}
