import Base
import JSON
import JobSchema

/// A job file and all its inputs. Nothing else is read, so the same request always produces the same job.
public struct JobFileRequest: Sendable {
  /// The notation that the job is written in.
  public enum Format: Sendable {
    /// HCL, or its JSON syntax when the text begins with `{`.
    case language
    /// API JSON: `{"Job": {...}}` or the job itself.
    case api
  }

  /// The file name for error messages, without its directory.
  public var name: String
  /// The file's content, not yet parsed.
  public var bytes: [UInt8]
  public var format = Format.language
  /// `name=value` from the command line, in order. One without `=` is ignored.
  public var arguments: [String] = []
  /// The files of `-var-file`.
  public var variableFiles: [VariableFile] = []
  /// Only `NOMAD_VAR_...` entries are used.
  public var environment: [String: String] = [:]
  /// Whether values for undeclared variables are errors.
  public var isStrict = true
  /// `nil` for untrusted job files, which makes file and path functions fail.
  public var files: JobFileSystem?
  /// For `uuidv4` and `bcrypt`.
  public var random: RandomSource

  public init(name: String, bytes: [UInt8], random: RandomSource) {
    self.name = name
    self.bytes = bytes
    self.random = random
  }

  /// The job as it is posted to the API: fields that the file omits are null or empty, for the server to fill in.
  public func parse() -> Result<JSONObject, JobFileError> { parseWithIgnoredKeys().map(\.job) }

  /// Like `parse`, but also returns the keys of `constraint` blocks that are accepted and ignored, as in Nomad 1.11.3.
  public func parseWithIgnoredKeys() -> Result<(job: JSONObject, ignoredKeys: [String]), JobFileError> {
    do {
      guard format == .api else { return .success(try job()) }
      return .success((job: try APIJob.object(bytes), ignoredKeys: []))
    } catch {
      return .failure(error)
    }
  }

  private func job() throws(JobFileError) -> (job: JSONObject, ignoredKeys: [String]) {
    let source = SourceText(name: name, bytes: bytes)
    let (body, errors) = Body.document(source)
    guard errors.isEmpty else { throw JobFileError(errors, showsFirstOnly: true) }
    let functions = FunctionEnvironment(files: files, random: random)
    var decoder = JobDecoder(evaluator: Evaluator(source: source, environment: functions))

    func throwIfFailed(_ decoder: JobDecoder, _ more: [SourceDiagnostic] = []) throws(JobFileError) {
      if let limitError = decoder.evaluator.limitError { throw JobFileError([limitError]) }
      let all = more + decoder.diagnostics
      if !all.isEmpty { throw JobFileError(all) }
    }

    let content = decoder.content(of: body, Self.schema, in: Scope(), allowsDynamicBlocks: false)
    try throwIfFailed(decoder)

    var variables = VariableTable(environment: functions, isStrict: isStrict)
    variables.declare(content.blocks, decoder: &decoder)
    try assign(to: &variables)
    variables.check(evaluator: &decoder.evaluator)
    try throwIfFailed(decoder, variables.diagnostics)

    let locals = LocalTable.value(
      of: content.blocks.filter { $0.type == "locals" }, variables: variables.value, decoder: &decoder)
    try throwIfFailed(decoder)

    let scope = Scope([("var", variables.value), ("local", locals)])
    guard let block = decoder.job(of: content.blocks.filter { $0.type == "job" }, in: scope) else {
      throw JobFileError(
        decoder.diagnostics + [SourceDiagnostic("Missing job block", "Put the groups inside job \"NAME\" { ... }.")])
    }
    try throwIfFailed(decoder)
    let job = decoder.object(JobFields.schema, from: block)
    try throwIfFailed(decoder)
    if !decoder.freeFormErrors.isEmpty { throw JobFileError(decoder.freeFormErrors, showsFirstOnly: true) }
    return (job, decoder.ignoredKeys.sorted())
  }

  private static let schema = BodySchema(
    blocks: [
      .init(name: "job", label: "name"), .init(name: "variable", label: "name"), .init(name: "variables"),
      .init(name: "locals"),
    ])

  /// Later sources override earlier ones.
  private func assign(to variables: inout VariableTable) throws(JobFileError) {
    let prefix = "NOMAD_VAR_"
    for (name, text) in environment.sorted(by: { $0.key < $1.key }) where name.hasPrefix(prefix) {
      variables.assign(String(name.dropFirst(prefix.count)), text, from: .environment)
    }
    for file in variableFiles {
      let errors = variables.assign(file: file)
      if !errors.isEmpty {
        throw JobFileError(errors, showsFirstOnly: true, prefix: "unable to parse var file: ")
      }
    }
    for argument in arguments {
      let parts = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      guard parts.count == 2 else { continue }
      variables.assign(String(parts[0]), String(parts[1]), from: .argument)
    }
  }
}

extension Body {
  /// A document in the native syntax, or in JSON when its first non-space character is a brace.
  static func document(_ source: SourceText) -> (body: Body, diagnostics: [SourceDiagnostic]) {
    guard source.bytes.count <= SourceText.byteCountMax else {
      return (
        Body(), [SourceDiagnostic("File too large", "A job file may be at most \(SourceText.byteCountMax) bytes.")]
      )
    }
    guard source.bytes.first(where: { $0 != 0x20 && $0 != 0x09 }) == UInt8(ascii: "{") else {
      return Parser.body(of: source)
    }
    do {
      let node = try JSONNode(source)
      return (Body(start: node.range, json: node), [])
    } catch {
      return (Body(), [error.diagnostic(in: source)])
    }
  }
}

extension JobDecoder {
  /// The file's only job, with the names that its expressions may use.
  mutating func job(of blocks: [BodyContent.Block], in scope: Scope) -> BodyContent.Block? {
    guard var job = singleBlock(blocks, .rejected) else { return nil }
    job.scope = scope
    return job
  }
}
