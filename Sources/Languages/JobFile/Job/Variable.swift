/// A variable that a job file declares.
struct Variable {
  struct Rule {
    var condition: Expression
    var message: String
    var header: Range<Int>
  }

  /// Where a value comes from, worded as in Nomad's messages.
  enum Origin: String {
    case declaration = "default"
    case environment = "env"
    case file = "varfile"
    case argument = "cmd"
  }

  struct Assignment {
    var value: Value
    var origin: Origin
    /// The source location as it is printed.
    var place: String
  }

  var name: String
  var type: ValueType?
  var rules: [Rule] = []
  var assignment: Assignment?

  /// Whether a command line or environment value is taken literally, not parsed as an expression.
  var takesText: Bool {
    switch type ?? assignment?.value.type {
    case .string, .number, nil: true
    default: false
    }
  }
}
