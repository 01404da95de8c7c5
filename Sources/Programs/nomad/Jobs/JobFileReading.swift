import Base
import Flags
import HTTP
import JobFile
import JobRules
import JobSchema

/// A parsed job file, with the source to store on the server.
struct SubmittedJob {
  var job: JSONObject
  var submission: JSONValue
  /// The keys in the file's `constraint` blocks that the parser dropped because they have no effect.
  var ignoredKeys: [String] = []

  var view: JobView { JobView(json: .object(job)) }
  var id: String { view.id }

  /// The CLI's warnings about the job, one sentence each. nomadd's servers report unused keys too, but the agent may be
  /// unreachable or run Nomad.
  var warnings: [String] {
    JobWarnings.all(in: view)
      + ignoredKeys.map { "job: constraint.\($0) has no effect; write operator = \($0.quoted)" }
      + UnusedKeys(in: JobDefinition(job)).warnings
  }

  /// A client for the job's namespace and region. The job file's values override flags and environment. Nomad 1.11.3
  /// does the same for the namespace.
  func client(_ call: Invocation) -> APIClient? {
    guard var client = call.client() else { return nil }
    if !view.namespace.isEmpty { client.namespace = view.namespace }
    if !view.region.isEmpty { client.region = view.region }
    return client
  }

  /// Options that control how a job file is parsed.
  static let options: [Option] = [
    Option(.json, help: "Parse the file as API JSON: either {\"Job\": {...}} or a bare job."),
    Option(.var, .strings, "<name>=<value>", "Set an HCL variable. Repeatable."),
    Option(.varFile, .strings, "<path>", "Read variables from a file. Repeatable."),
    Option(.hcl2Strict, .switch, "", default: "true", "Reject values for undeclared variables."),
    Option(.consulNamespace, .string, "<name>", "", use: .ignored("namespaces of Consul need Nomad Enterprise")),
    Option(.vaultNamespace, .string, "<name>", "", use: .ignored("each client's vault.namespace is used instead")),
  ]

  /// Reads `path`, or the file that the first argument names. Returns `nil` after printing an error.
  static func read(_ call: Invocation, path: String? = nil) -> SubmittedJob? {
    func refuse(_ text: String) -> SubmittedJob? {
      call.console.error("Error getting job struct: \(text)")
      return nil
    }
    // For a command that names the file itself, -json is about its output.
    let isJSON = path == nil && call.flags.bool(.json)
    let path = path ?? call.arguments.first ?? ""
    let bytes: [UInt8]
    let bytesMax = isJSON ? textBytesMax : LocalSystem.sourceBytesMax
    if path == "-" {
      do throws(SystemError) { bytes = try call.system.input(bytesMax: bytesMax) } catch { return refuse(error.text) }
    } else {
      guard call.system.exists(path) else {
        let place = call.system.absolute(path)
        return refuse(
          "Error getting jobfile from \(path.goQuoted): source path error: stat \(place): no such file or directory")
      }
      do throws(SystemError) {
        bytes = try call.system.read(path, bytesMax: bytesMax)
      } catch {
        return refuse("Error getting jobfile from \(path.goQuoted): \(error.text)")
      }
    }
    var seed = SystemRandomNumberGenerator()
    var request = JobFileRequest(
      name: String(path.split(separator: "/").last ?? "-"), bytes: bytes, random: RandomSource(seed: seed.next()))
    request.format = isJSON ? .api : .language
    request.arguments = call.flags.strings(.var)
    request.environment = call.system.environment()
    request.isStrict = call.flags.bool(.hcl2Strict)
    request.files = call.system.files
    for name in call.flags.strings(.varFile) {
      do throws(SystemError) {
        request.variableFiles.append(VariableFile(name: name, bytes: try call.system.read(name)))
      } catch {
        return refuse(JobFileError.unreadableVariableFile(name, reason: error.text).commandText(file: path))
      }
    }
    switch request.parseWithIgnoredKeys() {
    case .failure(let error):
      // The parser would complain of the first of many characters that another encoding has spoilt.
      for (name, bytes) in [(path, bytes)] + request.variableFiles.map({ ($0.name, $0.bytes) }) {
        do throws(SystemError) { _ = try savedText(bytes, of: name) } catch { return refuse(error.text) }
      }
      return refuse(ComposeCommand.advice(for: path, bytes) ?? error.commandText(file: path))
    case .success(let parsed):
      return SubmittedJob(job: parsed.job, submission: submission(request), ignoredKeys: parsed.ignoredKeys)
    }
  }

  /// The file's text and variables, which the servers store so that `job inspect -hcl` can show them.
  static func submission(_ request: JobFileRequest) -> JSONValue {
    var flags = JSONObject()
    for argument in request.arguments {
      let halves = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      if halves.count == 2 { flags[String(halves[0])] = .string(String(halves[1])) }
    }
    let files = request.variableFiles.map { String(decoding: $0.bytes, as: UTF8.self) }
    let submission: RequestBody<SubmissionField> = [
      .source: .string(String(decoding: request.bytes, as: UTF8.self)),
      .format: request.format == .api ? "json" : "hcl2", .variableFlags: .object(flags),
      .variables: .string(files.joined(separator: "\n")),
    ]
    return submission.json
  }
}
