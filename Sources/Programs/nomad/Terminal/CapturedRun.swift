import Base
import Glibc

/// A program that has ended, with its standard output.
struct CapturedRun {
  let code: Int32
  let output: Spool

  /// The lines that are not empty, of a short output.
  var lines: [String] {
    get throws {
      output.count == 0
        ? [] : try output.chunk(at: 0).split(separator: 0x0A).map { String(decoding: $0, as: UTF8.self) }
    }
  }
}

extension Invocation {
  /// For large files: /tmp is often in memory.
  var temporaryFolder: String { environment("TMPDIR") ?? (fileExists("/var/tmp") ? "/var/tmp" : "/tmp") }

  /// Runs a program in the current directory. The output goes to a file without a name, so that an interruption leaves
  /// nothing behind.
  func capture(_ words: [String], isQuiet: Bool = false) throws -> CapturedRun {
    var template = Array("\(temporaryFolder)/nomad-output-XXXXXX".utf8CString)
    let descriptor = unsafe mkstemp(&template)
    guard descriptor >= 0 else { throw ClientError(text: "\(temporaryFolder): \(systemMessage(errno)); set TMPDIR") }
    defer { close(descriptor) }
    unsafe unlink(template)
    let path = "/proc/self/fd/\(descriptor)"
    let move = system.currentDirectory == currentDirectory() ? "" : "cd \(system.currentDirectory.shellQuoted) && "
    let script = move + "exec \"$@\" >\(path)" + (isQuiet ? " </dev/null 2>/dev/null" : "")
    do throws(SystemError) {
      let child = try system.start(["sh", "-c", script, "sh"] + words)
      return CapturedRun(code: child.wait(milliseconds: .max) ?? 1, output: try openSpool(path))
    } catch {
      throw ClientError(text: error.text)
    }
  }

  /// Like `capture`, with more variables for that one program. Their names must be identifiers. They travel in a file
  /// without a name, so no list of processes shows them, and nothing is left if the command is killed.
  func capture(_ words: [String], adding variables: [String: String]) throws -> CapturedRun {
    guard !variables.isEmpty else { return try capture(words) }
    var template = Array("\(temporaryFolder)/nomad-variables-XXXXXX".utf8CString)
    let descriptor = unsafe mkstemp(&template)
    guard descriptor >= 0 else { throw ClientError(text: "\(temporaryFolder): \(systemMessage(errno)); set TMPDIR") }
    defer { close(descriptor) }
    unsafe unlink(template)
    let lines = variables.map { "export \($0.key)=\($0.value.shellQuoted)\n" }.sorted()
    let bytes = Array(lines.joined().utf8)
    guard unsafe write(descriptor, bytes, bytes.count) == bytes.count else {
      throw ClientError(text: "\(temporaryFolder): \(systemMessage(errno)); set TMPDIR")
    }
    return try capture(["sh", "-c", ". /proc/self/fd/\(descriptor) && exec \"$@\"", "sh"] + words)
  }
}
