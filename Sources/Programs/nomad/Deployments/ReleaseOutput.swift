import HTTP

/// Prints what the new tasks of a release have to say: all output of steps, and the last words of each group's first
/// failure, without the job's stored secrets.
struct ReleaseOutput {
  private let client: APIClient
  private let console: Console
  private var reportedGroups: Set<String> = []
  /// How many bytes of each log have been printed.
  private var offsets: [[String]: Int] = [:]
  private var finishedSteps: Set<String> = []
  /// Read when the first line is to be printed.
  private var mask: SecretMask?

  private static let streams = ["stdout", "stderr"]
  private static let tailBytes = 16384, tailLines = 10

  init(_ client: APIClient, _ console: Console) {
    self.client = client
    self.console = console
  }

  mutating func printFailures(among allocations: [AllocationView]) {
    for allocation in allocations where !reportedGroups.contains(allocation.taskGroup) {
      let crash = allocation.crash
      let isHealthy = allocation.deploymentStatus.healthy
      guard isHealthy == false || (crash != nil && isHealthy == nil), let text = allocation.complaint else { continue }
      reportedGroups.insert(allocation.taskGroup)
      let place = "instance \(allocation.id.prefix(8)) on \(allocation.nodeName)"
      console.error("\(allocation.taskGroup): \(text) (\(place))".withoutControls())
      for (task, state) in allocation.taskStates where state.startedAt != nil && task == (crash?.task ?? task) {
        do throws(ClientError) {
          for stream in Self.streams where offsets[[allocation.id, task, stream]] == nil {
            let bytes = try read(allocation, task, stream, origin: "end", offset: Self.tailBytes)
            let lines = try lines(bytes[...], of: allocation)
            for line in Self.lastWords(of: lines) { console.error("  | " + line) }
            guard lines.count > Self.tailLines else { continue }
            let words = "\(stream == "stderr" ? "-stderr " : "")\(allocation.id.prefix(8)) \(task.withoutControls())"
            console.error("  For more, run: nomad logs " + words)
          }
        } catch {
          console.error("  Its output cannot be read: \(error.text)")
        }
      }
    }
  }

  /// The last lines, after a few earlier ones that name an error. A server that starts workers, or a long stack trace,
  /// prints much after the cause.
  static func lastWords(of lines: [String]) -> [String] {
    let tail = lines.suffix(tailLines)
    var seen = Set(tail)
    let causes = lines.dropLast(tailLines).filter { line in
      ["error:", "exception:", "fatal", "panic"].contains(where: line.lowercased().contains)
        && seen.insert(line).inserted
    }
    return causes.suffix(3).flatMap { [$0, "..."] } + tail
  }

  /// Prints the whole lines that a step has written since the last call, and at its end the rest.
  mutating func printOutput(of step: AllocationView) {
    guard !finishedSteps.contains(step.id) else { return }
    let hasEnded = !["pending", "running"].contains(step.clientStatus)
    if hasEnded { finishedSteps.insert(step.id) }
    do throws(ClientError) {
      for (task, state) in step.taskStates where state.startedAt != nil {
        for stream in Self.streams {
          let key = [step.id, task, stream]
          let bytes = try read(step, task, stream, origin: "start", offset: offsets[key] ?? 0)
          let whole = bytes.lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
          let end = hasEnded || bytes.count - whole > Self.tailBytes ? bytes.count : whole
          for line in try lines(bytes[..<end], of: step) {
            console.print("\(step.taskGroup.withoutControls()) | \(line)")
          }
          offsets[key, default: 0] += end
        }
      }
    } catch {
      // Until then, the next call tries again.
      if hasEnded { console.error("The output of \(step.taskGroup.withoutControls()) cannot be read: \(error.text)") }
    }
  }

  private func read(
    _ allocation: AllocationView, _ task: String, _ stream: String, origin: String, offset: Int
  ) throws(ClientError) -> [UInt8] {
    let query = [("offset", "\(offset)"), ("origin", origin), ("plain", "true"), ("task", task), ("type", stream)]
    return try client.send("GET", "/v1/client/fs/logs/" + allocation.id.percentEncoded(), query).body
  }

  /// Colours are dropped, and no other control character reaches the terminal.
  private mutating func lines(_ bytes: ArraySlice<UInt8>, of allocation: AllocationView) throws(ClientError) -> [String]
  {
    guard !bytes.isEmpty else { return [] }
    let mask = if let mask { mask } else { try SecretMask(of: allocation.jobID, client) }
    self.mask = mask
    let parts = String(decoding: bytes, as: UTF8.self).split(separator: "\u{1B}[", omittingEmptySubsequences: false)
    let plain = parts.enumerated().map { $0 == 0 ? $1 : $1.drop { $0 < "@" && !$0.isNewline }.dropFirst() }
    return String(plain.joined()).split { $0.isNewline }.map { mask.applied(to: String($0)).withoutControls(but: "\t") }
  }
}
