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
  private var directories: [FoundFile] = []

  init(
    of id: AllocationID, tasks: [String], number: Int, _ settings: RunnerSettings, on loop: Loop,
    send: @escaping ([UInt8]) -> Bool, ended: @escaping (FileFailure?) -> Void
  ) throws(TaskFailure) {
    self.loop = loop
    self.send = send
    self.ended = ended
    guard let pipe = ProgramRun.makePipe() else { throw TaskDirectory.failure("create a pipe") }
    reader = pipe.reader
    // Tasks may still be running, so the archiver gets the open directories, and their names are put in afterwards.
    let tree = AllocationTree(settings.allocations, id)
    var (renamings, paths) = ([String](), [String]())
    for (owner, name) in Self.places(tasks) {
      guard let directory = try? tree.resolve(owner, links: .refused),
        FoundFile(name, in: directory.descriptor)?.kind == S_IFDIR
      else { continue }
      directories.append(directory)
      let escaped = "\(owner)".unicodeScalars.map { $0 == "\\" || $0 == "~" ? "\\\($0)" : "\($0)" }.joined()
      renamings += ["-s", #"/^\#(directory.descriptor)\([^0-9]\)/\#(escaped)\1/S"#]
      paths.append("\(directory.descriptor)/\(name)")
    }
    let command = ProcessCommand(
      program: "bsdtar", arguments: ["-cf", "-", "--no-xattrs", "--no-read-sparse"] + renamings + paths,
      directory: "/proc/\(getpid())/fd", environment: ["LC_ALL": "C.UTF-8", "PATH": FetchSettings.path])
    do throws(TaskFailure) {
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
  static func places(_ tasks: [String]) -> [(owner: AllocationPath, name: String)] {
    let owners = [(AllocationPath.root.child("alloc"), "data")] + tasks.map { (AllocationPath(task: $0), "local") }
    return owners.compactMap { owner, name in owner.map { ($0, name) } }
  }

  func resume() {
    timer?.cancel()
    timer = DelayedCall(on: loop, after: .milliseconds(1)) { [weak self] in self?.pump() }
  }

  private func pump() {
    var buffer = [UInt8](repeating: 0, count: FileReader.pieceBytes)
    for _ in 0..<16 {
      let count = unsafe read(reader, &buffer, FileReader.pieceBytes)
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
    (reader, directories) = (-1, [])
  }
}
