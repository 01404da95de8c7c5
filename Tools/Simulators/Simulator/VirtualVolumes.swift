import Base
import Client
import Wire
import Workload

/// What a volume's directory holds. Its task only appends, so a count tells whether a write is missing.
struct VolumeContent: Record, Hashable {
  /// The ID of the restore from which the data descends; empty if there was none.
  var origin = ""
  /// Since then.
  var writes = 0

  mutating func declare(_ field: inout Fields) {
    field("Origin", &origin)
    field("Writes", &writes)
  }
}

/// The volume directories of one machine. It stands in for `VolumePlugins` and `VolumeWorkers`, with rsync and restic.
final class VirtualVolumes {
  typealias Completion = NodeHandlers.Completion<VolumeProgress>

  private final class Worker {
    let order: VolumeOrder
    /// It ends with this life of the agent.
    let life: Int
    var input: [UInt8] = [], output: [UInt8] = []
    var hasAllInput = false
    var chunkCount = 0
    var writes = ChunkSequence<VolumeOrder>()

    init(_ order: VolumeOrder, life: Int) {
      self.order = order
      self.life = life
    }
  }

  /// The directories that tasks mount, by the volume's ID.
  var homes: [String: VolumeContent] = [:]
  /// Called before a directory in `homes` is replaced or set aside.
  var willRename: () -> Void = {}
  /// When a task has last written to each of `homes`.
  var writtenAt: [String: WallTime] = [:]
  /// Whether a machine answers at an address, when this one tries that.
  var answers: (SocketAddress) -> Bool = { _ in false }
  /// Called when an order has taken effect, and is not answered yet.
  var didPerform: (VolumeOrder) -> Void = { _ in }
  /// By the volume's ID. In a scenario that sets it, these take the place of `homes`.
  var mirrors: [String: VirtualMirror]?
  /// A planted bug.
  var resumesEarly: Bool = false
  /// The copies that are being made. A complete one has the ID of its operation as its receipt.
  private var copies: [String: (content: VolumeContent, receipt: String?)] = [:]
  private var workers: [String: Worker] = [:]
  private unowned let agent: VirtualAgent
  private unowned let simulation: Simulation

  /// Small enough for a copy to take several calls.
  private static let chunkBytes = 16

  init(_ agent: VirtualAgent, in simulation: Simulation) {
    self.agent = agent
    self.simulation = simulation
  }

  func perform(_ directive: VolumeDirective) -> VolumeOutcome {
    var volume = directive.volume
    switch directive.action {
    case .check: break
    case .delete: homes[volume.id] = nil
    case .create where mirrors != nil:
      guard mirror(of: volume.id).restore(isNew: directive.formerPath == nil) else { return .failure("it waits") }
      volume.path = mirror(of: volume.id).observe().path
      volume.bytes = volume.bytesMax
    case .create:
      if directive.formerPath == nil, homes[volume.id] == nil { homes[volume.id] = VolumeContent() }
      guard homes[volume.id] != nil else { return .failure("the volume's directory is missing") }
      volume.path = Self.path(of: volume.id)
    }
    return .done(volume)
  }

  func perform(_ order: VolumeOrder, completion: @escaping Completion) {
    simulation.afterDiskWork(on: agent) { [self] in
      let result = Result { () throws(NodeFailure) in try carryOut(order) }
      if ![.poll, .write, .mirror].contains(order.verb) {
        simulation.note("\(agent.plan.name) is told to \(order.verb)")
      }
      didPerform(order)
      completion(result)
    }
  }

