import Base
import Descriptors
import JSON
import JobFile

/// A job in the form of the API.
struct FoundJob {
  /// The heading of the jobs that are made up in order to check a volume.
  static let volumes = "Volumes"

  var subject: String
  var posted: JSONObject
  /// What it is listed under if it works.
  var heading = "Jobs"
  /// Whether numbers or durations were made up, so that an error may not be the job's.
  var hasGuesses = false

  /// Gives usual values to the keys for which no placeholder is valid.
  fileprivate mutating func replaceUnknownChoices() {
    func isUnknown(_ key: String) -> Bool { Placeholders.occur(in: posted[key]?.text() ?? "") }
    if isUnknown("Periodic") { posted["Periodic"] = ["Specs": ["@daily"], "SpecType": "cron"] }
    posted = Self.withKnownOperators(posted)
    guard isUnknown("Type") else { return }
    posted["Type"] = posted["Periodic"]?.object == nil ? "service" : "batch"
    hasGuesses = true
  }

  /// nomadd has every operator of constraints and affinities, so the choice does not matter to the move.
  private static func withKnownOperators(_ object: JSONObject) -> JSONObject {
    var result = object
    if Placeholders.occur(in: object["Operand"]?.string ?? "") { result["Operand"] = "=" }
    for key in ["TaskGroups", "Tasks", "Constraints", "Affinities"] {
      guard let values = object[key]?.array else { continue }
      result[key] = .array(values.map { value in value.object.map { .object(withKnownOperators($0)) } ?? value })
    }
    return result
  }
}

extension MigrationCheck {
  private static let unsetVariable: TextSearch = #"^Unset variable "(.*)""#
  private static let variableType: TextSearch = #"variable\s+"?([\w-]+)"?\s*\{[^{}]*?\btype\s*=\s*(\w+(?:\(\w+)?)"#
  private static let lineNumber: TextSearch = #"^line:(\d+),"#
  private static let unknownValue: TextSearch = #"^(.*?[\w"]\s*=)\s*[^=]*(?:unfilled\d+x|\b(?:var|local)\.|\.value\b)"#
  private static let foreignSyntax: TextSearch =
    #"(?m)^\s*(job|group|task|name|image|type|driver) [ =]*".*(\[\[|\{\{|<%)"#
  /// A tag of Levant, Nomad Pack or ERB, or a value that is just a variable of Jinja.
  private static let foreignTag: TextSearch =
    #"\[\[-? *(\.\w|[a-z]\w* +[."(]).*\]\]|<%=|^\{\{ *[a-z][\w.]* *(\|.*)?\}\}$"#
  private static let templateName: TextSearch = #"\.(tpl|tftpl|tmpl|template|erb|in|tf|sh)\b"#

  mutating func readJob(_ file: RepositoryFile) {
    let isTemplate =
      TemplateOutline.isJinja(file) || Self.templateName.matches(String(file.name))
      || Self.foreignSyntax.matches(file.text)
    var plain: FoundJob?
    if case .success(let job) = parse(file.text, of: file), !Self.hasTags(.object(job.posted)) { plain = job }
    if !isTemplate, let plain { return jobs.append(plain) }
    for outline in TemplateOutline.all(of: file, placeholders) {
      switch parse(outline.text, of: file) {
      case .success(let job):
        jobs.append(job)
        reportOmissions(of: outline, in: file)
      case .failure(let error):
        // A valid job may only look like a template, as when it embeds a dashboard of Grafana.
        if let plain { return jobs.append(plain) }
        let first = error.diagnostics.first
        let line = Self.lineNumber.all(in: first?.place ?? "").first.map { ":" + $0[1] } ?? ""
        let reason = first.map { "\($0.summary); \($0.detail.numberedLines[0])" } ?? error.text
        report.add(.unchecked, file.path + line, "No valid job; correct it, render it, or pass --var: \(reason)")
      }
    }
  }

  /// A template whose tags are all inside strings is valid HCL too. Tags in a task's template are the task's own.
  private static func hasTags(_ value: JSONValue) -> Bool {
    switch value {
    case .string(let text): foreignTag.matches(text)
    case .array(let values): values.contains(where: hasTags)
    case .object(let object): object.members.contains { $0.name != "EmbeddedTmpl" && hasTags($0.value) }
    default: false
    }
  }

