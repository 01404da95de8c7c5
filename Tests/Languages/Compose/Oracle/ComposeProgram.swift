import Foundation
import Testing

/// The real docker-compose.
enum ComposeProgram {
  private static let root = URL(filePath: #filePath).appending(path: "../../../../..").standardized
  static let settings = ProcessInfo.processInfo.environment

  /// Nil if there is no way to install it.
  static let path: Result<String?, any Error> = Result {
    let (status, output) = try run(root.appending(path: "scripts/peer.sh").path, ["docker-compose", "5.5.1"])
    guard status != 77 else { return nil }
    try #require(status == 0, "\(output)")
    return output.split(separator: "\n").last.map(String.init)
  }

  /// The output is that of errors, unless the program has succeeded.
  static func run(_ program: String, _ words: [String], in folder: URL? = nil, _ shell: [String: String]? = nil)
    throws -> (status: Int32, output: String)
  {
    let (process, output, errors) = (Process(), Pipe(), Pipe())
    (process.executableURL, process.arguments) = (URL(filePath: program), words)
    (process.standardOutput, process.standardError, process.environment) = (output, errors, shell ?? settings)
    if let folder { process.currentDirectoryURL = folder }
    try process.run()
    let texts = try [output, errors].map { pipe in
      let bytes = pipe.fileHandleForReading.readDataToEndOfFile()
      try pipe.fileHandleForReading.close()
      return String(decoding: bytes, as: UTF8.self)
    }
    process.waitUntilExit()
    return (process.terminationStatus, texts[process.terminationStatus == 0 ? 0 : 1])
  }
}
