import Base
import Cloud
import Configuration
import Flags
import Glibc
import Reactor

extension Command {
  /// Shows what join entries resolve to and which addresses answer, without joining.
  static let discover = Command(
    "nomadd operator discover", synopsis: "Show what join entries resolve to", usage: "[options] <entry> ...",
    help: """
      Looks up entries of retry_join as the agent does, with the resolver, the programs
      and the files of this host, dials every address found for at most 3 seconds,
      and reports the results. Nothing is joined. Exits 1 if no address answers.

      An entry is an address, a name, "provider=<cloud or srv> ...", exec=<program> or
      file=<path>. Other users can read a command line, so leave a cloud's keys to the
      environment.
      """,
    arguments: .anywhere,
    options: [
      Option(
        "port", .integer(1...65535), "<port>", default: "4648",
        "Port for entries without one: 4648 (server gossip), or 4647 for a client's entries.")
    ])
}

/// `nomadd operator discover`: looks up the join entries in `arguments` and prints the addresses that they resolve to.
/// Returns the exit status: 0 if anything answered, 1 if nothing did, and that of `exitStatus` after an error.
public func runDiscover(arguments: some Sequence<String>) -> Int32 {
  do {
    let flags = try Flags(arguments, of: .discover)
    guard !flags.arguments.isEmpty else {
      throw FlagError.misuse("name at least one join entry; 'nomadd operator discover -help' explains them")
    }
    let port = UInt16(clamping: flags.integer("port"))
    let discovery = try Discovery(flags.arguments.map { try JoinEntry($0, defaultPort: port) })
    defer { discovery.close() }
    discovery.run()
    try printResult(discovery.report)
    return discovery.answers.isEmpty ? 1 : 0
  } catch {
    return exitStatus(of: "nomadd", after: error)
  }
}

/// Looks up join entries, and blocks meanwhile. The addresses that accept a connection come first, because an entry may
/// list hundreds of machines that are no servers. `adjust` changes each address before it is tried.
package func discoverAddresses(of entries: [JoinEntry], adjust: @escaping (SocketAddress) -> SocketAddress)
  throws(LoopError) -> (addresses: [SocketAddress], failures: [String])
{
  let discovery = try Discovery(entries)
  defer { discovery.close() }
  discovery.run(adjust: adjust)
  let answers = Set(discovery.answers)
  let all = discovery.addresses
  return (all.filter(answers.contains) + all.filter { !answers.contains($0) }, discovery.failures)
}

/// Resolves entries concurrently and dials the resulting addresses.
private final class Discovery: LoopDelegate {
  private struct ResolvedEntry {
    let entry: JoinEntry
    var addresses: [SocketAddress] = []
    var failures: [String] = []
  }

  private enum Outcome {
    case answered(after: Interval)
    case failed(StreamEnd)
  }

  static let dialTimeout = Interval.seconds(3)

  private let loop: Loop
  private let network: NetworkShell
  private var found: [ResolvedEntry]
  private var unresolved: Int
  private var outbox = Outbox()
  private var dials: [ConnectionID: (address: SocketAddress, at: Instant)] = [:]
  private var dialled: Set<SocketAddress> = []
  private var outcomes: [SocketAddress: Outcome] = [:]

  init(_ entries: [JoinEntry]) throws(LoopError) {
    loop = try Loop()
    do throws(LoopError) { network = try NetworkShell(loop: loop) } catch {
      loop.shutDown()
      throw error
    }
    found = entries.map { ResolvedEntry(entry: $0) }
    unresolved = entries.count
  }

  func close() { loop.shutDown() }

  func run(adjust: @escaping (SocketAddress) -> SocketAddress = { $0 }) {
    for position in found.indices {
      JoinResolution(loop: loop, entries: [found[position].entry]).run { [self] lookup in
        let addresses = lookup.addresses.map(adjust)
        found[position].addresses = addresses
        found[position].failures = lookup.failures
        unresolved -= 1
        for address in addresses where dialled.insert(address).inserted {
          dials[outbox.connect(to: address, within: Self.dialTimeout)] = (address, loop.now)
        }
      }
    }
    network.perform(&outbox)
    if !isDone { loop.run(self) }
  }

  private var isDone: Bool { unresolved == 0 && dials.isEmpty }

  var addresses: [SocketAddress] { found.flatMap(\.addresses) }
  var failures: [String] { found.flatMap(\.failures) }

  var answers: [SocketAddress] {
    outcomes.compactMap { address, outcome in if case .answered = outcome { address } else { nil } }
  }

  var report: String {
    var lines: [String] = []
    for entry in found {
      lines.append(entry.entry.text)
      if let warning = entry.entry.cloudQuery?.warning { lines.append("  " + warning) }
      lines += entry.addresses.map { "  \($0)  \(outcomeText($0))" }
      lines += entry.failures.map { "  \($0)" }
      if entry.addresses.isEmpty, entry.failures.isEmpty { lines.append("  no addresses found") }
    }
    return (lines + ["", "\(answers.count) of \(outcomes.count) addresses answer."]).joined(separator: "\n")
  }

  private func outcomeText(_ address: SocketAddress) -> String {
    switch outcomes[address] {
    case .answered(let time): "answers after \((time.milliseconds * 100).rounded() / 100) ms"
    case .failed(.refused): "refuses the connection: nothing is listening"
    case .failed(.timedOut): "does not answer within \(Self.dialTimeout.seconds) s"
    case .failed(.unreachable): "cannot be reached: there is no route"
    case .failed(let end): "fails: \(end)"
    case nil: "was not dialled"
    }
  }

  private func finishDial(_ id: ConnectionID, _ outcome: (Instant) -> Outcome) {
    guard let dial = dials.removeValue(forKey: id) else { return }
    outcomes[dial.address] = outcome(dial.at)
  }

  // MARK: LoopDelegate

  func connected(_ id: ConnectionID) {
    finishDial(id) { .answered(after: loop.now - $0) }
    outbox.abort(id)
  }

  func disconnected(_ id: ConnectionID, _ end: StreamEnd) { finishDial(id) { _ in .failed(end) } }

  func turnEnded() {
    network.perform(&outbox)
    if isDone { loop.stop() }
  }

  func makeConnectionID() -> ConnectionID { outbox.makeConnectionID() }
  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {}
  func accepted(_ id: ConnectionID, from: SocketAddress, on: ListenerTag) {}
  func received(_ id: ConnectionID, _ bytes: RawSpan) {}
  func deadlineReached() {}
  func signal(_ signal: LoopSignal) {}
}
