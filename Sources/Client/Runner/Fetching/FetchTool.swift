import Base
import Client
import Glibc
import Reactor

/// One run of a system tool, in the fetcher's working directory. Blocks.
struct FetchTool {
  private let words: [String]
  private let output: String
  private let files: [MemoryFile]

  /// A tool with `files` gets no file of the disk, not even as its output; see `MemoryFile.path(at:)`.
  init(_ words: [String], output: String = "/dev/null", files: [MemoryFile] = []) {
    self.words = words
    self.output = output
    self.files = files
  }

  /// Kills the program when its output at `path` exceeds the limits; sizes that a source declares cannot be trusted.
  func run(watching path: String = "", bytesMax: Int64 = .max, filesMax: Int64 = .max) throws(TaskFailure) {
    let errors: MemoryFile = try Self.memory([])
    let (process, relay): (Subprocess, Subprocess?) = try spawn(errors: errors)
    var isRelaying: Bool = relay != nil
    defer { if isRelaying { relay?.kill() } }
    var code: Int32?
    var pause = Interval.milliseconds(1)
    while code == nil {
      code = process.wait(within: pause)
      while code != nil, isRelaying {
        guard let relayed: Int32 = relay?.wait(within: .seconds(1)) else { continue }
        isRelaying = false
        if relayed != 0 { code = relayed }
      }
      let size = FileTree.measure(path)
      // Large trees are measured less often.
      pause = min(pause + pause / 2, .microseconds(100_000 + size.files * 50))
      let hasExcessiveStderr = ([errors] + files).contains { $0.size > 1 << 20 }
      guard size.bytes > Double(bytesMax) || size.files > filesMax || hasExcessiveStderr else { continue }
      if code == nil { process.kill() }
      if hasExcessiveStderr { break }
      let limit = size.files > filesMax ? "\(filesMax) files" : "\(bytesMax) bytes"
      throw TaskFailure(.setup, "it exceeds the limit of \(limit) in the client's artifact block")
    }
    guard code != 0 else { return }
    let text = errors.text(maximum: 64 << 10)
    var failure = TaskFailure(.setup, text.isEmpty ? "\(words[0]) failed" : text)
    failure.exitCode = code
    throw failure
  }

  static func memory(_ bytes: [UInt8]) throws(TaskFailure) -> MemoryFile {
    do { return try MemoryFile(bytes) } catch { throw TaskFailure(.setup, "\(error)") }
  }

  /// The relay copies the tool's output from a pipe to the disk.
  private func spawn(errors: MemoryFile) throws(TaskFailure) -> (tool: Subprocess, relay: Subprocess?) {
    let file: Int32 = unsafe open(output, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
    guard file >= 0, let (reader, writer) = HostSystem.makePipe() else {
      throw TaskDirectory.failure("run \(words[0])")
    }
    defer { for descriptor in [file, reader, writer] { close(descriptor) } }
    do throws(LoopError) {
      guard !files.isEmpty else { return (try Subprocess(words, output: file, errors: errors.descriptor), nil) }
      let relay: Subprocess = try Subprocess(["cat"], input: reader, output: file, errors: errors.descriptor)
      return (try Subprocess(words, output: writer, errors: errors.descriptor, files: files), relay)
    } catch {
      guard error.code == -ENOENT else { throw TaskFailure(.setup, "\(error)") }
      let package = words[0].hasPrefix("bsd") ? "libarchive-tools" : words[0]
      throw TaskFailure(.setup, "this node has no \(words[0]); install \(package)")
    }
  }
}