  /// Parses a job, and makes up the values that are missing until their types fit.
  private func parse(_ text: String, of file: RepositoryFile) -> Result<FoundJob, JobFileError> {
    var request = JobFileRequest(name: "line", bytes: Array(text.utf8), random: RandomSource(seed: 0))
    request.format = file.kind == .jobInJSON ? .api : .language
    request.arguments = variables
    request.variableFiles = variableFiles
    request.isStrict = false
    request.files = Self.files(around: file.path)
    let original = text.numberedLines
    var lines = original
    var attempts: [Int: Int] = [:]
    while true {
      let error: JobFileError
      switch request.parse() {
      case .failure(let failure): error = failure
      case .success(let posted):
        var job = FoundJob(subject: file.path, posted: posted)
        // The first two guesses are placeholders, which errors quote. In a loop, even those cause false duplicates.
        let isMadeUp = attempts.contains { $0.value > 2 || original[$0.key].contains(".value") }
        job.hasGuesses = isMadeUp || request.arguments.contains { $0.hasSuffix("=100") }
        job.replaceUnknownChoices()
        if text != file.text || request.arguments != variables {
          job.heading = "Jobs, apart from the values of their variables"
        }
        return .success(job)
      }
      let unset = error.diagnostics.compactMap { Self.unsetVariable.all(in: $0.summary).first?[1] }
      let assignments = unset.map { "\($0)=\(guess(variable: $0, in: text))" }.filter {
        !request.arguments.contains($0)
      }
      request.arguments += assignments
      guard assignments.isEmpty else { continue }
      let before = attempts
      let numbers = error.diagnostics.compactMap { Self.lineNumber.all(in: $0.place).first.flatMap { Int($0[1]) } }
      for index in Set(numbers.map { $0 - 1 }).sorted() where original.indices.contains(index) {
        // A file that lacks no value is simply wrong.
        guard text != file.text || request.arguments != variables,
          let line = guesses(for: original[index], number: index).dropFirst(attempts[index, default: 0]).first
        else { continue }
        lines[index] = line
        attempts[index, default: 0] += 1
      }
      guard attempts != before else { return .failure(error) }
      request.bytes = Array(lines.joined(separator: "\n").utf8)
    }
  }

  /// The line with a value of each type in place of its unknown one. The numbers differ, because ports must.
  private func guesses(for line: String, number: Int) -> [String] {
    guard let head = Self.unknownValue.all(in: line).first?[1] else { return [] }
    let word = placeholders.word(for: placeholders.restoring(String(line.dropFirst(head.count)).trimmed())).quoted
    let isLarge = ["static", "to ", "to=", "memory_max", "size"].contains(where: head.contains)
    let amount = isLarge ? 30_000 + number : head.contains("memory") ? 10 : 1
    let closing = String(repeating: " }", count: head.count { $0 == "{" })
    return [word, "[\(word)]", "\"10s\"", "\(amount)", "false", "{}"].map { "\(head) \($0)\(closing)" }
  }

  private func guess(variable name: String, in text: String) -> String {
    let word = placeholders.word(for: "${var.\(name)}")
    switch Self.variableType.all(in: text).first(where: { $0[1] == name })?[2] ?? "string" {
    case "string", "any": return word
    case "number": return "100"
    case "bool": return "true"
    case "list(string", "set(string": return "[\(word.quoted)]"
    case let type where type.hasPrefix("list") || type.hasPrefix("set"): return "[]"
    case let type: return type.hasPrefix("map") ? "{}" : "null"
    }
  }

  /// `file()` reads relative to where `nomad` is run, which is the job's folder or one above it.
  private static func files(around path: String) -> JobFileSystem {
    let bases = path.indices.filter { path[$0] == "/" }.reversed().map { String(path[...$0]) } + [""]
    let find: @Sendable (String) -> String? = { name in bases.map { $0 + name }.first(where: fileExists) }
    return JobFileSystem(currentDirectory: "/", homeDirectory: "/") { name in
      guard let found = find(name) else { return .failure(.missing) }
      return Result { try readFile(found) }.mapError { _ in .unreadable }
    } list: {
      find($0).map { listFiles(below: $0) } ?? []
    }
  }
}
