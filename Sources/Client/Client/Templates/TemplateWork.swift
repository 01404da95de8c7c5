import Base
import JSON
import Templates
import Workload

/// One evaluation of the templates of a task. It may take seconds, so the shell carries it out on another thread.
public struct TemplateWork: Hashable, Sendable {
  /// What `carryOut` found; only the client reads it.
  public struct Outcome: Hashable, Sendable {
    let number: UInt64
    /// By position, for the templates that were evaluated.
    let result: Result<[Int: TaskTemplate.Output], TaskFailure>
  }

  let number: UInt64
  let machine: AllocationMachine
  let index: Int
  let state: TaskTemplates
  let host: TaskHost
  let time: WallTime

  /// For all templates of the task together.
  static let maximumWork = 4 * Template.maximumWork
  /// How far a change spreads through templates that read each other's files.
  private static let maximumPasses = 8

  /// Whose work this is; the children of a job count as that job.
  public var owner: JobKey { machine.owner }

  public static func == (a: Self, b: Self) -> Bool { a.number == b.number }
  public func hash(into hasher: inout Hasher) { hasher.combine(number) }

  /// Needs nothing but this value, and gives the same outcome every time.
  public func carryOut() -> Outcome {
    Outcome(number: number, result: Result { () throws(TaskFailure) in try render() })
  }

  private func render() throws(TaskFailure) -> [Int: TaskTemplate.Output] {
    let run = machine.tasks[index]
    let task = try TaskPreparation(machine, run.task, host, WorkMeter(limit: Self.maximumWork))
    let destinations = state.list.map { TemplateQuery(.file, task.place($0.block.destination)) }
    var texts = state.list.indices.map { state.list[$0].change?.text ?? run.rendered[$0] }
    var (list, answers, inputs) = (state.list, answers(task), inputs(task))
    // Files are read as they are about to be written, so that one change reaches all of them at once.
    for (query, text) in zip(destinations, texts) { if let text { answers[query] = .string(text) } }
    // It is no error that a file does not exist while its template waits for data.
    for query in destinations where answers[query]?.string == nil { answers[query] = nil }
    var due = Set(list.indices.filter { state.changed?.isDisjoint(with: list[$0].queries) != true })
    var outputs: [Int: TaskTemplate.Output] = [:]
    for _ in 0..<Self.maximumPasses {
      for position in list.indices where due.remove(position) != nil {
        let written = run.rendered[position]
        if written != nil, list[position].isOnce, !state.stale.contains(position) { continue }
        let own = destinations[position]
        inputs.answer = { [answers, read = state.answers[own]] in answers[$0] ?? ($0 == own ? read : nil) }
        let output = try list[position].render(inputs, task, written: written)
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
    let (interpolation, rules) = (task.interpolation(), host.rules.templates)
    var inputs = TemplateInputs()
    inputs.namespace = machine.job.specification.key.namespace
    inputs.region = host.region
    inputs.time = time
    inputs.environment = { interpolation.value($0[...]) }
    inputs.seed = "\(machine.id)".utf8.reduce(0) { $0 &* 31 &+ UInt64($1) }
    inputs.place = {
      task.place(ofAbsolute: $0) ?? (!rules.isSandboxed && TemplateQuery(.file, $0).isHostFile ? $0 : nil)
    }
    inputs.deniedFunctions = rules.deniedFunctions
    return inputs
  }

  private func answers(_ task: TaskPreparation) -> [TemplateQuery: JSONValue] {
    var answers = state.answers
    // The payload is not written until the task starts.
    if let file = task.task.dispatchPayload?.file, !file.isEmpty {
      let payload = String(decoding: machine.job.payload, as: UTF8.self)
      answers[TemplateQuery(.file, "local/\(file)")] = .string(payload)
    }
    // The allocation's services leave the catalogue during a restart and wait for their checks during an update. A
    // template that noticed would restart its task again, perhaps for ever.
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
  /// Other files are relative to the task's directory.
  var isHostFile: Bool { kind == .file && name.utf8.first == UInt8(ascii: "/") }
}
