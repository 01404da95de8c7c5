import Base
import Flags
import Harness
import RPC
import Raft
import Server
import State

/// `nomad-bench heartbeats`: how long one turn of the event loop takes on a leader with very many clients, since gossip
/// and consensus have to wait for it. Uses no network and no disk.
struct HeartbeatsCommand {
  static let command = Command(
    "nomad-bench heartbeats", synopsis: "Measure a leader's load with many clients, without network or disk",
    help: """
      Clients register, send heartbeats, are taken over by a new leader, and fall silent
      all at once. Prints how long each step takes and how long its longest turn is, during
      which the server can do nothing else. Exits 1 if a turn is longer than -turn-budget.
      """,
    options: [
      Option("nodes", .integer(1...1_000_000), "<n>", default: "100000", "Number of clients."),
      Option("turn-budget", .duration, "<duration>", "Fail if a turn takes longer than this."),
    ])

  let flags: Flags

  func run() throws {
    let nodes = flags.integer("nodes")
    let requests = LoadRequests(.register, region: "global")
    var server = try ModelServer(restoring: ServerRestoredState())
    try server.lead()
    var longest = Interval.zero
    func tell(_ what: String, _ count: Int, _ server: inout ModelServer, _ elapsed: Interval) {
      let each = decimal(elapsed.milliseconds * 1000 / Double(max(1, count)), places: 2)
      print(
        "\(what): \(decimal(elapsed.milliseconds, places: 0)) ms, \(each) us each, longest turn "
          + "\(decimal(server.longestTurn.milliseconds, places: 2)) ms, \(server.turns) turns")
      longest = max(longest, server.longestTurn)
      server.forgetTurns()
    }
    let tenth = max(1, nodes / 10)
    server.forgetTurns()
    for part in 0..<((nodes + tenth - 1) / tenth) {
      let range = (part * tenth)..<min(nodes, (part + 1) * tenth)
      let elapsed = server.call("Node.Register", range.map { requests.body(of: .register, number: $0) })
      tell("register \(range.lowerBound) to \(range.upperBound)", range.count, &server, elapsed)
    }
    guard server.machine.state.nodeCount == nodes, server.failures == 0 else {
      StandardError.print("nomad-bench: \(server.machine.state.nodeCount) nodes, \(server.failures) failed calls")
      throw ExitStatus(1)
    }
    let beats = (0..<nodes).map { requests.body(of: .heartbeat, number: $0) }
    tell("heartbeat of each", nodes, &server, server.call("Node.UpdateStatus", beats))

    // The next leader has the state but no timers.
    var next = try ModelServer(restoring: server.restored)
    let start = MonotonicClock.now()
    try next.lead()
    // It sets the timers over several turns.
    let settled = next.now.instant + .seconds(5)
    while next.now.instant < settled, next.machine.deadline != nil { next.wait() }
    tell("new leader arms all timers", nodes, &next, MonotonicClock.now() - start)
    let silence = MonotonicClock.now()
    // Longer than any heartbeat can take: twice the TTL for this many clients, plus a minute.
    next.pass(.seconds(Int64(nodes) / 25 + 120))
    // All clients have been checked when a second passes without a turn for them.
    let end = next.now.instant + .seconds(60)
    while next.now.instant < end, next.machine.deadline != nil { next.wait() }
    tell("all fall silent at once", nodes, &next, MonotonicClock.now() - silence)
    print("declared down: \(next.missed)")
    guard next.missed == nodes, flags.ifGiven("turn-budget", flags.duration).map({ longest <= $0 }) ?? true else {
      throw ExitStatus(1)
    }
  }
}
