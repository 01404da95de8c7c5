import Base
import JSON
import JobSchema

/// The arguments and blocks of a job file, built by a program. `job()` gives the job without any text in between, so
/// every string keeps its bytes. `text` prints the same tree for people.
public struct JobTree: Equatable, Sendable {
  /// A part of a string.
  public enum Piece: Equatable, Sendable {
    case literal(String)
    /// `${NAME}`, which the servers or the client replace.
    case variable(String)
  }

  /// The value of an argument.
  public enum Term: Equatable, Sendable {
    case pieces([Piece])
    /// The contents of a file. A job file reads them from the path, if there is one.
    case document(String, path: String?)
    case number(Int)
    case flag(Bool)
    case list([Term])
    case range(Range<Int>)

    /// A string in which nothing is replaced before the job is posted.
    public static func text(_ text: String) -> Term { .pieces([.literal(text)]) }
    /// A string that is only `${NAME}`.
    public static func variable(_ name: String) -> Term { .pieces([.variable(name)]) }

    /// For a driver's `config`, which the client evaluates a second time.
    public static func driverText(_ text: String) -> Term { .text(JobTree.escapingTemplates(text)) }
  }

  /// One argument, block or remark.
  enum Item: Equatable, Sendable {
    case argument(String, Term)
    /// An argument whose value is a map. Its items are arguments.
    case map(String, JobTree)
    case block(String, label: String?, JobTree)
    case comment(String)
    /// What follows begins a paragraph.
    case gap
    /// Items for which a job file has these lines.
    case spelled(JobTree, lines: [String])
  }

  private(set) var items: [Item] = []

  public init() {}

  // MARK: Building

  /// Only `text` has it.
  public mutating func comment(_ text: String) { items.append(.comment(text)) }

  /// Adds an argument.
  public mutating func set(_ name: String, term: Term) { items.append(.argument(name, term)) }
  /// Nil is left out.
  public mutating func set(_ name: String, _ text: String?) { if let text { set(name, term: .text(text)) } }
  /// Nil is left out.
  public mutating func set(_ name: String, _ number: Int?) { if let number { set(name, term: .number(number)) } }
  /// Anything but true is left out.
  public mutating func set(_ name: String, if isOn: Bool?) { if isOn == true { set(name, term: .flag(true)) } }

  /// An empty list is left out.
  public mutating func set(_ name: String, list: [String]) { set(name, terms: list.map(Term.text)) }
  /// An empty list is left out.
  public mutating func set(_ name: String, terms: [Term]) { if !terms.isEmpty { set(name, term: .list(terms)) } }

  /// An empty map is left out.
  public mutating func set(_ name: String, map: [(name: String, text: String)]) {
    set(name, terms: map.map { ($0.name, .text($0.text)) })
  }

  /// A block if all names allow it, and otherwise a map.
  public mutating func set(_ name: String, terms: [(name: String, term: Term)]) {
    guard !terms.isEmpty else { return }
    var body = JobTree()
    body.items = terms.map { .argument($0.name, $0.term) }
    items.append(terms.allSatisfy { Self.isIdentifier($0.name) } ? .block(name, label: nil, body) : .map(name, body))
  }

  /// An empty block is left out.
  public mutating func block(_ type: String, _ label: String? = nil, _ fill: (inout JobTree) throws -> Void) rethrows {
    var body = JobTree()
    try fill(&body)
    if !body.items.isEmpty { items.append(.block(type, label: label, body)) }
  }

  /// Adds the items of another tree, as a paragraph.
  public mutating func append(_ other: JobTree) { if !other.items.isEmpty { items += [.gap] + other.items } }

  /// `lines` are HCL that gives the same blocks, such as a loop over a folder.
  public mutating func append(_ other: JobTree, spelledAs lines: [String]) {
    items.append(.spelled(other, lines: lines))
  }

  // MARK: Meaning

  /// The tree's `job` block, as it is posted to the API.
  public func job() throws(JobFileError) -> JSONObject {
    var decoder = Self.makeDecoder()
    let schema = BodySchema(blocks: [.init(name: "job", label: "name")])
    let blocks = decoder.content(of: body, schema, in: Scope(), allowsDynamicBlocks: false).blocks
    guard let block = decoder.job(of: blocks, in: Scope()) else { throw JobFileError(message: "there is no job") }
    let job = decoder.object(JobFields.schema, from: block)
    try Self.requireSuccess(of: decoder)
    return job
  }

  /// What `FreeFormFile.content` gives for a file with this tree.
  public func content() throws(JobFileError) -> JSONValue {
    var decoder = Self.makeDecoder()
    let content = decoder.decodeFreeForm(body, in: Scope())
    try Self.requireSuccess(of: decoder)
    return content
  }

  private static func makeDecoder() -> JobDecoder {
    let environment = FunctionEnvironment(random: RandomSource(seed: 0))
    return JobDecoder(evaluator: Evaluator(source: SourceText(name: "job", bytes: []), environment: environment))
  }

  private static func requireSuccess(of decoder: JobDecoder) throws(JobFileError) {
    let errors = decoder.evaluator.allDiagnostics + decoder.freeFormErrors
    if !errors.isEmpty { throw JobFileError(errors) }
  }

  private var body: Body {
    let nowhere = 0..<0
    func literal(_ value: Value) -> Expression { Expression(kind: .literal(value), range: nowhere) }
    func argument(_ name: String, _ value: Expression) -> [Body.Item] {
      [.argument(.init(name: name, value: value, nameRange: nowhere, range: nowhere))]
    }
    return Body(
      items: items.flatMap { item -> [Body.Item] in
        switch item {
        case .argument(let name, let term): return argument(name, literal(term.value))
        case .map(let name, let tree):
          let members = tree.items.compactMap { item -> Expression.Item? in
            guard case .argument(let key, let term) = item else { return nil }
            return .init(key: literal(.string(key)), value: literal(term.value))
          }
          return argument(name, Expression(kind: .object(members), range: nowhere))
        case .block(let type, let label, let tree):
          let labels = label.map { [Body.Label(text: $0, range: nowhere)] } ?? []
          return [.block(.init(type: type, labels: labels, body: tree.body, typeRange: nowhere, openBrace: nowhere))]
        case .spelled(let tree, _): return tree.body.items
        case .comment, .gap: return []
        }
      })
  }

  /// Whether any string of the tree changes when a job file composes it (NFC).
  public var hasDecomposedText: Bool {
    func changes(_ value: Value) -> Bool {
      guard case .string(let text) = value else { return value.elements?.contains(where: changes) == true }
      return !text.normalized.utf8.elementsEqual(text.utf8)
    }
    return items.contains { item in
      switch item {
      case .argument(let name, let term): changes(.string(name)) || changes(term.value)
      case .map(_, let tree), .block(_, _, let tree), .spelled(let tree, _): tree.hasDecomposedText
      case .comment, .gap: false
      }
    }
  }
}

extension JobTree.Term {
  fileprivate var value: Value {
    switch self {
    case .pieces(let pieces): .string(pieces.map { $0.text { $0 } }.joined())
    case .document(let text, _): .string(text)
    case .number(let number): .number(Number(number))
    case .flag(let isOn): .bool(isOn)
    case .list(let terms): .tuple(terms.map(\.value))
    case .range(let numbers): .tuple(numbers.map { .number(Number($0)) })
    }
  }
}

extension JobTree.Piece {
  func text(escaping: (String) -> String) -> String {
    switch self {
    case .literal(let text): escaping(text)
    case .variable(let name): "${\(name)}"
    }
  }
}
