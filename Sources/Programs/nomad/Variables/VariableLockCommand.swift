import Base
import Flags
import HTTP

/// `nomad var lock`.
struct VariableLockCommand {
  let call: Invocation
  let client: APIClient

  private static let defaultTTLSeconds: Int64 = 15

  static func make() -> Subcommand {
    Subcommand(
      words: ["var", "lock"], synopsis: "Run a command while holding a lock",
      usage: "[options] <path> <command>...",
      help: "Acquires a variable's lock and holds it while the command runs. Losing the lock stops the command.",
      options: [
        Option(
          .ttl, .duration, "<duration>", default: "\(defaultTTLSeconds)s",
          "How long the lock lasts unless it is renewed."),
        Option(.delay, .duration, "<duration>", default: "15s", "How long an expired lock stays unavailable."),
        Option(.earlyReturn, help: "Exit instead of waiting if the lock is already held."),
        Option(.backoff, .duration, "<duration>", default: "1s", "Time between attempts to get the lock."),
        Option(
          .maxRetry, .integer(), "<number>", "", use: .ignored("renewals are retried for as long as the TTL allows")),
        Option(.shell, help: "Run the command with /bin/sh. On by default."), JobCommands.verbose,
      ], forwardsArguments: true
    ) { call in
      guard call.arguments.count >= 2 else {
        return call.fail("Not enough arguments (expected >2, got \(call.arguments.count))")
      }
      guard let client = call.client() else { return 1 }
      do throws(ClientError) {
        try VariableLockCommand(call: call, client: client).run()
        return 0
      } catch {
        return call.fail("Lock error:1 error occurred:\n\t* locks: \(error.text)\n\n")
      }
    }
  }

  private var path: String { "/v1/var/" + call.arguments[0].percentEncoded(isPath: true) }

  /// The servers take a TTL of zero for the default.
  private var ttlSeconds: Int64 {
    let seconds = call.flags.duration(.ttl).nanoseconds / 1_000_000_000
    return seconds == 0 ? Self.defaultTTLSeconds : seconds
  }

  /// What is left of the TTL. It counts from the time of the request, because a response can be delayed.
  private func secondsLeft(since requestTime: Int64) -> Int64 {
    ttlSeconds - max(0, call.system.now() - requestTime) / 1_000_000_000
  }

  private func log(_ text: String) { if call.flags.bool(.verbose) { call.console.error(text) } }

  private func run() throws(ClientError) {
    log("Writing to path \(call.arguments[0].goQuoted)")
    if !call.flags.isGiven(.ttl), !call.flags.isGiven(.delay) { log("Using defaults for the lock") }
    log("Attempting to acquire lock")
    guard let (id, requestTime) = try acquire() else { return log("The lock is already held") }
    let lock: RequestBody<VariableField> = [.lock: RequestBody<VariableLockField>([.id: .string(id)]).json]
    let failure = try execute(holding: lock, since: requestTime)
    try client.put(path, [("lock-release", "")], lock)
    if let failure { throw ClientError(text: "error executing protected function " + failure) }
  }

  /// Waits for the lock and returns its ID and the time of the successful request. With `-early-return`, returns `nil`
  /// if someone else holds it.
  private func acquire() throws(ClientError) -> (id: String, requestTime: Int64)? {
    let lock: RequestBody<VariableLockField> = [
      .ttl: .string(call.flags.string(.ttl)), .lockDelay: .string(call.flags.string(.delay)),
    ]
    let body: RequestBody<VariableField> = [.path: .string(call.arguments[0]), .lock: lock.json]
    while true {
      let requestTime = call.system.now()
      let response = try client.sendUnchecked("PUT", path, [("lock-acquire", "")], body: body.bytes)
      if response.status == 200 { return (try client.json(response).as(VariableView.self).lock.id, requestTime) }
      guard response.status == 409 else { throw ClientError(response) }
      if call.flags.bool(.earlyReturn) { return nil }
      call.system.pause(max(100, Int(call.flags.duration(.backoff).nanoseconds / 1_000_000)))
    }
  }

  /// Returns why the command failed, if it did. Throws if the lock was lost.
  private func execute(holding lock: RequestBody<VariableField>, since start: Int64) throws(ClientError) -> String? {
    guard secondsLeft(since: start) > 0 else { return "not started: acquiring the lock took longer than its TTL" }
    var words = Array(call.arguments.dropFirst())
    let line = words.joined(separator: " ")
    if call.flags.bool(.shell) || !call.flags.isGiven(.shell) { words = ["/bin/sh", "-c", line] }
    log("Variable locked, ready to execute: " + line)
    let child: any StoppableProgram
    do throws(SystemError) { child = try call.system.startWatched(words) } catch {
      return error.text
    }
    child.setDeadline(seconds: secondsLeft(since: start))
    var renewedAt = start
    var failures = 0
    var loss: String?
    while true {
      // The lock is renewed every quarter of its TTL, and counts as lost after three failures in a row.
      if let code = child.wait(milliseconds: Int(ttlSeconds) * 250) {
        if code != 0, loss == nil, secondsLeft(since: renewedAt) <= 0 { loss = "it was not renewed within its TTL" }
        if let loss { throw ClientError(text: "the lock was lost: " + loss) }
        return code == 0 ? nil : "exit status \(code)"
      }
      guard loss == nil else { continue }
      do throws(ClientError) {
        let requestTime = call.system.now()
        try client.put(path, [("lock-renew", "")], lock)
        renewedAt = requestTime
        child.setDeadline(seconds: secondsLeft(since: renewedAt))
        failures = 0
      } catch {
        // An election may cost a renewal or two. The last quarter of the TTL is reserved for shutdown, unless the
        // servers say that the lock is gone, in which case its next holder may already run.
        failures += 1
        let isGone = error.status == 404 || error.status == 409
        guard isGone || failures == 3 else { continue }
        loss = error.text
        child.terminate()
        if isGone { child.setDeadline(seconds: 1) }
      }
    }
  }
}
