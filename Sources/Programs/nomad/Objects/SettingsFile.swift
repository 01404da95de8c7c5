import Base
import HTTP
import JobFile

/// Files in the configuration language that are not jobs: variables and namespaces.
enum SettingsFile {
  struct Failure: Error {
    var text: String
  }

  /// Reads the file with this name, or standard input for `-`: JSON with `-json`.
  static func content(_ name: String, _ call: Invocation) throws(Failure) -> JSONValue {
    let bytes: [UInt8]
    do throws(SystemError) {
      bytes = name == "-" ? call.system.standardInput() : try call.system.read(name)
    } catch {
      throw Failure(text: "Failed to read file \(name.goQuoted): \(error.text)")
    }
    guard call.flags.bool("json") else { return try read(bytes, name: name) }
    guard let value = try? JSONValue(parsing: bytes) else { throw Failure(text: "\(name) is not JSON") }
    return value
  }

  /// Returns arguments and blocks as they are named in the file.
  ///
  /// The `config` block of a task accepts any content, so the file is read as one.
  static func read(_ bytes: [UInt8], name: String) throws(Failure) -> JSONValue {
    let head = "job \"x\" {\ngroup \"x\" {\ntask \"x\" {\ndriver = \"x\"\nconfig {\n"
    var seed = SystemRandomNumberGenerator()
    let request = JobFileRequest(
      name: name, bytes: Array(head.utf8) + bytes + Array("\n}\n}\n}\n}\n".utf8),
      random: RandomSource(seed: seed.next()))
    switch request.parse() {
    case .failure(let error): throw Failure(text: renumbered(error.text, in: name, by: head.count { $0 == "\n" }))
    case .success(let job):
      let group = JSONValue.object(job).rows("TaskGroups").first ?? nil
      return group.rows("Tasks").first?["Config"] ?? nil
    }
  }

  /// Takes the added lines out of the places in a message: `name:line,column-column`, or `-line,column` at the end.
  private static func renumbered(_ message: String, in name: String, by added: Int) -> String {
    let parts = message.split(separator: name + ":", omittingEmptySubsequences: false)
    let rest = parts.dropFirst().map { part in
      let place = part.prefix { $0.isNumber || $0 == "," || $0 == "-" }
      let ends = place.split(separator: "-", omittingEmptySubsequences: false).map { end in
        guard let comma = end.firstIndex(of: ","), let line = Int(end[..<comma]) else { return String(end) }
        return "\(max(1, line - added))" + end[comma...]
      }
      return ends.joined(separator: "-") + part[place.endIndex...]
    }
    return ([String(parts[0])] + rest).joined(separator: name + ":")
  }
}

extension JSONValue {
  /// A block of a settings file, which may also be written as a map.
  func block(_ name: String) -> JSONObject? {
    self[name]?.object ?? self[name]?.array?.first?.object
  }
}
