import Base
import HTTP

/// `nomad operator restart`, with which the package restarts an upgraded agent. The servers take turns by the lock of a
/// variable, which servers of every version have.
struct RestartInTurn {
  private let client: APIClient
  private let call: Invocation

  private static let path: String = "/v1/var/nomadd-restart"
  /// Longer than a turn can take, so the lock needs no renewal.
  private static let lockTime: String = "4m"
  private static let turnPatience: Interval = .minutes(10)
  private static let healthPatience: Interval = .minutes(1)

  static func make() -> Subcommand {
    Subcommand(
      words: ["operator", "restart"], synopsis: "Restart this host's agent, one server at a time", usage: "[options]",
      help: "Waits until no other server is restarting, runs 'systemctl try-restart nomadd', and waits until the\n"
        + "servers are healthy. Run it on all hosts at once for a rolling restart. If the servers are not\n"
        + "healthy within a minute, or cannot be asked, it restarts all the same.\n\nNot in HashiCorp's Nomad CLI."
    ) { call in
      guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
      // `call.environment` also has the address of this host's own agent.
      let given = call.system.environment()
      guard !call.flags.isGiven(.address), given["NOMAD_ADDR"] == nil, given[Invitation.variable] == nil else {
        return call.fail("This command restarts the agent of this host; unset NOMAD_ADDR, and leave out -address.")
      }
      guard var client = call.client() else { return 1 }
      client.namespace = "default"
      return call.attempt("Error restarting") { try RestartInTurn(client: client, call: call).run() }
    }
  }

  private func run() throws -> Int32 {
    var lock: String?
    do throws(ClientError) { if try hasPeers() { lock = try acquire() } } catch {
      call.console.printHint("Restarting without waiting for the other servers: \(error.text)")
    }
    if lock != nil { awaitHealth() }
    let code = try call.system.start(["systemctl", "try-restart", "nomadd.service"]).wait(milliseconds: 120_000)
    // The others must wait while this server is down, so its lock is left to expire.
    guard code == 0 else { return call.fail("The agent has not started; 'journalctl -u nomadd' says why.") }
    guard let lock else { return 0 }
    awaitHealth()
    do throws(ClientError) {
      let held = RequestBody<VariableLockField>([.id: .string(lock)])
      try client.put(Self.path, [("lock-release", "")], RequestBody<VariableField>([.lock: held.json]))
    } catch {
      call.console.printHint("The other servers wait up to \(Self.lockTime) for their turn: \(error.text)")
    }
    // This is refused if the next server has the lock already, and that one deletes it in turn.
    try? client.delete(Self.path, [])
    return 0
  }

  /// False for a client, for an agent that does not run, and for fewer than three servers, whom no order would help.
  private func hasPeers() throws(ClientError) -> Bool {
    do throws(ClientError) {
      let members = try client.get("/v1/agent/members", as: MembersView.self).members
      return members.count { $0.status == "alive" || $0.status == "failed" } >= 3
    } catch {
      guard error.code == .notAServer || error.code.isUnreachable else { throw error }
      return false
    }
  }

  /// Returns the lock's ID.
  private func acquire() throws(ClientError) -> String {
    let lock: RequestBody<VariableLockField> = [.ttl: .string(Self.lockTime), .lockDelay: "1s"]
    let body: RequestBody<VariableField> = [.lock: lock.json]
    let end = call.system.now() + Self.turnPatience.nanoseconds
    var hasWaited = false
    while call.system.now() < end {
      let response = try client.sendUnchecked("PUT", Self.path, [("lock-acquire", "")], body: body.bytes)
      if response.status == 200 { return try client.json(response).as(VariableView.self).lock.id }
      // The server whose turn it is may have been the leader.
      guard response.status == 409 || (hasWaited && response.status == 500) else { throw ClientError(response) }
      if !exchange(&hasWaited, with: true) { call.console.print("Waiting for another server to finish its restart.") }
      call.system.pause(500)
    }
    throw ClientError(text: "another server has not finished its restart")
  }

  /// The leader's view may be a moment old, so the agent itself has to be healthy too.
  private func awaitHealth() {
    let end = call.system.now() + Self.healthPatience.nanoseconds
    while true {
      let decision = RestartCheck.check(client)
      let own = try? client.withShortTimeouts.sendUnchecked("GET", "/v1/agent/health", [("type", "server")])
      if decision.status == 0, own?.status == 200 { return }
      guard call.system.now() < end else {
        return call.console.printHint("Going on, although the servers are not healthy. \(decision.text)")
      }
      call.system.pause(250)
    }
  }
}
