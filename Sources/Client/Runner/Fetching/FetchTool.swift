import Client
import Glibc

/// One run of a system tool, in the fetcher's working directory. Blocks.
struct FetchTool {
  private let words: [String]
  private let output: String

  private static let errors = "errors"

  init(_ words: [String], output: String = "/dev/null") {
    self.words = words
    self.output = output
  }

  /// Kills the program when its output at `path` exceeds the limits; sizes that a source declares cannot be trusted.
  func run(watching path: String = "", bytesMax: Int64 = .max, filesMax: Int64 = .max) throws(TaskFailure) {
    let process = try spawn()
    var status: Int32 = 0
    var isRunning = true
    var pause: Int64 = 1000
    while isRunning {
      usleep(UInt32(clamping: pause))
      isRunning = unsafe waitpid(process, &status, WNOHANG) == 0
      let size = FileTree.measure(path)
      // Large trees are measured less often.
      pause = min(pause * 3 / 2, 100_000 + size.files * 50)
      let isNoisy = FileTree.measure(Self.errors).bytes > 0x1p20
      guard size.bytes > Double(bytesMax) || size.files > filesMax || isNoisy else { continue }
      if isRunning, kill(process, SIGKILL) == 0 { unsafe waitpid(process, &status, 0) }
      if isNoisy { break }
      let limit = size.files > filesMax ? "\(filesMax) files" : "\(bytesMax) bytes"
      throw TaskFailure(.setup, "it exceeds the limit of \(limit) in the client's artifact block")
    }
    guard status != 0 else { return }
    let text = FileBytes.read(Self.errors) ?? ""
    throw TaskFailure(.setup, text.isEmpty ? "\(words[0]) failed" : text)
  }

  private func spawn() throws(TaskFailure) -> pid_t {
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawn_file_actions_init(&actions)
    defer { unsafe posix_spawn_file_actions_destroy(&actions) }
    for (descriptor, path) in [(STDOUT_FILENO, output), (STDERR_FILENO, Self.errors)] {
      unsafe posix_spawn_file_actions_addopen(&actions, descriptor, path, O_WRONLY | O_CREAT | O_TRUNC, 0o644)
    }
    var arguments: [UnsafeMutablePointer<CChar>?] = unsafe words.map { unsafe strdup($0) }
    unsafe arguments.append(nil)
    defer { for index in words.indices { unsafe free(arguments[index]) } }
    var process: pid_t = 0
    errno = unsafe posix_spawnp(&process, words[0], &actions, nil, arguments, environ)
    guard errno != ENOENT else {
      let package = words[0].hasPrefix("bsd") ? "libarchive-tools" : words[0]
      throw TaskFailure(.setup, "this node has no \(words[0]); install \(package)")
    }
    guard errno == 0 else { throw TaskDirectory.failure("run \(words[0])") }
    return process
  }
}
