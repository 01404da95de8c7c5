import JSON

/// Why a template cannot be parsed or rendered, or why its output is not a valid environment file.
public struct TemplateError: Error, Hashable, Sendable {
  /// The message, without the line and the pipeline.
  public var text: String
  /// One-based; 0 if not yet known.
  public var line = 0
  /// The pipeline that failed, as the template spells it; empty if none did.
  public var pipeline = ""

  init(_ text: String, line: Int = 0) {
    self.text = text
    self.line = line
  }
}

/// A template in the language of Go's `text/template`, for the `template` blocks of jobs and the CLI's `-t`.
///
/// Templates are untrusted, so their depth, work and output are limited. Parsing and rendering may take a second.
public struct Template: Sendable {
  indirect enum Node: Sendable {
    case text(String)
    case value(Pipeline)
    /// A condition, the nodes for true and those for false.
    case conditional(Pipeline, [Node], [Node])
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

  /// The outcome of one run: the text or the error, and the data that the template asked for.
  public struct Rendering: Equatable, Sendable {
    /// Meaningless unless `unansweredQueries` is empty. `TemplateOutput` turns the text into a file's bytes.
    public let result: Result<String, TemplateError>
    /// Every query that the template made.
    public let queries: Set<TemplateQuery>
    /// The queries that the inputs had no answer to yet.
    public let unansweredQueries: Set<TemplateQuery>
    /// The cost of the rendering, in the units of `workMax`.
    public let work: Int
    /// The first absent item or service that the template referred to. Meaningless unless `unansweredQueries` is empty.
    public let missingData: MissingTemplateData?
  }

  let nodes: [Node]
  let definitions: [String: [Node]]

  static let nestingMax = 32
  /// The work limit of one rendering, in units of roughly five nanoseconds. It also bounds the bytes allocated.
  public static let workMax = 64 << 20
  /// The most that one rendering may produce: 8 MiB.
  public static let outputBytesMax = 8 << 20

  /// Empty delimiters mean the defaults.
  public init(_ text: String, left: String = "", right: String = "") throws(TemplateError) {
    var parser = TemplateParser(
      TemplateScanner(text, left: left.isEmpty ? "{{" : left, right: right.isEmpty ? "}}" : right))
    nodes = try parser.parse()
    definitions = parser.definitions
  }

  /// Runs the template once, within `workMax` and `outputBytesMax`. Errors are part of the result.
  public func render(_ inputs: TemplateInputs) -> Rendering {
    var run = TemplateRun(self, inputs, budget: Self.workMax, byteCountMax: Self.outputBytesMax)
    let result = Result { () throws(TemplateError) in try run.text(of: .null) }
    return Rendering(
      result: result, queries: run.queries, unansweredQueries: run.unansweredQueries, work: Self.workMax - run.budget,
      missingData: run.missingData)
  }

  /// Parses a template and runs it once. A syntax error is part of the result too.
  public static func render(_ text: String, left: String, right: String, _ inputs: TemplateInputs) -> Rendering {
    do throws(TemplateError) { return try Template(text, left: left, right: right).render(inputs) } catch {
      return Rendering(result: .failure(error), queries: [], unansweredQueries: [], work: 0, missingData: nil)
    }
  }

  /// Formats a value. The limits allow for the lists of a large cluster.
  public func text(_ value: JSONValue) throws(TemplateError) -> String {
    var run = TemplateRun(self, nil, budget: 8 << 30, byteCountMax: 256 << 20)
    return try run.text(of: TemplateValue(value))
  }
}

/// Source text for error messages. It names the variable at fault without revealing its value, which may be secret.
extension Template.Pipeline {
  var text: String { commands.map { $0.map(\.text).joined(separator: " ") }.joined(separator: " | ") }
}

extension Template.Operand {
  fileprivate var text: String {
    switch self {
    case .dot: "."
    case .variable(let name), .function(let name, _): name
    case .literal(.string(let text)): GoFormat.quoted(String(bytes: text.utf8.prefix(80)))
    case .literal(let value): value.text
    case .group(let pipeline): "(\(pipeline.text))"
    case .fields(.dot, let names): "." + names.joined(separator: ".")
    case .fields(let base, let names): ([base.text] + names).joined(separator: ".")
    }
  }
}
