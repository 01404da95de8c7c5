/// The numbers that one field of a cron expression allows.
struct CronField: Sendable {
  /// A field's range, its name in messages, and the names of its values.
  struct Kind: Sendable {
    let name: String
    let range: ClosedRange<Int>
    var words: [String] = []

    static let second = Kind(name: "second", range: 0...59)
    static let minute = Kind(name: "minute", range: 0...59)
    static let hour = Kind(name: "hour", range: 0...23)
    static let day = Kind(name: "day-of-month", range: 1...31)
    static let month = Kind(
      name: "month", range: 1...12,
      words: [
        "january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november",
        "december",
      ])
    /// 0 and 7 are Sunday.
    static let weekday = Kind(
      name: "day-of-week", range: 0...7,
      words: ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"])
    static let year = Kind(name: "year", range: 1970...2099)

    /// Parses a number, a full name or a three-letter abbreviation.
    func number(_ text: Substring) -> Int? {
      if let index = words.firstIndex(where: { $0 == text.lowercased() || $0.prefix(3) == text.lowercased() }) {
        return index + range.lowerBound
      }
      let digits = text.utf8.allSatisfy { $0 >= 0x30 && $0 <= 0x39 }
      guard digits, text.utf8.count <= 4, let number = Int(text), range.contains(number) else { return nil }
      return number
    }

    /// The numbers of an element that Nomad would take as empty or refuse: a range that runs backwards, or a step
    /// beyond the field's end. Any other stays as it is.
    func spelledOut(_ element: Substring) -> String {
      let parts = element.split(separator: "/")
      let ends =
        parts.first == "*"
        ? [range.lowerBound, range.upperBound] : (parts.first ?? "").split(separator: "-").map(number)
      guard ends.count == 2, let first = ends[0], let last = ends[1], parts.count <= 2,
        let step = parts.count == 2 ? Int(parts[1]) : 1, step > 0, first > last || step > range.upperBound
      else { return String(element) }
      // Sunday is both 0 and 7, and must count once.
      let end = name == Self.weekday.name ? 6 : range.upperBound
      let all = first <= last ? Array(first...last) : Array(first..<end + 1) + Array(range.lowerBound...last)
      return all.enumerated().filter { $0.offset % step == 0 }.map { "\($0.element)" }.joined(separator: ",")
    }
  }

  let kind: Kind
  private(set) var allowed: [Bool]
  /// No element is `*` or `?`.
  private(set) var isRestricted = false

  /// Creates a field that allows every value, like `*`.
  init(_ kind: Kind) {
    self.kind = kind
    allowed = Array(repeating: true, count: kind.range.count)
  }

  /// Parses comma-separated numbers, ranges and steps. `special` sees each element first, and returns true if it has
  /// handled it, as for `L` or `5#2`. Empty elements are skipped.
  init(_ kind: Kind, _ text: Substring, special: (Substring) -> Bool = { _ in false }) throws(CronError) {
    self.init(kind)
    isRestricted = !text.split(separator: ",").contains { $0 == "*" || $0 == "?" }
    allowed = Array(repeating: false, count: kind.range.count)
    for element in text.split(separator: ",") where !special(element) { try add(element) }
  }

  func contains(_ number: Int) -> Bool { kind.range.contains(number) && allowed[number - kind.range.lowerBound] }

  /// The first allowed number at or above this one.
  func next(from number: Int) -> Int? {
    let start = max(number, kind.range.lowerBound)
    return start > kind.range.upperBound ? nil : (start...kind.range.upperBound).first(where: contains)
  }

  private mutating func add(_ element: Substring) throws(CronError) {
    let parts = element.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
    var numbers = kind.range
    if parts[0] != "*", element != "?" {
      let ends = parts[0].split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
      guard let first = kind.number(ends[0]), var last = ends.count == 2 ? kind.number(ends[1]) : first else {
        throw .syntax(field: kind.name, element: String(element))
      }
      // Sunday may end a range, as in SAT-SUN, but an open range ends on Saturday.
      let isWeekday = kind.name == Kind.weekday.name
      if isWeekday, first > 0, last == 0 { last = 7 }
      if ends.count == 1, parts.count == 2 { last = isWeekday ? max(first, 6) : kind.range.upperBound }
      // A range that runs backwards is valid and empty.
      guard first <= last else { return }
      numbers = first...last
    }
    var step = 1
    if parts.count == 2 {
      guard parts[1].utf8.allSatisfy({ $0 >= 0x30 && $0 <= 0x39 }), let given = Int(parts[1]) else {
        throw .syntax(field: kind.name, element: String(element))
      }
      guard (1...kind.range.upperBound).contains(given) else { throw .interval(String(element)) }
      step = given
    }
    for number in stride(from: numbers.lowerBound, through: numbers.upperBound, by: step) {
      allowed[number - kind.range.lowerBound] = true
    }
  }
}

/// Why a cron expression is invalid, worded as in Nomad's recorded errors (Tests/Model/JobRules/Corpus/cron.jsonl).
public enum CronError: Error, Hashable, Sendable {
  case missingFields
  case syntax(field: String, element: String)
  case interval(String)

  /// The message for the job's author.
  public var text: String {
    switch self {
    case .missingFields: "missing field(s)"
    case .syntax(let field, let element): "syntax error in \(field) field: '\(element)'"
    case .interval(let element): "invalid interval \(element)"
    }
  }
}
