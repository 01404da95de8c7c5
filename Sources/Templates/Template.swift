import JSON

public struct TemplateError: Error, Hashable, Sendable {
  public var text: String
  /// One-based; 0 if not yet known.
  public var line = 0

  init(_ text: String, line: Int = 0) {
    self.text = text
    self.line = line
  }
}

/// A template in the language of Go's `text/template`, for the `template` blocks of jobs and the command's `-t`.
///
/// Templates are untrusted and run on the agent's only thread, so their depth, work and output are limited.
public struct Template: Sendable {
  indirect enum Node: Sendable {
    case text(String)
    case value(Pipeline)
    /// A condition, the nodes for true and those for false.
    case choice(Pipeline, [Node], [Node])
    case with(Pipeline, [Node], [Node])
    case range(Pipeline, [Node], [Node])
    case template(String, Pipeline)
    case jump(Jump)
  }

  enum Jump { case `break`, `continue` }

  /// Commands, each of which passes its result to the next one as the last argument.
  struct Pipeline: Sendable {
    let line: Int
    var variables: [String] = []
    /// `=` instead of `:=`.
    var isAssignment = false
    var commands: [[Operand]] = []
  }

  indirect enum Operand: Sendable {
    case dot
    case variable(String)
    case literal(TemplateValue)
    case function(String, TemplateFunction)
    case group(Pipeline)
    case fields(Operand, [String])
  }

  public struct Rendering: Sendable {
    /// Meaningless unless `missing` is empty.
    public let result: Result<String, TemplateError>
    /// Every query that the template made.
    public let queries: Set<TemplateQuery>
    public let missing: Set<TemplateQuery>
  }

  let nodes: [Node]
  let definitions: [String: [Node]]

  static let maximumDepth = 32

  /// Empty delimiters mean the defaults.
  public init(_ text: String, left: String = "", right: String = "") throws(TemplateError) {
    var parser = TemplateParser(
      TemplateScanner(text, left: left.isEmpty ? "{{" : left, right: right.isEmpty ? "}}" : right))
    nodes = try parser.parse()
    definitions = parser.definitions
  }

  public func render(_ inputs: TemplateInputs) -> Rendering {
    var run = TemplateRun(self, inputs, budget: 16 << 20, maximumBytes: 2 << 20)
    let result = Result { () throws(TemplateError) in try run.text(of: .null) }
    return Rendering(result: result, queries: run.queries, missing: run.missing)
  }

  /// Formats a value. The limits allow for the lists of a large cluster.
  public func text(_ value: JSONValue) throws(TemplateError) -> String {
    var run = TemplateRun(self, nil, budget: 1 << 30, maximumBytes: 256 << 20)
    return try run.text(of: TemplateValue(value))
  }
}
