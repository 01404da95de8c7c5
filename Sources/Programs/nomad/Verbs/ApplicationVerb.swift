import Base
import Flags
import HTTP

/// An everyday command: `nomad VERB [APPLICATION] [SERVICE]`. It finds its `Subject`, and hands on to the command for
/// jobs that does the work.
struct ApplicationVerb {
  /// What becomes of a name that no application has.
  enum Leniency {
    /// It is refused, so that nothing is done to an application whose name only begins like it.
    case none
    /// It is handed on, if it was typed.
    case typedNames
    /// It is handed on, and so is the folder's application if it is not deployed, or a missing name.
    case all
  }

  let name: String
  let synopsis: String
  var usage = "[<application>] [<service>]"
  /// Each is a command line after `nomad`, and what it does.
  let examples: KeyValuePairs<String, String>
  let help: String
  let essentials: [FlagName]
  let options: [Option]
  var spellings = Spellings()
  var operands = Subject.Operands.none
  var leniency = Leniency.none
  /// Whether Nomad's command has this verb for jobs.
  var isNomads = false
  /// Whether `-json` prints the outcome, because the command that does the work has no result of its own.
  var reportsOutcome = false
  /// Nomad's command of this name, which takes an instance.
  var forInstance: Subcommand?
  /// Takes a number that Docker would read as the value of an option out of the arguments.
  var strayValue: (Invocation) -> (option: String, arguments: [String])? = { _ in nil }
  let act: (Subject, Invocation) throws -> Int32

  var command: Subcommand {
    let width = examples.map(\.key.count).max() ?? 0
    let lines = examples.map { "  nomad \($0.key)\(String(repeating: " ", count: width - $0.key.count))   \($0.value)" }
    let own =
      options + (reportsOutcome ? [Option(.json, help: "Print the outcome as JSON, and all else on stderr.")] : [])
    let nomads = (forInstance?.ownOptions ?? []).filter { option in !own.contains { $0.name == option.name } }
    var command = Subcommand(
      words: name.split(separator: " ").map(String.init), synopsis: synopsis, usage: "[options] " + usage,
      help: lines.joined(separator: "\n") + "\n\n" + help,
      essentials: essentials, options: own + nomads, forwardsArguments: forInstance?.forwardsArguments ?? false
    ) { call in run(call) }
    command.spellings = spellings
    command.spellings?.beforeArguments.formUnion(Spellings.heroku.beforeArguments)
    command.takesApplication = true
    return command
  }

  private func run(_ given: Invocation) -> Int32 {
    given.console.printsTimesAsText = true
    // Without a name, Nomad's `status` and `ui` are about the whole cluster in every folder.
    if isNomads, leniency == .all, given.arguments.isEmpty {
      return given.attempt("Error") { try act(Subject(source: .unknown, application: "", words: []), given) }
    }
    guard let client = given.client() else { return 1 }
    return given.attempt("Error finding the application") {
      var call = given
      let first = call.arguments.first ?? ""
      let isID = first.hasSuffix("]") || Identifier(first).mayBeID && first.count >= Identifier.shortLength
      if let forInstance, call.flags.bool(.job) || isID { return call.handOn(to: forInstance, call.arguments) }
      var subject = try Subject.find(call.arguments, operands: operands, isNomads: isNomads, call, client)
      if let forInstance, try subject.isInstance(first, client) { return call.handOn(to: forInstance, call.arguments) }
      if let (option, arguments) = strayValue(call) {
        call = try call.parsed(by: call.command, adding: [option], without: [.tail], arguments)
        subject = try Subject.find(arguments, operands: operands, isNomads: isNomads, call, client)
      }
      if let refusal = refusal(of: subject, call) {
        // A token that may not list applications is told that instead.
        let advice = subject.application.isEmpty ? nil : try subject.advice(call, client)
        call.console.error(refusal)
        if let advice, subject.source == .unknown { call.console.printHint(advice) }
        return 1
      }
      let code = try reportsOutcome && call.flags.bool(.json) ? report(subject, call) : act(subject, call)
      // The command has said why it has failed, so a failure to add advice is not worth another message.
      if code == 1, subject.source == .unknown, !subject.application.isEmpty,
        let advice = try? subject.advice(call, client)
      {
        call.console.printHint(advice)
      }
      return code
    }
  }

