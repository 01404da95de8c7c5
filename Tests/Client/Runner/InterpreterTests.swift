import Base
import Foundation
import JSON
import Reactor
import Templates
import Testing
import Wire
import Workload

@testable import Client
@testable import Runner

/// Templates and the expressions of `config`, in the real child process.
@Suite(.serialized) struct InterpreterTests {
  /// Runs `body` with an interpreter whose process begins with the shell commands in `prelude`.
  private func withInterpreter(
    prelude: String = "", seconds: Int = 100, _ body: (ChildInterpreter) throws -> Void
  ) throws {
    let host = try RunnerHost()
    defer { host.end() }
    var settings = RunnerSettings(allocations: "", records: "")
    settings.supervisor = [try program(prelude: prelude, on: host)]
    settings.interpreterSecondsMax = seconds
    let interpreter = ChildInterpreter(settings, reusing: nil) { false }
    defer { interpreter.process?.stop() }
    try body(interpreter)
  }

  private func program(prelude: String, on host: RunnerHost) throws -> String {
    let path = host.directory + "/program"
    let script = "#!/bin/sh\n\(prelude)\nexec \(try RunnerHost.program) \"$@\"\n"
    // A file that this process had open for writing could still be open in another test's child, and would not run.
    try #require(ProgramCall(["install", "/dev/stdin", path], input: Array(script.utf8)).isSuccess)
    return path
  }

  /// The output, or the text of the failure.
  private func output(of text: String, times: Int = 1, in interpreter: ChildInterpreter) throws -> String {
    try interpreter.run { interpreter in
      do {
        let all = try (0..<times).map { _ in try interpreter.render(text, left: "", right: "", TemplateInputs()) }
        return try all[0].result.get()
      } catch {
        return "\(error)"
      }
    }.get()
  }

  private func task(_ name: String, _ script: String, namespace: String = "default", key: String? = nil)
    -> TaskSpecification
  {
    var task = RunnerHost.task(name, script)
    if let key { task.config[key] = .text(script) }
    task.configWork = ConfigWork(
      owner: JobKey(namespace: namespace, id: name), config: task.config, variables: ["A": "a"], secrets: [:],
      host: TaskHost())
    task.config = [:]
    return task
  }

  @Test func `the child renders what the library renders`() throws {
    var inputs = TemplateInputs()
    inputs.namespace = "shop"
    inputs.region = "west"
    inputs.time = WallTime(unixNanoseconds: 1_797_492_099_000_000_000)
    inputs.seed = .max
    inputs.deniedFunctions = ["toUpper"]
    inputs.environment = { ["A": "ä\0\n\"", "EMPTY": ""][$0] }
    inputs.resolveFilePath = { $0 == "/local/f" ? "local/f" : nil }
    let answers: [String: JSONValue] = ["local/f": "text", "v": ["Items": ["a": "1"]], "none": [], "gone": nil]
    inputs.answer = { answers[$0.name] }
    let texts = [
      "<<env `A`>> <<envOrDefault `EMPTY` `x`>> <<envOrDefault `B` `y`>>", "<<timestamp>> <<sprig_randInt 0 99999>>",
      "<<file `/local/f`>>", "<<file `/other`>>", "<<with nomadVar `v`>><<.a>><<.b>><<end>>", "<<nomadVar `later`>>",
      "<<range service `none`>><<end>>", "<<nomadVarExists `gone`>>", "<<secret `p` `a=b`>><<key `k`>>",
      "\n<<toUpper `a`>>", "\n\n<<end>>", "<<parseInt (env `A`)>>",
    ]
    try withInterpreter { interpreter throws in
      for flag in [false, true] {
        inputs.usesConsul = flag
        inputs.failsOnMissingKey = flag
        inputs.hasSecretEnvironment = flag
        for text in texts {
          let expected = Template.render(text, left: "<<", right: ">>", inputs)
          #expect(try interpreter.render(text, left: "<<", right: ">>", inputs) == expected, "\(text)")
        }
      }
    }
  }

