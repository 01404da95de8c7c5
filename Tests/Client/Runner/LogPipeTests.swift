import Client
import Foundation
import Testing

@testable import Runner

@Suite struct LogPipeTests {
  @Test func `the log file exists before the task starts, however late the supervisor is`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    var settings = RunnerSettings(allocations: host.directory + "/alloc", records: host.directory + "/tasks")
    settings.supervisor = [host.directory + "/no-supervisor"]
    let task = RunnerHost.task("t", "")
    try TaskDirectory(settings.allocations, task.id).build([])
    let records = URL(fileURLWithPath: TaskRecords(settings, task.id).prefix).deletingLastPathComponent()
    try FileManager.default.createDirectory(at: records, withIntermediateDirectories: true)

    let pipe = LogPipe("stderr", of: task, settings, on: host.loop)
    defer { pipe.close() }
    close(try pipe.open())
    #expect(FileManager.default.fileExists(atPath: host.path("alloc/logs/t.stderr.0")))
  }
}