  private func refusal(of subject: Subject, _ call: Invocation) -> String? {
    guard subject.services == nil, leniency != .all else { return nil }
    if subject.application.isEmpty {
      return "This folder has no application, so name one: " + call.line(with: ["NAME"])
    }
    if subject.source == .folder {
      return "\(subject.application), the application of this folder, is not deployed. 'nomad deploy' does that."
    }
    return leniency == .none ? "There is no application \(subject.application.quoted); 'nomad status' lists them." : nil
  }

  private func report(_ subject: Subject, _ call: Invocation) throws -> Int32 {
    call.console.textStream = .error
    let code = try act(subject, call)
    call.console.textStream = .output
    let outcome: JSONValue = [
      "Application": .string(subject.application), "ExitCode": .integer(Int64(code)),
      "Time": .integer(call.system.now()),
    ]
    return max(code, call.printJSONOrTemplate(outcome))
  }
}

extension Invocation {
  /// The options on the command line, each as `-name=value`.
  private func givenOptions(without omitted: [FlagName]) -> [(name: String, word: String)] {
    flags.parsed.command.options.filter { !omitted.map(\.rawValue).contains($0.name) }.flatMap { option in
      flags.parsed.strings(option.name).map { value in
        (option.name, "-" + option.name + (option.isSwitch && value == "true" ? "" : "=" + value))
      }
    }
  }

  /// This command line with other arguments, for a message. The token is left out.
  func line(with arguments: [String]) -> String {
    (["nomad"] + command.words + givenOptions(without: [.token]).map(\.word) + arguments).map(\.shellQuoted)
      .joined(separator: " ")
  }

  /// This invocation as `target` would see it with these arguments. Messages still name the command that was typed.
  func parsed(by target: Subcommand, adding: [String] = [], without: [FlagName] = [], _ arguments: [String])
    throws(FlagError) -> Invocation
  {
    let given = givenOptions(without: without)
    if let other = given.first(where: { given in !target.commandLine.options.contains { $0.name == given.name } }) {
      throw .misuse("-\(other.name) does not go with these arguments")
    }
    var call = self
    call.flags = try target.flags(given.map(\.word) + adding + ["--"] + arguments)
    return call
  }

  /// Runs `target` with the options of this invocation, and returns its exit code.
  func handOn(to target: Subcommand, adding: [String] = [], without: [FlagName] = [], _ arguments: [String]) -> Int32 {
    do throws(FlagError) {
      var call = try parsed(by: target, adding: adding, without: without, arguments)
      return target.run?(&call) ?? 1
    } catch {
      switch error {
      case .misuse(let text), .help(let text): return failWithUsage(text)
      }
    }
  }
}

extension JSONValue {
  /// This value with its times as `logs` prints them. The API has them as numbers in several units, and as text.
  var withTimesAsText: JSONValue {
    if let array { return .array(array.map(\.withTimesAsText)) }
    guard let object else { return self }
    let members: [JSONObject.Member] = object.members.map { member in
      let mayBeTime = ["Time", "At", "Since", "Until", "By", "stamp"].contains(where: member.name.hasSuffix)
      let time = mayBeTime ? member.value.time(named: member.name) : nil
      return .init(name: member.name, value: time ?? member.value.withTimesAsText)
    }
    return .object(JSONObject(members: members))
  }

  /// Null for a time that is not set; nil if this is no time.
  private func time(named name: String) -> JSONValue? {
    if let parts = string?.wholeMatch(of: /(\d{4}-\d\d-\d\dT[\d:]{8})(?:\.(\d+))?Z/) {
      return parts.1.hasPrefix("0001") ? JSONValue.null : .string("\(parts.1).\(((parts.2 ?? "") + "000").prefix(3))Z")
    }
    guard case .integer(let number) = self else { return nil }
    // Nomad counts nanoseconds or seconds, and the timeline milliseconds. Other such numbers are durations.
    switch number {
    case 0: return JSONValue.null
    case 1_000_000_000_000_000_000...: return .string(JobLogPrinter.text(of: number / 1000))
    case _ where name.hasSuffix("Time"): return nil
    case 1_000_000_000_000..<5_000_000_000_000: return .string(JobLogPrinter.text(of: number * 1000))
    case 1_000_000_000..<5_000_000_000: return .string(JobLogPrinter.text(of: number * 1_000_000))
    default: return nil
    }
  }
}
