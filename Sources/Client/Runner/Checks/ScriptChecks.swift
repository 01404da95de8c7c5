import Base
import Client
import Glibc
import HTTP
import Reactor

extension ExecSession {
  /// Runs a script check for an `exec` or `raw_exec` task. `record` is the path of the script's state file.
  static func check(
    _ command: ProcessCommand, record: String, _ supervisor: [String], on loop: Loop,
    completion: @escaping (CheckOutcome) -> Void
  ) throws(TaskFailure) -> ExecSession {
    var output: [UInt8] = []
    var code = 0
    return try ExecSession(command, hasTerminal: false, takesInput: false, record: record, supervisor, on: loop) {
      bytes in
      let frame = EndpointRequest.json(bytes)
      if let text = (frame?["stdout"] ?? frame?["stderr"])?["data"]?.string, let piece = try? Base64.decode(text) {
        output += piece.prefix(CheckRequest.outputBytesMax - output.count)
      }
      if let number = frame?["result"]?["exit_code"]?.integer { code = Int(number) }
      return true
    } ended: { failure in
      completion(
        failure.map { .failed($0.text) } ?? .exited(code: code, output: String(decoding: output, as: UTF8.self)))
    }
  }
}

extension CheckRequest {
  /// This script check with the `HEALTHCHECK` of an inspected container; nil if it has none. The engine's own verdict
  /// would come only after the check's interval, and from Podman without systemd never.
  func runningHealthCheck(of container: JSONValue?) -> CheckRequest? {
    let config = container?["Config"]
    let test = config?["Healthcheck"]?["Test"]?.array?.compactMap(\.string) ?? []
    guard test.count > 1, ["CMD", "CMD-SHELL"].contains(test[0]) else { return nil }
    let shell = config?["Shell"]?.array?.compactMap(\.string) ?? ["/bin/sh", "-c"]
    var request = self
    request.command = (test[0] == "CMD" ? [] : shell) + test.dropFirst()
    if let timeout = config?["Healthcheck"]?["Timeout"]?.integer, timeout > 0 {
      request.timeout = min(.nanoseconds(timeout), .minutes(5))
    }
    return request
  }
}

extension DockerEngine {
  /// While a script runs, a file with this prefix and the ID of its exec holds the ID of its container.
  private static let scriptPrefix = "script."

  /// Runs a script check in a container. The returned closure stops waiting, and kills the script.
  func check(_ words: [String], in container: String, records: String, completion: @escaping (CheckOutcome) -> Void)
    -> () -> Void
  {
    var request: EndpointRequest?
    var frames: [UInt8] = []
    var runningExecID: String?
    func step(
      _ method: String, _ path: String, _ body: JSONValue?, isOutput: Bool = false,
      then next: @escaping (JSONValue?) -> Void
    ) {
      let keep = { (bytes: [UInt8]) in frames += bytes.prefix(CheckRequest.outputBytesMax - frames.count) }
      request = sendRequest(method, path, body, within: nil, stream: isOutput ? keep : nil) {
        request = nil
        switch $0 {
        case .success(let response): next(EndpointRequest.json(response.body))
        case .failure(let failure): completion(.failed(failure.text))
        }
      }
    }
    let body: JSONValue = ["AttachStdout": true, "AttachStderr": true, "Cmd": .array(words.map(JSONValue.string))]
    step("POST", "/containers/\(container)/exec", body) { created in
      let id = (created?["Id"]?.string ?? "").filter(\.isHexDigit)
      let path = "/exec/\(id)"
      let record = "\(records)/\(Self.scriptPrefix)\(id)"
      // A write error is ignored, because a full disk must not fail the check.
      // If this fails, the check is not killed should the agent die before it ends.
      _ = FileBytes.overwriteInPlace(record, with: Array(container.utf8))
      runningExecID = id
      step("POST", path + "/start", ["Detach": false], isOutput: true) { _ in
        runningExecID = nil
        unsafe unlink(record)
        step("GET", path + "/json", .none) { state in
          completion(.exited(code: Int(state?["ExitCode"]?.integer ?? -1), output: Self.text(of: frames)))
        }
      }
    }
    return { [self] in
      request?.cancel()
      request = nil
      if let id = runningExecID.take() { killScript(id, in: container, records: records) }
    }
  }

  /// Kills the script checks that were running when the previous agent exited, since nothing enforces their timeouts.
  func killAbandonedChecks(records: String) {
    for name in FileTree.names(in: records, startingWith: Self.scriptPrefix) {
      let container = FileBytes.read("\(records)/\(name)") ?? ""
      killScript(String(name.dropFirst(Self.scriptPrefix.count)), in: container, records: records)
    }
  }

  /// No engine has an API to kill an exec, but each reports the script's PID. That PID may belong to another PID
  /// namespace than the agent's, so only processes in the container's cgroup are killed.
  private func killScript(_ exec: String, in container: String, records: String) {
    sendRequest("GET", "/exec/\(exec)/json") { [loop] result in
      if result.failure?.isUnanswered != true { unsafe unlink("\(records)/\(Self.scriptPrefix)\(exec)") }
      guard !container.isEmpty, result.json?["Running"]?.bool == true,
        let id = result.json?["Pid"]?.integer.flatMap({ Int32(exactly: $0) }),
        id > 1
      else { return }
      loop.submitWork(in: .disk) {
        TaskUsage.kill(below: id, in: container)
      } completion: {
      }
    }
  }

  /// Extracts the output from the engine's stream. Each frame has an eight-byte header that ends with its length.
  private static func text(of frames: [UInt8]) -> String {
    var output = [UInt8]()
    var offset = 0
    while offset + 8 <= frames.count {
      let length = Int(frames.bytes.uint32(at: offset + 4))
      output += frames[(offset + 8)...].prefix(length)
      offset += 8 + length
    }
    return String(decoding: output, as: UTF8.self)
  }
}