  @Test func `a template that takes too much memory ends only its interpreter`() throws {
    let large = "{{$a := sprig_repeat 1000 `x`}}" + String(repeating: "{{$b := sprig_repeat 8000 $a}}", count: 4)
    try withInterpreter(prelude: "ulimit -d 24000") { interpreter throws in
      #expect(try output(of: "{{add 1 2}}", in: interpreter) == "3")
      #expect(try output(of: large, in: interpreter).contains("MiB of memory"))
      #expect(try output(of: "{{add 1 2}}", in: interpreter) == "3")
    }
  }

  @Test func `the templates of a task share a limit on processor time`() throws {
    try withInterpreter(seconds: 1) { interpreter throws in
      #expect(try output(of: "{{range 20000}}{{end}}", times: 100_000, in: interpreter).contains("of processor time"))
      #expect(try output(of: "{{add 1 2}}", in: interpreter) == "3")
    }
  }

  @Test func `the lookups of a template count towards a limit in the agent`() throws {
    var inputs = TemplateInputs()
    inputs.environment = { name in "\(String(repeating: name + "/", count: 10_000).split(separator: "/").count)" }
    try withInterpreter(seconds: 1) { interpreter throws in
      let failure = #expect(throws: TaskFailure.self) {
        try interpreter.render("{{range 10000}}{{env (print .)}}{{end}}", left: "", right: "", inputs)
      }
      #expect(failure?.text.contains("of processor time") == true)
    }
  }

  @Test(arguments: ["kill -KILL $$", "exit 127"])
  func `an interpreter that ends for another reason is no fault of the template`(prelude: String) throws {
    try withInterpreter(prelude: prelude) { interpreter throws in
      #expect(throws: ChildInterpreter.Interruption.self) { try output(of: "a", in: interpreter) }
    }
  }

  @Test(arguments: ["work_dir", "tty"])
  func `a task starts with its evaluated config, and is recovered and stopped without one`(key: String) throws {
    let host = try RunnerHost()
    defer { host.end() }
    host.perform(.start(task("web", "echo ${upper(A)}; exec sleep 60")))
    #expect(host.wait(seconds: 60) { host.text("alloc/logs/web.stdout.0") == "A\n" && host.reports.contains(.started) })
    try host.begin()
    let changed = task("web", "${unknown}", key: key)
    host.perform(.recover(changed))
    #expect(host.reports.contains(.recovered) == (key != "tty"))
    host.perform(.stop(changed.id, signal: "SIGKILL", within: .seconds(5)))
    #expect(host.wait(seconds: 60) { host.exit != nil })
    #expect(host.exit?.signal == 9)
  }

  @Test func `a stop cancels a start that waits for its config`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let first = task("web", "echo ${upper(A)}")
    host.perform(.start(first))
    host.perform(.stop(first.id, signal: "", within: .seconds(5)))
    host.perform(.start(task("web", "${b}")))
    #expect(host.wait(seconds: 60) { host.failure != nil })
    let reason = "Unknown variable: \"b\" is not set for this task; write $${b} to pass the text on as it is."
    #expect(host.reports == [.lost, .failed(.config(reason))])
  }

  @Test(arguments: ["SEGV", "KILL"]) func `only a crash of its config fails a task for good`(signal: String) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let program = try program(prelude: "ulimit -c 0; kill -\(signal) $$", on: host)
    try host.begin { $0.supervisor = [program] }
    host.perform(.start(task("web", "${upper(A)}")))
    #expect(host.wait(seconds: 60) { host.failure != nil })
    #expect(host.failure?.isFinal == (signal == "SEGV"))
  }

  @Test func `the jobs of one namespace do not keep another waiting`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    // One of the two processes never answers, so that the order does not depend on their speed.
    let program = try program(prelude: "mkdir \(host.directory)/first && exec sleep 600", on: host)
    try host.begin { $0.supervisor = [program] }
    for number in 0..<20 { host.perform(.start(task("many\(number)", "${many}"))) }
    host.perform(.start(task("other", "${other}", namespace: "other")))
    #expect(host.wait(seconds: 60) { host.reports.count == 20 })
    #expect(host.reports.firstIndex { "\($0)".contains("other") } == 1)
  }
}
