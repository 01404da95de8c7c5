import Base
import JSON
import Templates
import Workload

/// One evaluation of the templates of a task. It may take seconds, so the I/O layer carries it out on another thread.
public struct TemplateWork: Hashable, Sendable {
  /// The result of `evaluate`, which only the client reads.
  public struct Outcome: Hashable, Sendable {
    let number: UInt64
    /// By position, for the templates that were evaluated.
    let result: Result<[Int: TaskTemplate.Output], TaskFailure>
    /// Set after a failure too, because the error may quote a secret.
    let secrets: TemplateSecrets
  }

  let number: UInt64
  @Shared var machine: AllocationMachine
  /// The index of the task in `machine.tasks`.
  let index: Int
  let state: TaskTemplates
  @Shared var host: TaskHost
  let time: WallTime

  /// The work limit for all templates of the task together.
  static let workMax = 4 * Template.workMax
  /// The maximum number of passes, which limits how far a change propagates through templates that read each other's
  /// files.
  private static let passesMax = 8

  /// The job that this work counts against. Child jobs count as their parent.
  public var owner: JobKey { machine.owner }

  public static func == (a: Self, b: Self) -> Bool { a.number == b.number }
  public func hash(into hasher: inout Hasher) { hasher.combine(number) }

  /// Renders the templates. The outcome depends on nothing but this value, unless the interpreter fails.
  public func evaluate(with interpreter: any Interpreter) -> Outcome {
    let result = Result { () throws(TaskFailure) in try render(with: interpreter) }
    return Outcome(number: number, result: result, secrets: secrets())
  }

  private func secrets() -> TemplateSecrets {
    let run = machine.tasks[index]
    var answers = state.answers.map { ($0.key, $0.value) }
    for case (let query, .success(let value)) in run.vault.answers { answers.append((query, value)) }
    let pending = state.list.filter(\.block.setsEnvironment).compactMap(\.change?.text)
    let environment = (run.interpolatedSecrets + pending).joined(separator: "\n")
    return run.templateSecrets.updated(with: answers, keepingThoseIn: environment)
  }

  private func render(with interpreter: any Interpreter) throws(TaskFailure) -> [Int: TaskTemplate.Output] {
    let run = machine.tasks[index]
    let meter = WorkMeter(limit: Self.workMax)
    var task = try TaskPreparation(machine, run.task, host, meter)
    var (list, answers) = (state.list, answers(task))
    var texts = list.indices.map { list[$0].change?.text ?? run.rendered[$0] }
    var due = Set(list.indices.filter { state.changed?.isDisjoint(with: list[$0].queries) != true })
    var outputs: [Int: TaskTemplate.Output] = [:]
    var hasNewToken = false
    // The tokens and the `secret` blocks come first, because they define variables for the other templates.
    let prerequisites = list.indices.filter { list[$0].definition.isPrerequisite }
    if !prerequisites.isEmpty {
      var machine = machine
      var inputs = inputs(task)
      inputs.answer = { [answers] in answers[$0] }
      for position in prerequisites {
        if due.contains(position), texts[position] == nil || !list[position].isOnce {
          outputs[position] = try list[position].render(inputs, task, written: texts[position], with: interpreter)
        }
        if let text = outputs[position]?.text, text != texts[position] {
          hasNewToken = hasNewToken || texts[position] != nil
          texts[position] = text
          due = Set(list.indices)
        }
        machine.tasks[index].rendered[position] = texts[position]
      }
      guard run.artifacts.isEmpty, prerequisites.allSatisfy({ texts[$0] != nil }) else { return outputs }
      due.subtract(prerequisites)
      task = try TaskPreparation(machine, run.task, host, meter)
    }
    var inputs = inputs(task)
    let destinations = list.map { TemplateQuery(.file, task.taskRelativePath($0.block.destination)) }
    // A template that reads another's destination gets the pending output, so that both change together.
    for (query, text) in zip(destinations, texts) { if let text { answers[query] = .string(text) } }
    // It is no error that a file does not exist while its template waits for data.
    for query in destinations where answers[query]?.string == nil { answers[query] = nil }
    for _ in 0..<Self.passesMax {
      for position in list.indices where due.remove(position) != nil {
        let written = run.rendered[position]
        if written != nil, list[position].isOnce, !state.stale.contains(position) { continue }
        // A template that reads its own destination before it has any output gets what is on disk.
        let own = destinations[position]
        inputs.answer = { [answers, read = state.answers[own]] in answers[$0] ?? ($0 == own ? read : nil) }
        var output = try list[position].render(inputs, task, written: written, with: interpreter)
        // The template may read the Vault token from the environment, so it is written together with the token.
        if hasNewToken, output.text != texts[position] { output.queries.insert(VaultSession.tokenQuery) }
        list[position].take(output)
        outputs[position] = output
        guard let text = output.text, text != texts[position] else { continue }
        texts[position] = text
        answers[destinations[position]] = .string(text)
        due.formUnion(list.indices.filter { $0 != position && list[$0].queries.contains(destinations[position]) })
        let limit = host.rules.templates.outputBytesMax
        guard texts.reduce(0, { $0 + ($1?.utf8.count ?? 0) }) <= limit else {
          let text = "the templates of the task are larger than \(limit) bytes"
          throw TaskFailure(.setup, TemplateRules.exceeded(text, setting: "max_output_size"))
        }
      }
    }
    let own = Set(destinations.indices.filter { texts[$0] != nil }.map { destinations[$0] })
    for position in outputs.keys { outputs[position]?.ownFiles = list[position].queries.intersection(own) }
    return outputs
  }

