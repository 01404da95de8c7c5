import Base
import Client
import RPC
import Wire

/// Callers read files of a client over links with a delay and a rate, and one link may be out for some seconds.
/// Every file arrives whole, the link is used, what is under way stays within its bound, and the node stays ready.
public final class LinkScenario: Scenario {
  private struct Reader {
    let size: Int
    var offset = 0
    var isBusy = false
  }

  public let simulation: Simulation
  public let configuration: String
  private let servers: [VirtualAgent]
  private let client: VirtualAgent
  private let link: NetworkConditions
  private let sizes: [Int]
  private let outage: Interval?
  private var readers: [FileReaderID: Reader] = [:]
  private var sentBytes = 0

  private static let chunkBytesMax = 480 << 10
  /// Its length is a prime, so that a chunk in the wrong place shows.
  private static let pattern = (0..<251).map(UInt8.init)

  public init(seed: UInt64) {
    let simulation = Simulation(seed: seed)
    self.simulation = simulation
    servers = simulation.addServers(simulation.random.chance(0.5) ? 1 : 3)
    client = simulation.addClient(0, of: servers)
    var link = NetworkConditions()
    link.latencyMin = .milliseconds(simulation.draw(from: [1, 15, 50, 125]))
    link.latencyMax = link.latencyMin
    let rate = simulation.draw(from: [500_000, 1_250_000, 2_500_000])
    link.bytesPerSecond = rate
    self.link = link
    let count = simulation.draw(from: [1, 1, 2, 5])
    // The link needs some ten seconds for all of them.
    sizes = (0..<count).map { _ in (rate * 8 + simulation.random.below(rate * 4)) / count }
    outage = simulation.random.chance(0.3) ? simulation.random.interval(.seconds(1), .seconds(4)) : nil
    configuration = "links: \(servers.count) servers, \(link), \(rate) B/s, files \(sizes), outage \(outage ?? .zero)"
  }

  public func play() {
    for agent in simulation.agents { simulation.start(agent) }
    guard simulation.demandMembers([client]) else { return }
    simulation.runJob("service", type: "service", tasks: [.main])
    simulation.run(until: simulation.now + .seconds(5))
    guard let allocation = client.tasks.first?.allocation else { return simulation.checker.violation("no task runs") }
    simulation.conditions = link
    client.files = { [unowned self] in serve($0) }
    let entry = simulation.draw(from: servers)
    let (start, before) = (simulation.now, entry.respondedBytes)
    let requests = sizes.compactMap { simulation.request(entry, "GET", "/v1/client/fs/cat/\(allocation)?path=\($0)") }
    if let outage { cutOff(for: outage) }

    // Each stream has its first window and a chunk at each of two hops, and a connection's windows may grow.
    let bound = 2 * (sizes.count * (YamuxSession.initialWindow + Self.chunkBytesMax) + windowGrowthMax)
    simulation.demand("every file has arrived", within: .seconds(60)) {
      let held = sentBytes - (entry.respondedBytes - before)
      if held > bound { simulation.checker.violation("\(held) bytes are under way, and \(bound) may be") }
      if simulation.registrationDefect(of: [client], region: "global") != nil, simulation.leaderState != nil {
        simulation.checker.violation("the node is no longer ready")
      }
      return requests.allSatisfy { entry.responses[$0] != nil } ? nil : "\(held) bytes are under way"
    }
    for (request, size) in zip(requests, sizes) where entry.responses[request]?.body != Self.content(0..<size) {
      simulation.checker.violation("the file of \(size) bytes has not arrived whole")
    }
    let percent = sizes.reduce(0, +) * 100_000 / (link.bytesPerSecond ?? 1) / Int((simulation.now - start).milliseconds)
    if outage == nil, percent < 70 { simulation.checker.violation("the files got \(percent) % of the link") }
  }

  /// Twice what the link carries in a round trip, as `ReceiveWindow` says, and as much again for its steps.
  private var windowGrowthMax: Int { 8 * Int(link.latencyMax.milliseconds) * (link.bytesPerSecond ?? 0) / 1000 }

  private func cutOff(for outage: Interval) {
    let start = simulation.random.interval(.zero, .seconds(5))
    simulation.after(start) { [self] in simulation.isolate([client.number]) }
    simulation.after(start + outage) { [self] in simulation.heal() }
  }

  /// A file's name is its size.
  private func serve(_ directive: FileDirective) {
    switch directive {
    case .open(let id, let request):
      guard case .file(let path) = request.content, let size = Int(path) else { return }
      readers[id] = Reader(size: size)
      read(id)
    case .resume(let id): read(id)
    case .close(let id): readers[id] = nil
    default: break
    }
  }

  private func read(_ id: FileReaderID) {
    guard readers[id]?.isBusy == false else { return }
    readers[id]?.isBusy = true
    simulation.after(.microseconds(200)) { [self] in
      guard let reader = readers[id] else { return }
      let end = min(reader.size, reader.offset + 1 + simulation.random.below(Self.chunkBytesMax))
      guard end > reader.offset else { return simulation.turn(client) { $0.endFile(id, nil, at: $1) } }
      readers[id] = Reader(size: reader.size, offset: end)
      sentBytes += end - reader.offset
      var wantsMore = false
      simulation.turn(client) { wantsMore = $0.sendFile(id, Self.content(reader.offset..<end), at: $1) }
      if wantsMore { read(id) }
    }
  }

  private static func content(_ range: Range<Int>) -> [UInt8] {
    var bytes = Array(pattern.dropFirst(range.lowerBound % pattern.count))
    while bytes.count < range.count { bytes += pattern }
    return Array(bytes.prefix(range.count))
  }
}
