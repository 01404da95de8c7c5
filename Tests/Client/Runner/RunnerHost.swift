import Base
import Client
import Foundation
import Reactor
import Testing
import Workload

@testable import Runner

/// A task runner on its own loop, with directories that are removed with it.
final class RunnerHost: LoopDelegate {
  let loop: Loop
  let directory: String
  private(set) var runner: TaskRunner?
  private(set) var reports: [TaskReport] = []
  var atEndOfTurn: () -> Void = {}
  static let allocation = AllocationID(high: 0x48f3_7e7b_474b_4b28, low: 0x9f65_17ca_b3df_e365)

  init(docker: String = "") throws {
    loop = try Loop()
    directory = NSTemporaryDirectory() + "/runner-\(UUID().uuidString.prefix(8))"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    try begin(docker: docker)
  }

  /// The runner of a new agent on the same directories.
  func begin(docker: String = "", confinesTasks: Bool = false, change: (inout RunnerSettings) -> Void = { _ in }) throws
  {
    runner?.close()
    reports = []
    var settings = RunnerSettings(allocations: directory + "/alloc", records: directory + "/tasks")
    settings.supervisor = [try Self.program, "task-supervisor"]
    settings.confinesTasks = confinesTasks
    settings.runsProcesses = true
    settings.fetching.environment = ["PATH": "\(directory):\(FetchSettings.path)"]
    settings.fetching.unpackedBytesMax = 1 << 20
    settings.docker.socket = docker
    change(&settings)
    runner = try TaskRunner(on: loop, settings: settings) { [unowned self] _, report in reports.append(report) }
  }

  func end() {
    runner?.close()
    runner = nil
    loop.shutDown()
    try? FileManager.default.removeItem(atPath: directory)
  }

  /// `nomadd`, which is built with the tests and is located next to them.
  static var program: String {
    get throws {
      let built =
        Bundle.allBundles.map(\.bundleURL).filter { $0.pathExtension == "xctest" }
        + [URL(filePath: CommandLine.arguments[0])]
      for url in built {
        let path = url.deletingLastPathComponent().appending(path: "nomadd").path
        if FileManager.default.isExecutableFile(atPath: path) { return path }
      }
      throw CocoaError(.fileNoSuchFile)
    }
  }

  static func task(_ name: String, _ script: String) -> TaskSpecification {
    var task = TaskSpecification(id: TaskID(allocation: allocation, task: name))
    task.driver = "raw_exec"
    task.config = ["args": .list([.text("-c"), .text(script)]), "command": .text("/bin/sh")]
    task.environment = ["PATH": "/usr/bin:/bin", "WORD": "hello"]
    return task
  }

  func perform(_ directive: TaskDirective) { runner?.perform(directive) }

  /// Runs the loop until the condition holds; false after `seconds`. Other processes write the logs, so it polls.
  func wait(seconds: Int = 10, _ condition: () -> Bool) -> Bool {
    for _ in 0..<100 * seconds where loop.run(self, within: .milliseconds(10), until: condition) { return true }
    return false
  }

  var exit: TaskExit? {
    for case .exited(let exit) in reports { return exit }
    return nil
  }

  var failure: TaskFailure? {
    for case .failed(let failure) in reports { return failure }
    return nil
  }

  func path(_ inside: String) -> String { "\(directory)/alloc/\(Self.allocation)/\(inside)" }

  func text(_ inside: String) -> String { (try? String(contentsOfFile: path(inside), encoding: .utf8)) ?? "" }

  // MARK: Events that do not occur here

  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {}
  func makeConnectionID() -> ConnectionID {
    var outbox = Outbox()
    return outbox.makeConnectionID()
  }
  func accepted(_ id: ConnectionID, from: SocketAddress, on: ListenerTag) {}
  func connected(_ id: ConnectionID) {}
  func received(_ id: ConnectionID, _ bytes: RawSpan) {}
  func disconnected(_ id: ConnectionID, _ end: StreamEnd) {}
  func deadlineReached() {}
  func signal(_ signal: LoopSignal) {}
  func turnEnded() { atEndOfTurn() }
}

/// Creates or replaces a file, and fails the test if it cannot.
func writeFile(_ path: String, with bytes: [UInt8]) {
  #expect(FileBytes.truncateAndWrite(path, with: bytes), "cannot write \(path)")
}
