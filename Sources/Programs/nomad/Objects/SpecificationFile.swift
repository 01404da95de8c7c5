import Base
import HTTP
import JobFile

/// Files in the configuration language that are not jobs: variables, namespaces, node pools and volumes.
enum SpecificationFile {
  struct Failure: Error {
    var text: String
  }

  /// Reads the file with this name, or standard input for `-`. The content is parsed as JSON if `-json` is given, or if
  /// `guessesJSON` is set and it begins with a brace; otherwise as HCL.
  static func content(_ name: String, _ call: Invocation, guessesJSON: Bool = false) throws(Failure) -> JSONValue {
    try content(bytes(name, call), name: name, call, guessesJSON: guessesJSON)
  }

  static func bytes(_ name: String, _ call: Invocation) throws(Failure) -> [UInt8] {
    do throws(SystemError) {
      return Array(try call.system.text(name).utf8)
    } catch {
      throw Failure(text: "Failed to read file \(name.goQuoted): \(error.text)")
    }
  }

  static func content(_ bytes: [UInt8], name: String, _ call: Invocation, guessesJSON: Bool) throws(Failure)
    -> JSONValue
  {
    try content(bytes, name: name, isJSON: call.flags.bool(.json) || (guessesJSON && looksLikeJSON(bytes)))
  }

  /// Bytes up to 0x20 are skipped as white space.
  static func looksLikeJSON(_ bytes: [UInt8]) -> Bool { bytes.first { $0 > 0x20 } == UInt8(ascii: "{") }

  static func content(_ bytes: [UInt8], name: String, isJSON: Bool) throws(Failure) -> JSONValue {
    guard isJSON else { return try read(bytes, name: name) }
    guard let value = try? JSONValue(parsing: bytes) else { throw Failure(text: "\(name) is not JSON") }
    return value
  }

  /// Parses HCL into a JSON object whose keys are the names of the file's attributes and blocks.
  static func read(_ bytes: [UInt8], name: String) throws(Failure) -> JSONValue {
    var seed = SystemRandomNumberGenerator()
    do { return try FreeFormFile.content(of: bytes, name: name, random: RandomSource(seed: seed.next())) } catch {
      throw Failure(text: error.text)
    }
  }
}

extension JSONValue {
  /// A block of a specification file, which may also be written as a map.
  func block(_ name: String) -> JSONObject? {
    self[name]?.object ?? self[name]?.array?.first?.object
  }
}
