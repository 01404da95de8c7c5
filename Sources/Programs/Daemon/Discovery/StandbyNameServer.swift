import Base
import Descriptors
import Discovery
import Glibc
import Reactor
import Runner

/// The entry point of the subprocess that answers the DNS queries of tasks while the agent is down.
public func runStandbyNameServer(arguments: ArraySlice<String>) -> Int32 {
  guard let path = arguments.first else { return 2 }
  var errors: Int32 = -1
  // If this write fails too, nobody is left to tell.
  func report(_ text: String) { _ = Descriptor.writeAll(Array((text + "\n").utf8), to: errors) }
  do {
    let loop = try Loop()
    defer { _ = loop.shutDown() }
    guard let sockets = TaskDNS.awaitTakeover() else { return 0 }
    errors = TaskDNS.openStandbyErrors(statePath: path)
    try loop.watchSignals([.terminate])
    guard let saved = try SavedDiscovery(path: path) else { return 0 }
    let directory = String(path[..<(path.lastIndex(of: "/") ?? path.startIndex)])
    return try StandbyNameServer(saved, in: directory, on: loop).run(saved, sockets: sockets, report: report)
  } catch {
    report("failed: \(error)")
    return 1
  }
}

/// Answers from the catalog that the agent has saved, and forwards other names, until the next agent ends the process.
private final class StandbyNameServer: LoopDelegate {
  private let loop: Loop
  private let shell: DiscoveryShell
  /// The directory with the record by which the next agent finds this process.
  private let records: Int32
  private let handover: Int32?
  private var nextCheckAt = Instant.start

  /// How long the saved catalog is served. An agent that is down for longer is not merely restarting, and the saved
  /// addresses become more and more likely to be wrong.
  private static let catalogLifetime = Interval.hours(1)
  /// The ID of the process's user and group. It differs from that of `nobody`, as whom tasks run.
  private static let userID: UInt32 = 65533

  init(_ saved: SavedDiscovery, in directory: String, on loop: Loop) throws {
    var settings = DiscoverySettings()
    settings.namespaces = saved.namespaces
    self.loop = loop
    records = unsafe open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    handover = SocketHandover.listen(in: directory)
    shell = DiscoveryShell(settings, network: try NetworkShell(loop: loop), seed: try Loop.randomSeed())
  }

  /// Returns the exit status.
  func run(_ saved: SavedDiscovery, sockets: SocketHandover.Sockets, report: (String) -> Void) throws -> Int32 {
    defer { shell.close() }
    shell.inherited = sockets
    listen(at: saved.taskAddresses.compactMap { text in SocketAddress(text) }, report: report)
    guard Self.dropPrivileges() else {
      report("did not start, because it could not give up root")
      return 1
    }
    shell.changeHost { host in host = saved.host }
    for (job, names) in saved.declaredServices { shell.declare(Set(names), forJob: job) }
    shell.setPrivateNames(saved.privateNames)
    shell.call = { [unowned shell] _ in shell.callFailed("the agent is down") }
    if saved.hasCatalog { shell.restore(try saved.shards.decoded() ?? []) }
    let expiry = DelayedCall(on: loop, after: Self.catalogLifetime) { [shell] in shell.expireCatalog() }
    loop.run(self)
    expiry.cancel()
    if let handover { SocketHandover.send(shell.taskSockets, toCallerOf: handover) }
    return 0
  }

  /// The listeners of a dying agent can outlast the socket that woke this process, so this tries for five seconds.
  /// It cannot try again later, because binding needs root.
  private func listen(at addresses: [SocketAddress], report: (String) -> Void) {
    var unbound = addresses
    for _ in 0..<1000 {
      unbound.removeAll { address in (try? shell.listenForDNS(at: address, forTasks: true)) != nil }
      if unbound.isEmpty { return }
      usleep(5000)
    }
    for address in unbound {
      do { try shell.listenForDNS(at: address, forTasks: true) } catch {
        // The inherited UDP socket serves nearly all queries, even if another program has taken the TCP port.
        let hasUDP = (try? shell.listenForDNS(at: address, forTasks: true, overTCP: false)) != nil
        report("\(hasUDP ? "answered only over UDP" : "did not answer") at \(address): \(error)")
      }
    }
  }

  /// Gives up root, which was needed only to bind port 53, because the process parses untrusted input from tasks.
  private static func dropPrivileges() -> Bool {
    guard getuid() == 0 else { return true }
    // EINVAL means that the ID is not mapped in this user namespace. The process may then continue, because root in
    // such a namespace is not root on the host.
    guard setgid(userID) == 0 else { return errno == EINVAL }
    return setgroups(0, nil) == 0 && setuid(userID) == 0
  }

  /// Frees the ports once the data directory is deleted, because no agent could find this process any more.
  func deadlineReached() {
    guard nextCheckAt <= loop.now else { return }
    nextCheckAt = loop.now + .seconds(1)
    var status = stat()
    if unsafe fstat(records, &status) == 0, status.st_nlink == 0 { loop.stop() }
  }

  func turnEnded() {
    shell.endTurn()
    shell.effects.log.drain { _ in }
    loop.setDeadline(earliest(shell.machine.deadline, nextCheckAt))
  }

  func makeConnectionID() -> ConnectionID { shell.effects.outbox.makeConnectionID() }
  func accepted(_ id: ConnectionID, from: SocketAddress, on: ListenerTag) {
    shell.accepted(id, from: from, on: .taskDNS)
  }
  func received(_ id: ConnectionID, _ bytes: RawSpan) { shell.received(id, bytes) }
  func disconnected(_ id: ConnectionID, _ end: StreamEnd) { shell.disconnected(id, end) }
  func signal(_ signal: LoopSignal) { loop.stop() }
  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {}
  func connected(_ id: ConnectionID) {}
}