  private func carryOut(_ order: VolumeOrder) throws(NodeFailure) -> VolumeProgress {
    let id = order.volume.id
    switch order.verb {
    case .inspect:
      var progress: VolumeProgress = VolumeProgress()
      progress.inspection = MirrorInspection()
      progress.inspection?.freeBytes = 1 << 40
      return progress
    case .mirror: return try obey(order)
    case .convert: throw .refused("this order is not simulated")
    case .backup, .restore, .measure, .send, .receive:
      // Only the model of DRBD has the data of such a volume.
      guard mirrors == nil else { throw .refused("this order is not simulated") }
      try start(order)
      return VolumeProgress()
    case .poll: return try proceed(worker(of: order))
    case .write:
      let worker = try worker(of: order)
      for write in worker.writes.add(order, number: order.chunkNumber) {
        worker.input += write.data
        worker.hasAllInput = write.isLast
      }
    case .cancel: workers[try worker(of: order).order.volume.id] = nil
    case .probe:
      var progress = VolumeProgress()
      progress.answeringAddress = order.addresses.first { SocketAddress($0).map(answers) == true } ?? ""
      return progress
    case .retire:
      var progress = replace(id, with: nil)
      if let since = order.abandonedAt { progress.hasChanged = writtenAt[id].map { $0 > since } ?? false }
      return progress
    case .adopt:
      guard order.volumes.allSatisfy({ copies[$0.id]?.receipt == order.operation }) else {
        throw .refused("the new copy is no longer there")
      }
      return VolumeProgress(order.volumes.map { replace($0.id, with: copies.removeValue(forKey: $0.id)?.content) })
    }
    return VolumeProgress()
  }

  private func mirror(of id: String) -> VirtualMirror {
    let mirror: VirtualMirror = mirrors?[id] ?? VirtualMirror(agent, in: simulation)
    mirrors?[id] = mirror
    return mirror
  }

  private func obey(_ order: VolumeOrder) throws(NodeFailure) -> VolumeProgress {
    let procedures: [MirrorProcedure] = zip(order.volumes, order.mirrorOrders).map { volume, own in
      var procedure: MirrorProcedure = MirrorProcedure(mirror(of: volume.id), own)
      procedure.resumesEarly = resumesEarly
      return procedure
    }
    var progress: VolumeProgress = VolumeProgress()
    do { progress.mirrorReport = try MirrorProcedure.run(procedures) } catch { throw .refused("\(error)") }
    return progress
  }

  private func start(_ order: VolumeOrder) throws(NodeFailure) {
    let id = order.volume.id
    let worker = Worker(order, life: agent.life)
    workers[id] = worker
    if order.verb == .receive { copies[id]?.receipt = nil } else { copies[id] = nil }
    if order.verb == .receive || order.verb == .restore { return }
    guard let content = homes[id] else { throw .refused("the volume has no directory") }
    if order.verb == .send { worker.output = content.packed }
  }

  private func worker(of order: VolumeOrder) throws(NodeFailure) -> Worker {
    guard let worker = workers[order.volume.id], worker.life == agent.life, worker.order.operation == order.operation,
      worker.order.step == order.step
    else { throw .refused("the work was interrupted") }
    return worker
  }

  private func proceed(_ worker: Worker) throws(NodeFailure) -> VolumeProgress {
    let order = worker.order
    let id = order.volume.id
    var progress = VolumeProgress()
    progress.data = Array(worker.output.prefix(Self.chunkBytes))
    worker.output.removeFirst(progress.data.count)
    let hasEnded = worker.output.isEmpty && (worker.hasAllInput || order.verb != .receive)
    if hasEnded || !progress.data.isEmpty {
      worker.chunkCount += 1
      progress.chunkNumber = worker.chunkCount
    }
    guard hasEnded else { return progress }
    progress.result = VolumeSnapshot()
    if order.verb == .backup {
      progress.result?.id = String(simulation.random.uuid().prefix(8))
      return VolumeProgress(order.volumes.map { _ in progress })
    }
    if order.verb == .restore { copies[id] = (VolumeContent(origin: order.operation), order.operation) }
    guard order.verb == .receive else { return progress }
    let input = worker.input
    guard let sent = try? VolumeContent(decoding: input.bytes) else {
      simulation.checker.violation("\(agent.plan.name) has received other bytes than were sent")
      throw .refused("the copy is garbled")
    }
    // The last pass goes by sizes and times, so it cannot be relied on to bring a change to a file that is there.
    copies[id] = order.pass == .rest ? (copies[id]?.content ?? sent, order.operation) : (sent, nil)
    return progress
  }

  private func replace(_ id: String, with content: VolumeContent?) -> VolumeProgress {
    var progress = VolumeProgress()
    if homes[id] != nil {
      willRename()
      progress.formerPath = Self.path(of: id) + ".former-1"
    }
    homes[id] = content
    progress.result = VolumeSnapshot()
    if content != nil { progress.path = Self.path(of: id) }
    return progress
  }

  private static func path(of id: String) -> String { "/volumes/" + id }
}
