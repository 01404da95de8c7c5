import Flags
import JobFile

/// `nomad fmt`.
struct FormatCommand {
  let call: Invocation
  private var failures: [String] = []
  private var hasInvalidFile = false

  static func make() -> Subcommand {
    Subcommand(
      words: ["fmt"], synopsis: "Tidy the layout of job and configuration files",
      usage: "[options] [<path>...]",
      help: "Formats files, or the .nomad and .hcl files in directories (default: the current one).\n"
        + "Use - to format standard input to standard output.",
      options: [
        Option(.check, help: "Do not write; exit 1 if any file needs formatting."),
        Option(.list, .switch, "", default: "true", "List the files that need formatting."),
        Option(.write, .switch, "", default: "true", "Overwrite the files."),
        Option(.recursive, help: "Include subdirectories."),
      ], usesAPI: false
    ) { call in
      var command = FormatCommand(call: call)
      return command.run()
    }
  }

  private mutating func run() -> Int32 {
    if call.arguments == ["-"] {
      do throws(SystemError) {
        let text = format(try call.system.input(), name: "<stdin>")
        if let text, !call.flags.bool(.check) { call.console.print(bytes: text) }
      } catch {
        failures.append(error.text)
      }
    } else {
      for path in call.arguments.isEmpty ? ["."] : call.arguments {
        for file in files(at: path) {
          do throws(SystemError) { try format(file: file) } catch { failures.append(error.text) }
        }
      }
    }
    guard !failures.isEmpty else { return hasInvalidFile ? 1 : 0 }
    let list = failures.map { "\t* \($0)\n" }.joined()
    return call.failWithUsage("\(failures.count) error\(failures.count == 1 ? "" : "s") occurred:\n\(list)\n")
  }

  private func files(at path: String) -> [String] {
    // `path/.` exists only if the path is a directory.
    guard call.system.exists(path + "/.") else { return [path] }
    let prefix = path == "." ? "" : path.hasSuffix("/") ? path : path + "/"
    return listFiles(below: call.system.absolute(path), levels: call.flags.bool(.recursive) ? 32 : 1)
      .filter(Self.isConfiguration).sorted().map { prefix + $0 }
  }

  private static func isConfiguration(_ name: String) -> Bool { name.hasSuffix(".nomad") || name.hasSuffix(".hcl") }

  private mutating func format(file: String) throws(SystemError) {
    guard call.system.exists(file) else { throw SystemError(text: "No file or directory at \(file)") }
    guard Self.isConfiguration(file) else {
      throw SystemError(text: "Only .nomad and .hcl files can be processed using nomad fmt")
    }
    let old = try call.system.read(file)
    guard let new = format(old, name: file) else { return }
    let lists = call.flags.bool(.list)
    let writes = call.flags.bool(.write)
    let checks = call.flags.bool(.check)
    if !lists, !writes, !checks { call.console.print(bytes: new) }
    guard new != old else { return }
    if lists { call.console.print(file) }
    if writes, !checks { try overwriteFile(call.system.absolute(file), new) }
  }

  /// Returns `nil` after printing any syntax errors.
  private mutating func format(_ bytes: [UInt8], name: String) -> [UInt8]? {
    do throws(JobFileError) {
      let result = try Layout.formatted(bytes, name: name)
      if call.flags.bool(.check), result != bytes { hasInvalidFile = true }
      return result
    } catch {
      hasInvalidFile = true
      if error.diagnostics.isEmpty { failures.append(error.text) }
      let lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      for diagnostic in error.diagnostics {
        var text = "Error: \(diagnostic.summary)\n\n"
        // `place` begins with `<file name>:<line number>`.
        let digits = diagnostic.place.dropFirst(name.count + 1).prefix(while: \.isNumber)
        if let number = Int(digits), lines.indices.contains(number - 1) {
          let margin = String(repeating: " ", count: max(0, 4 - digits.count))
          let line = String(decoding: lines[number - 1], as: UTF8.self)
          text += "  on \(name) line \(number):\n\(margin)\(number): \(line)\n\n"
        }
        let paragraphs = diagnostic.detail.split(separator: "\n", omittingEmptySubsequences: false)
        call.console.error(text + paragraphs.map { wrapped(String($0), at: 80) + "\n" }.joined())
      }
      return nil
    }
  }
}
