import Client
import Glibc
import JSON
import Reactor
import Templates

/// `nomadd task-interpreter`: renders templates and evaluates the expressions of `config` for the agent, until the
/// socket that is its standard input is closed. Returns the exit status.
public func runInterpreter() -> Int32 {
  let channel = LimitedProcess.enter()
  while let request = channel.receiveMessage() {
    if request.processorSeconds > 0 { LimitedProcess.limitProcessorTime(toSeconds: request.processorSeconds) }
    let run = InterpreterRun(channel)
    var reply = (request.kind == .render ? run.render(request) : run.evaluate(request)).parts
    if reply.header.count > InterpreterRun.headerBytesMax || reply.text.count > LimitedProcess.replyBytesMax {
      reply = InterpreterMessage(kind: .failure, text: "the result or its queries are too large; shorten them").parts
    }
    guard channel.send(reply.header, reply.text) else { return 1 }
  }
  return 0
}

/// One request in the child, and what it has looked up so far.
private final class InterpreterRun {
  private let channel: MessageChannel
  private var variables: [String: String?] = [:]
  private var filePaths: [String: String?] = [:]
  private var answers: [TemplateQuery: JSONValue?] = [:]

  /// The agent parses headers, and keeps the queries in them.
  static let headerBytesMax = 4 << 20
  /// A longer variable name or path is not looked up, since that is work for the agent.
  private static let nameBytesMax = 4096

  init(_ channel: MessageChannel) { self.channel = channel }

  func render(_ request: InterpreterMessage) -> InterpreterMessage {
    var inputs = TemplateInputs(json: request.details["inputs"] ?? .null)
    inputs.environment = { [self] in lookUp(.variable, $0, cache: &variables) }
    inputs.resolveFilePath = { [self] in lookUp(.filePath, $0, cache: &filePaths) }
    inputs.answer = answer
    let left = request.details["left"]?.string ?? ""
    let right = request.details["right"]?.string ?? ""
    let (details, text) = InProcessInterpreter().render(request.text, left: left, right: right, inputs).message
    return InterpreterMessage(kind: .value, details: details, text: text)
  }

  func evaluate(_ request: InterpreterMessage) -> InterpreterMessage {
    var steps = Int(request.details.integer ?? 0)
    do throws(TaskFailure) {
      let text = try InProcessInterpreter().evaluate(request.text, steps: &steps) { [self] in
        lookUp(.variable, $0, cache: &variables)
      }
      return InterpreterMessage(kind: .value, details: .integer(Int64(steps)), text: text)
    } catch {
      return InterpreterMessage(kind: .failure, details: .integer(Int64(steps)), text: error.text)
    }
  }

  private func lookUp(_ kind: InterpreterMessage.Kind, _ name: String, cache: inout [String: String?]) -> String? {
    guard name.utf8.count <= Self.nameBytesMax else { return nil }
    if let known = cache[name] { return known }
    let value = ask(InterpreterMessage(kind: kind, text: name))
    cache.updateValue(value, forKey: name)
    return value
  }

  private func answer(_ query: TemplateQuery) -> JSONValue? {
    if let known = answers[query] { return known }
    // The agent has written this JSON from a value that the same parser has read.
    let value = ask(InterpreterMessage(kind: .query, details: query.json)).flatMap {
      try? JSONValue(parsing: Array($0.utf8))
    }
    answers.updateValue(value, forKey: query)
    return value
  }

  /// Exits if the agent is gone.
  private func ask(_ lookup: InterpreterMessage) -> String? {
    let (header, text) = lookup.parts
    // Such a query also makes the result too large, which reports it.
    guard header.count <= Self.headerBytesMax else { return nil }
    guard channel.send(header, text), let reply = channel.receiveMessage() else { _exit(1) }
    return reply.kind == .value ? reply.text : nil
  }
}

extension MessageChannel {
  fileprivate func receiveMessage() -> InterpreterMessage? {
    receive(byteCountMax: LimitedProcess.memoryBytesMax).flatMap { InterpreterMessage($0) }
  }
}
