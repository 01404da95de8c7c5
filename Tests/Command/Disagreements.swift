/// Recordings that our command does not reproduce, with the reason. The list must shrink, never grow.
enum Disagreements {
  private static let reasons: [(String, [Int])] = [
    ("it does not advertise a web page after its output", [26, 27, 645, 646, 647, 648, 649, 650, 708]),
    ("wrong options are explained in one sentence, without the whole help", [657, 658, 659, 660]),
    ("a job that is started again keeps its source", [603, 604, 607]),
    ("the replacement of an allocation is waited for in another way", [582, 716, 726]),
    ("all of the rules are checked without a server, not only some", [667]),
    ("templates may have brackets after a function", [194]),
    ("the command for the next page is written in one way everywhere", [227, 381]),
    ("a drain is followed with other requests", [712, 719]),
    ("the details of a node have more fields, fewer requests or one error less", [365, 371, 699, 706]),
  ]

  static let byNumber: [Int: String] = Dictionary(
    uniqueKeysWithValues: reasons.flatMap { reason, numbers in numbers.map { ($0, reason) } })
}
