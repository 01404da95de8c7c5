import API
import Agent
import Base
import JSON
import Reactor

/// The child process `nomadd job-parser`, which evaluates job files one after the other.
///
/// A request is a job file and a variable file. Its reply is the job as JSON and an error, one of which is empty.
enum JobParserProcess {
  fileprivate static let processorSecondsMax = 10

  /// Evaluates the file in `kept`, or in a new process, and blocks meanwhile. Afterwards `kept` is a process for the
  /// next file, or nil. The process is killed as soon as `isCancelled` returns true.
  static func parse(
    _ file: APIJobFile, in kept: inout LimitedProcess?, isCancelled: () -> Bool
  ) -> Result<JSONObject, APIFailure> {
    do throws(LimitedProcess.Failure) {
      let running = kept.take()?.ifRunning()
      let process = if let running { running } else { try LimitedProcess(["/proc/self/exe", "job-parser"]) }
      let (job, message) = try process.exchange(file.source, file.variables, isCancelled: isCancelled)
      kept = process
      guard message.isEmpty else { return .failure(APIFailure(message.bytes.text(), status: 400)) }
      return Result { () throws(JSONError) in try JSONValue(parsing: job).object ?? JSONObject() }
        .mapError { APIFailure($0.text, status: 400) }
    } catch .interrupted(let reason) {
      return .failure(APIFailure("the parser's process \(reason); try again", status: 500))
    } catch {
      let limits = "\(LimitedProcess.memoryBytesMax >> 20) MiB of memory and \(processorSecondsMax) seconds"
      return .failure(
        APIFailure("a job file is limited to \(limits); simplify it, or use `nomad job run`", status: 400))
    }
  }
}

/// `nomadd job-parser`: answers the agent's requests on the socket that is its standard input, until that is closed.
/// Returns the exit status.
public func runJobParser() -> Int32 {
  let channel = LimitedProcess.enter()
  while let (source, variables) = channel.receive(byteCountMax: LimitedProcess.memoryBytesMax) {
    LimitedProcess.limitProcessorTime(toSeconds: JobParserProcess.processorSecondsMax)
    let reply = evaluate(APIJobFile(source: source, variables: variables))
    let error = reply.error.utf8.prefix(LimitedProcess.replyBytesMax)
    guard channel.send(Array(reply.job.utf8), Array(error)) else { return 1 }
  }
  return 0
}

private func evaluate(_ file: APIJobFile) -> (job: String, error: String) {
  switch file.parse(seed: .random(in: .min ... .max)) {
  case .success(let job):
    let text = JSONValue.object(job).text()
    if text.utf8.count <= LimitedProcess.replyBytesMax { return (text, "") }
    return ("", "a job is limited to \(LimitedProcess.replyBytesMax >> 20) MiB of JSON; split it")
  case .failure(let failure): return ("", failure.text)
  }
}
