import Base
import Foundation
import JSON
import JobRules
import JobSchema
import Testing

/// `docs/reference/job.md` is made from the declarations of the fields, and from their doc comments.
@Suite struct ReferenceTests {
  private static let root = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../..")

  @Test func `the reference page matches the declarations`() throws {
    let page = Self.root.appending(path: "docs/reference/job.md")
    var writer = PageWriter(comments: try Self.comments())
    let text = Self.introduction + writer.sections() + (try Self.defaultsByType())
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      try text.write(to: page, atomically: true, encoding: .utf8)
    }
    let isCurrent = try String(contentsOf: page, encoding: .utf8) == text
    #expect(isCurrent, "run UPDATE=1 make test SUITE=JobRules")
  }

  private static let introduction = """
    # Job specification

    <!-- Made from Sources/Model/JobSchema/Blocks by JobRulesTests.ReferenceTests. -->

    Every block and argument of a job file, with its name in the JSON of the API, where durations are nanoseconds. A
    field without a name in job files is set by servers, or follows from other fields. Members that are not listed are
    stored and returned unchanged. [Compatibility](compatibility.md) says which of these nomadd's own clients run.

    *A change* says what happens to running allocations when a new version of the job changes the field. Where a table
    lacks that column, the row that leads to the block decides for all its fields.

    """

  /// What a group gets that says nothing.
  private static func defaultsByType() throws -> String {
    let types = ["service", "batch", "system", "sysbatch"]
    let groups = try types.map { try StoredJobTests.job(["Type": .string($0)]).groups[0].tree }
    var text = "\n## Defaults that depend on the type of the job\n\nAn empty cell: the group has no such block.\n\n"
    text += "| | \(types.joined(separator: " | ")) |\n|---|---|---|---|---|\n"
    for block in GroupFields.schema.declared where Set(groups.map { $0[block.name] }).count > 1 {
      guard case .block(let schema) = block.kind else { continue }
      for field in schema.declared {
        let cells = groups.map { $0[block.name]?[field.name].map { PageWriter.cell($0, of: field) } ?? "" }
        text += "| `\(block.fileName ?? "").\(field.fileName ?? "")` | \(cells.joined(separator: " | ")) |\n"
      }
    }
    return text
  }

  /// By the name of the block, or by that and the name of the field: `Task`, `Task.Driver`.
  private static func comments() throws -> [String: String] {
    let folder = root.appending(path: "Sources/Model/JobSchema/Blocks")
    var comments: [String: String] = [:]
    for file in try FileManager.default.contentsOfDirectory(at: folder, includingPropertiesForKeys: nil) {
      var (block, classComment, comment, pending) = ("", "", "", [String: String]())
      var property: Substring?
      for line in try String(contentsOf: file, encoding: .utf8).split(separator: "\n") {
        let code = line.drop { $0 == " " }
        let name = code.split(separator: "\"").dropFirst().first
        if code.hasPrefix("/// ") {
          comment += (comment.isEmpty ? "" : " ") + code.dropFirst(4)
          continue
        }
        if code.contains("final class") {
          classComment = comment
        } else if code.contains("static let declaration"), let name {
          block = String(name)
          comments[block] = classComment
        } else if code.hasPrefix("public let ") || code.hasPrefix("let ") {
          // The name may come on a later line, or in the initialiser.
          property = code.trimmingPrefix("public ").dropFirst(4).prefix(while: \.isLetter)
          pending[String(property ?? "")] = comment
        } else if let assigned = pending.keys.first(where: { code.contains("{ \($0) = Self.") }) {
          property = assigned[...]
        }
        if let known = property, let name {
          comments["\(block).\(name)"] = pending.removeValue(forKey: String(known))
          property = nil
        }
        comment = ""
      }
    }
    return comments
  }
}

/// One section for each kind of block, in the order in which a reader meets them.
private struct PageWriter {
  let comments: [String: String]
  private var blocks: [(schema: BlockSchema, title: String)] = []
  /// The blocks whose own fields say what a change does.
  private var deciding: Set<String> = [JobFields.schema.name]

  init(comments: [String: String]) { self.comments = comments }

  mutating func sections() -> String {
    visit(JobFields.schema, title: "job")
    return blocks.map { block in
      let (name, isDeciding) = (block.schema.name, deciding.contains(block.schema.name))
      var text = "\n## \(block.title)\n\n" + (comments[name].map { $0 + "\n\n" } ?? "")
      guard !block.schema.declared.isEmpty else { return text + "It has no fields.\n" }
      text += "| job file | API | type | default |\(isDeciding ? " a change |" : "") meaning |\n"
      text += "|---|---|---|---|\(isDeciding ? "---|" : "")---|\n"
      return text + block.schema.declared.map { row($0, of: name, isDeciding: isDeciding) }.joined()
    }.joined()
  }

  /// Breadth first, so that a block is named after its shortest path.
  private mutating func visit(_ root: BlockSchema, title: String) {
    blocks = [(root, title)]
    var next = 0
    while next < blocks.count {
      let owner = blocks[next]
      next += 1
      for field in owner.schema.declared {
        guard let inner = field.kind.schema else { continue }
        if field.effect == .byField { deciding.insert(inner.name) }
        guard !blocks.contains(where: { $0.schema.name == inner.name }) else { continue }
        let word = field.fileName ?? owner.schema.declared.last { $0.kind.schema === inner }?.fileName ?? field.name
        let isTaken = blocks.contains { $0.title == word }
        blocks.append((inner, isTaken ? "\(word) of \(owner.title)" : word))
      }
    }
  }

  private func row(_ field: FieldDeclaration, of block: String, isDeciding: Bool) -> String {
    let effect =
      switch field.effect {
      case _ where field.stage == .file: ""
      case .replaces: "replaces"
      case .inPlace: "in place"
      case .byField: "see its fields"
      }
    var cells = [
      field.isLabel ? "(label)" : field.fileName.map { "`\($0)`" } ?? "", field.stage == .file ? "" : "`\(field.name)`",
      type(of: field), field.isRequired ? "required" : initial(of: field),
    ]
    if isDeciding { cells.append(effect) }
    cells.append(comments["\(block).\(field.name)"] ?? "")
    return "| " + cells.joined(separator: " | ") + " |\n"
  }

  private func type(of field: FieldDeclaration) -> String {
    func link(_ word: String, _ schema: BlockSchema) -> String {
      let title = blocks.first { $0.schema.name == schema.name }?.title ?? ""
      return "[\(word)](#\(title.lowercased().replacing(" ", with: "-")))"
    }
    return switch field.kind {
    case .text: "string"
    case .integer: "integer"
    case .flag: "boolean"
    case .duration: "duration"
    case .texts: "strings"
    case .integers: "integers"
    case .map: "map of strings"
    case .lists: "map of lists"
    case .tree, .any: "anything"
    case .block(let schema), .defaultedBlock(let schema): link("block", schema)
    case .blocks(let schema), .labelledBlocks(let schema): link("blocks", schema)
    }
  }

  private func initial(of field: FieldDeclaration) -> String {
    field.defaultValue.isZero ? "" : Self.cell(field.defaultValue, of: field)
  }

  static func cell(_ value: JSONValue, of field: FieldDeclaration) -> String {
    guard case .duration = field.kind else { return "`\(value.text())`" }
    return "`\"\(GoDuration.text(.nanoseconds(value.integer ?? 0)))\"`"
  }
}