  private func inputs(_ task: TaskPreparation) -> TemplateInputs {
    let interpolation = task.interpolation()
    let rules = host.rules.templates
    var inputs = TemplateInputs()
    inputs.namespace = machine.job.specification.key.namespace
    inputs.region = host.region
    inputs.time = time
    inputs.usesConsul = machine.services.consul.isUsed
    inputs.environment = { interpolation.value($0[...]) }
    // A hash of the allocation's ID, so that the seed is the same at every rendering.
    inputs.seed = "\(machine.id)".utf8.reduce(0) { $0 &* 31 &+ UInt64($1) }
    inputs.resolveFilePath = {
      task.taskRelativePath(ofAbsolute: $0) ?? (!rules.isSandboxed && TemplateQuery(.file, $0).isHostFile ? $0 : nil)
    }
    inputs.deniedFunctions = rules.deniedFunctions
    inputs.hasSecretEnvironment = task.task.hasPrerequisites
    return inputs
  }

  private func answers(_ task: TaskPreparation) -> [TemplateQuery: JSONValue] {
    var answers = state.answers
    // Secrets that were restored after an agent restart are available before any template has asked for them.
    for case (let query, .success(let value)) in machine.tasks[index].vault.answers { answers[query] = value }
    // The payload is not written until the task starts.
    if let file = task.task.dispatchPayload?.file, !file.isEmpty {
      let payload = String(decoding: machine.job.payload, as: UTF8.self).streamSafe
      answers[TemplateQuery(.file, "local/\(file)")] = .string(payload)
    }
    // Adds the allocation's own services to the answers that lack them. They are out of the catalog during a restart or
    // an update, and a template that noticed would restart its task again, perhaps for ever.
    let started = machine.tasks.filter { !$0.state.startedAt.isZero && !$0.isDead }.map(\.task.name)
    let own = machine.services.defined.filter { $0.owner.task.isEmpty || started.contains($0.owner.task) }
    for (query, answer) in state.answers where query.kind == .service && query.choice.isEmpty {
      let listed = answer.array ?? []
      let absent = own.filter { service in
        (service.name, service.namespace, host.region) == (query.name, query.namespace, query.region)
          && !listed.contains { $0["ID"]?.string == service.id }
      }
      if !absent.isEmpty { answers[query] = .array(listed + absent.map { $0.record(on: host) }) }
    }
    return answers
  }
}

extension TemplateQuery {
  /// Whether the query reads an absolute path on the host, rather than one relative to the task's directory.
  var isHostFile: Bool { kind == .file && name.utf8.first == UInt8(ascii: "/") }
}
