import Base
import Client
import HTTP
import Reactor

extension ExecSession {
  /// Runs a script check alongside a process.
  static func check(
    _ command: ProcessCommand, record: String, _ supervisor: [String], on loop: Loop,
    completion: @escaping (CheckOutcome) -> Void
  ) throws(TaskFailure) -> ExecSession {
    var output: [UInt8] = []
    var code = 0
    return try ExecSession(command, hasTerminal: false, record: record, supervisor, on: loop) { bytes in
      let frame = EngineRequest.json(bytes)
      if let text = (frame?["stdout"] ?? frame?["stderr"])?["data"]?.string, let piece = try? Base64.decode(text) {
        output += piece.prefix(CheckRequest.maximumOutputBytes - output.count)
      }
      if let number = frame?["result"]?["exit_code"]?.integer { code = Int(number) }
      return true
    } ended: { failure in
      completion(
        failure.map { .failed($0.text) } ?? .exited(code: code, output: String(decoding: output, as: UTF8.self)))
    }
  }
}

extension DockerEngine {
  /// Runs a script check in a container. The returned closure only stops waiting; the engine cannot kill the script.
  func check(_ words: [String], in container: String, completion: @escaping (CheckOutcome) -> Void) -> () -> Void {
    var request: EngineRequest?
    var frames: [UInt8] = []
    func step(
      _ method: String, _ path: String, _ body: JSONValue?, isOutput: Bool = false,
      then next: @escaping (JSONValue?) -> Void
    ) {
      let keep = { (bytes: [UInt8]) in frames += bytes.prefix(CheckRequest.maximumOutputBytes - frames.count) }
      request = ask(method, path, body, within: nil, stream: isOutput ? keep : nil) {
        request = nil
        switch $0 {
        case .success(let response): next(EngineRequest.json(response.body))
        case .failure(let failure): completion(.failed(failure.text))
        }
      }
    }
    let body: JSONValue = ["AttachStdout": true, "AttachStderr": true, "Cmd": .array(words.map(JSONValue.string))]
    step("POST", "/containers/\(container)/exec", body) { created in
      let path = "/exec/\(created?["Id"]?.string ?? "")"
      step("POST", path + "/start", ["Detach": false], isOutput: true) { _ in
        step("GET", path + "/json", .none) { state in
          completion(.exited(code: Int(state?["ExitCode"]?.integer ?? -1), output: Self.text(of: frames)))
        }
      }
    }
    return {
      request?.cancel()
      request = nil
    }
  }

  /// Each frame has an eight-byte header that ends with its length.
  private static func text(of frames: [UInt8]) -> String {
    var (output, offset) = ([UInt8](), 0)
    while offset + 8 <= frames.count {
      let length = Int(frames.bytes.uint32(at: offset + 4))
      output += frames[(offset + 8)...].prefix(length)
      offset += 8 + length
    }
    return String(decoding: output, as: UTF8.self)
  }
}
