import Base

/// A built-in HCL function: its parameters and implementation.
struct Function: Sendable {
  struct Parameter: Sendable {
    var name: String
    var type: ValueType
    var allowsNull: Bool

    init(_ name: String, _ type: ValueType, allowsNull: Bool = false) {
      self.name = name
      self.type = type
      self.allowsNull = allowsNull
    }
  }

  typealias Body = @Sendable (inout FunctionEnvironment, [Value]) throws(FunctionError) -> Value

  let parameters: [Parameter]
  /// The variadic parameter, if any.
  let rest: Parameter?
  let body: Body

  init(_ parameters: [Parameter], rest: Parameter? = nil, _ body: @escaping Body) {
    self.parameters = parameters
    self.rest = rest
    self.body = body
  }

  static let all: [String: Function] = {
    var all: [String: Function] = [:]
    for topic in [numbers, texts, collections, sets, encodings, secrets, times, networks, files] {
      all.merge(topic) { first, _ in first }
    }
    return all
  }()

  /// The functions that receive their arguments unevaluated.
  static let lazyFunctionNames = ["can", "convert", "try"]
}

/// Why a function call failed.
enum FunctionError: Error, Hashable {
  /// An invalid argument, with its zero-based index.
  case argument(Int, String)
  case call(String)

  static let tooLarge = FunctionError.call("the result is too large")
}

/// The environment available to functions.
struct FunctionEnvironment: Sendable {
  /// `nil` for untrusted job files.
  var files: JobFileSystem?
  var random: RandomSource
  /// The cost of a call beyond the size of its result, in evaluator steps.
  var cost = 0

  /// The highest `bcrypt` cost allowed. Each increment doubles the time, and 12 takes a quarter of a second.
  var bcryptCostMax: Int { files == nil ? 12 : 31 }

  /// A few functions produce large output from small input; none may exhaust memory.
  static let textBytesMax = 4 << 20
}

extension Value {
  // Arguments are already converted to their parameter's type, so the fallback is never used.
  var text: String { if case .string(let text) = self { text } else { "" } }
  var number: Number { if case .number(let number) = self { number } else { Number(0) } }

  static func integer(_ value: Int) -> Value { .number(Number(value)) }

  /// A list of strings.
  static func strings(_ texts: [String]) -> Value { .list(texts.map { .string($0) }, of: .string) }

  /// The value as an integer. Throws if it has a fraction or does not fit into 64 bits.
  func wholeNumber() throws(FunctionError) -> Int {
    guard let whole = number.integer else {
      throw .call("expected a whole number that fits in 64 bits")
    }
    return whole
  }
}
