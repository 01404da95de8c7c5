import Base
import RPC
import Raft
import Server
import State
import Wire
import Workload

/// Writers that keep going through all faults: each registers its node repeatedly, through any running server, and
/// remembers what was acknowledged.
public final class Load {
  /// One node. Its class identifies which write is in the state.
  private struct Record {
    var node: NodeDescription
    var asked = 0
    var acknowledged = 0
  }

  private unowned let simulation: Simulation
  private let region: String
  private var records: [Record] = []
  private var isOn = false
  private var burstLeft = 0
  private var surplusWriters = 0
  private let pause: Interval
  /// Longer than a server holds a request.
  private static let patience = Interval.seconds(12)

  public private(set) var acknowledgedCount = 0
  /// The more there are, the less often servers expect heartbeats.
  public var nodeCount: Int { records.count }

  /// Mean time from an answer to the next write of the same writer.
  public init(_ simulation: Simulation, region: String = "global", pause: Interval) {
    self.simulation = simulation
    self.region = region
    self.pause = pause
  }

  public func begin(writers: Int) {
    isOn = true
    for _ in 0..<writers { startWriter() }
  }

  /// Writes in progress still complete.
  public func end() { isOn = false }

  /// One node sends a heartbeat five times a second, which changes nothing.
  public func beat(until end: Instant) {
    guard simulation.now < end, let node = records.first?.node, let server = simulation.servers(of: region).first else {
      return
    }
    simulation.call(server, .nodeUpdateStatus) { out in
      NodeStatusUpdate(node.id, status: "ready").pack(with: WriteRequest(region: region), into: &out)
    }
    simulation.after(.milliseconds(200)) { [self] in beat(until: end) }
  }

  /// The writers do not pause for the next `count` writes, so that queues are full when a fault strikes. Returns when
  /// half of them are done.
  func burst(_ count: Int, writers: Int) {
    burstLeft = count
    surplusWriters += writers
    begin(writers: writers)
    _ = simulation.run(for: .seconds(2), step: .milliseconds(1)) { burstLeft <= count / 2 }
  }

  /// Lets a writer continue after its pause, unless it was only there for a burst.
  private func proceed(_ next: @escaping () -> Void) {
    if burstLeft > 0 {
      burstLeft -= 1
      simulation.after(simulation.random.interval(.zero, .milliseconds(2)), next)
    } else if surplusWriters > 0 {
      surplusWriters -= 1
    } else {
      simulation.after(simulation.random.interval(.zero, pause * 2), next)
    }
  }

  /// Whether the servers have noticed that none of these nodes sends heartbeats.
  var areNodesDown: Bool {
    guard let server = simulation.servers(of: region).first else { return false }
    return records.allSatisfy { server.status(ofNode: $0.node.id) ?? Node.down == Node.down }
  }

  private func startWriter() {
    guard isOn else { return }
    let number = records.count
    var node = NodeDescription(
      id: simulation.random.uuid(), secretID: simulation.random.uuid(), name: "load-\(number)", datacenter: "dc1",
      httpAddress: "10.9.0.1:4646")
    node.attributes = [NodeAttribute("kernel.name", "linux"), NodeAttribute("nomad.version", "1.6.0")]
    records.append(Record(node: node))
    write(number)
  }

  private func write(_ number: Int) {
    guard isOn else { return }
    let servers = simulation.servers(of: region)
    guard !servers.isEmpty else { return simulation.after(.milliseconds(200)) { [self] in write(number) } }
    let server = servers[simulation.random.below(servers.count)]
    records[number].asked += 1
    let value = records[number].asked
    records[number].node.nodeClass = "\(value)"
    let node = records[number].node
    var isSettled = false
    simulation.call(server, .nodeRegister) {
      node.encodeRegister(WriteRequest(region: region), into: &$0)
    } then: { [self] result in
      guard !isSettled else { return }
      isSettled = true
      switch result {
      case .success:
        records[number].acknowledged = value
        acknowledgedCount += 1
        proceed { [self] in write(number) }
      // Rejected due to overload, so it is not in the log and never will be.
      case .failure(let error) where error.text.contains(RaftError.busy.text):
        proceed { [self] in write(number) }
      // It may have been written, or may still be written later: the node is left alone.
      case .failure: proceed { [self] in startWriter() }
      }
    }
    simulation.after(Self.patience) { [self] in
      guard !isSettled else { return }
      isSettled = true
      startWriter()
    }
  }

  /// An acknowledged write that a running server does not have.
  public func defect() -> String? {
    for server in simulation.servers(of: region) {
      guard let state = server.server?.state else { continue }
      for record in records where record.acknowledged > 0 {
        let value = state.nodeClass(of: record.node.id)
        guard let value, (record.acknowledged...record.asked).contains(value) else {
          return "\(server.plan.name) has \(record.node.name) with write \(value.map { "\($0)" } ?? "none"), "
            + "acknowledged is \(record.acknowledged)"
        }
      }
    }
    return nil
  }
}

extension StateStore {
  fileprivate func nodeClass(of text: String) -> Int? {
    do throws(NodeIDError) { return node(try NodeID(text)).flatMap { Int($0.nodeClass) } } catch { return nil }
  }
}
