import Base
import Client
import Glibc
import Reactor
import Workload

/// An allocation's ephemeral disk as a tar stream, produced only as fast as it is read.
final class DiskSnapshot {
  private let loop: Loop
  private let send: ([UInt8]) -> Bool
  private let ended: (FileFailure?) -> Void
  private var reader: Int32
  private var run: ProgramRun?
  private var failure: String?
  private var timer: DelayedCall?

  init(
    of id: AllocationID, tasks: [String], number: Int, _ settings: RunnerSettings, on loop: Loop,
    send: @escaping ([UInt8]) -> Bool, ended: @escaping (FileFailure?) -> Void
  ) throws(TaskFailure) {
    self.loop = loop
    self.send = send
    self.ended = ended
    guard let pipe = ProgramRun.makeSocketPair() else { throw TaskDirectory.failure("create a pipe") }
    reader = pipe.reader
    let root = AllocationTree(settings.allocations, id).root
    let command = ProcessCommand(
      program: settings.supervisor.first ?? "", arguments: [DiskArchive.subcommand, root] + tasks, directory: "/",
      environment: RootlessNamespace.environment)
    do throws(TaskFailure) {
      // `record` is the process's state file, and `number` keeps concurrent snapshots apart. The suffix `.hook` makes
      // the next agent's `HookRunner` kill the process if it is left over.
      run = try ProgramRun(
        command, output: pipe.writer, within: settings.fetching.httpTimeout,
        record: "\(settings.records)/\(id).snapshot.\(number).hook", settings.supervisor, on: loop
      ) { [weak self] result, errors in
        self?.run = nil
        if result != .success(0) { self?.failure = "cannot archive the disk: \(errors)" }
      }
    } catch {
      close()
      throw error
    }
    resume()
  }

  /// The directories that make up the disk: `alloc/data`, and `local` of each task.
  static func directories(_ tasks: [String]) -> [(owner: AllocationPath, name: String)] {
    let owners = [(AllocationPath.root.child("alloc"), "data")] + tasks.map { (AllocationPath(task: $0), "local") }
    return owners.compactMap { owner, name in owner.map { ($0, name) } }
  }

  func resume() {
    timer?.cancel()
    timer = DelayedCall(on: loop, after: .milliseconds(1)) { [weak self] in self?.pump() }
  }

  /// Sends up to 16 chunks, and then yields to the loop. If `send` returns false, it pauses until `resume`.
  private func pump() {
    var buffer = [UInt8](repeating: 0, count: FileReader.chunkBytes)
    for _ in 0..<16 {
      let count = unsafe read(reader, &buffer, FileReader.chunkBytes)
      guard count > 0 else {
        guard run == nil else { break }
        close()
        return ended(failure.map { FileFailure(500, $0) })
      }
      guard send(Array(buffer[..<count])) else { return }
    }
    resume()
  }

  func close() {
    timer?.cancel()
    run?.cancel()
    if reader >= 0 { Glibc.close(reader) }
    reader = -1
  }
}
