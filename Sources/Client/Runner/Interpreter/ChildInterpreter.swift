import Client
import Glibc
import JSON
import Reactor
import Templates

/// The agent's end of `nomadd task-interpreter`, which it starts on demand. It blocks, so it is for the thread pool.
final class ChildInterpreter: Interpreter {
  /// The owner must stop this process, or give it to the next interpreter.
  private(set) var process: LimitedProcess?
  private let command: [String]
  private let processorSecondsMax: Int
  private let isCancelled: () -> Bool
  /// The processor time of this thread at which the current work ends; nil until its first request. Answering lookups
  /// and reading results can cost the agent more than they cost the child.
  private var deadlineMilliseconds: Int?
  private var failure: LimitedProcess.Failure?

  /// The work was not finished, for a reason that may pass.
  struct Interruption: Error {
    let text: String
  }

  init(_ settings: RunnerSettings, reusing process: LimitedProcess?, isCancelled: @escaping () -> Bool) {
    self.process = process?.ifRunning()
    command = [settings.supervisor.first ?? "", "task-interpreter"]
    processorSecondsMax = settings.interpreterSecondsMax
    self.isCancelled = isCancelled
  }

  /// Runs the work of one task, whose requests share one limit on processor time.
  func run<Value>(_ work: (any Interpreter) -> Value) -> Result<Value, Interruption> {
    let isReused = process != nil
    deadlineMilliseconds = nil
    let value = work(self)
    switch failure.take() {
    // What earlier jobs have left on the heap must not fail this one, so it gets a second try in a new process.
    case .crashed where isReused: return run(work)
    case .interrupted(let reason): return .failure(Interruption(text: "the interpreter's process \(reason)"))
    case .crashed, .outOfTime, nil: return .success(value)
    }
  }

  func render(
    _ text: String, left: String, right: String, _ inputs: TemplateInputs
  ) throws(TaskFailure) -> Template.Rendering {
    let details: JSONValue = ["left": .string(left), "right": .string(right), "inputs": inputs.json]
    let reply = try request(InterpreterMessage(kind: .render, details: details, text: text), inputs)
    guard reply.kind == .value else { throw TaskFailure(.setup, reply.text) }
    return Template.Rendering(json: reply.details, text: reply.text)
  }

  func evaluate(
    _ text: String, steps: inout Int, variable: @escaping (String) -> String?
  ) throws(TaskFailure) -> String {
    var inputs = TemplateInputs()
    inputs.environment = variable
    let reply: InterpreterMessage
    do throws(TaskFailure) {
      reply = try request(InterpreterMessage(kind: .evaluate, details: .integer(Int64(steps)), text: text), inputs)
    } catch {
      throw .config(error.text)
    }
    if let left = reply.details.integer { steps = Int(left) }
    guard reply.kind == .value else { throw TaskFailure(.validation, reply.text) }
    return reply.text
  }

  /// Sends a request, answers the child's lookups from `inputs`, and returns its last message.
  private func request(_ request: InterpreterMessage, _ inputs: TemplateInputs) throws(TaskFailure)
    -> InterpreterMessage
  {
    var message = request
    if deadlineMilliseconds == nil { message.processorSeconds = processorSecondsMax }
    let deadline = deadlineMilliseconds ?? Self.threadMilliseconds() + 1000 * processorSecondsMax
    deadlineMilliseconds = deadline
    do throws(LimitedProcess.Failure) {
      while Self.threadMilliseconds() < deadline {
        let reply = try exchange(message)
        switch reply.kind {
        case .variable: message = InterpreterMessage(found: inputs.environment(reply.text))
        case .filePath: message = InterpreterMessage(found: inputs.resolveFilePath(reply.text))
        case .query:
          message = InterpreterMessage(found: TemplateQuery(json: reply.details).flatMap(inputs.answer)?.text())
        case .render, .evaluate, .value, .absent, .failure: return reply
        }
      }
      process.take()?.stop()
      throw .outOfTime
    } catch {
      failure = error
      let cause =
        error == .outOfTime
        ? "takes more than \(processorSecondsMax) seconds of processor time"
        : "has crashed, or takes more than \(LimitedProcess.memoryBytesMax >> 20) MiB of memory"
      throw TaskFailure(.setup, "the evaluation \(cause); simplify it")
    }
  }

  private static func threadMilliseconds() -> Int {
    var used = timespec()
    unsafe clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used)
    return used.tv_sec * 1000 + used.tv_nsec / 1_000_000
  }

  private func exchange(_ message: InterpreterMessage) throws(LimitedProcess.Failure) -> InterpreterMessage {
    let child = if let running = process.take() { running } else { try LimitedProcess(command) }
    let (header, text) = message.parts
    guard let reply = InterpreterMessage(try child.exchange(header, text, isCancelled: isCancelled)) else {
      child.stop()
      throw .crashed
    }
    process = child
    return reply
  }
}
