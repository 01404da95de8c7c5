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
    case .failure(let error): throw Failure(text: error.text)
    case .success(let job):
      let group = JSONValue.object(job).rows("TaskGroups").first ?? nil
      return group.rows("Tasks").first?["Config"] ?? nil
    }
  }
}

extension JSONValue {
  /// A block of a settings file, which may also be written as a map.
  func block(_ name: String) -> JSONObject? {
    self[name]?.object ?? self[name]?.array?.first?.object
  }
}
