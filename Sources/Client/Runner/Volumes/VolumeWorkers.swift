import Base
import Client
import Glibc
import Reactor
import Wire
import Workload

/// The agent's end of a `VolumeWorker` process.
private final class VolumeWorkerLink {
  let order: VolumeOrder
  private let loop: Loop
  private let answer: (VolumeWorkerMessage.Kind) -> VolumeWorkerMessage
  private var socket: Int32 = -1
  private var data: PipeEndpoint?, messages: PipeEndpoint?
  private var output: [UInt8] = [], line: [UInt8] = []
  private var outcome: VolumeWorkerMessage?
  private var pollers: [VolumeWorkers.Completion] = []
  private var chunkCount = 0
  private var input = ChunkSequence<(order: VolumeOrder, completion: VolumeWorkers.Completion)>()
  /// The writes that the worker has yet to take.
  private var writers: [VolumeWorkers.Completion] = []
  private var pollTimer: DelayedCall?, lease: DelayedCall?
  /// A sender's output waits until it is known which way it takes. The receiver answers on the way that it was asked.
  private var awaitsWay: Bool
  private var direct: DirectLink?
  private var directBytes = 0
  private var usesLeader = false

  private static let readAheadBytes = 4 * ChunkWindow.chunkBytes
  /// How long output waits to become a full chunk.
  private static let gatherTime = Interval.milliseconds(5)
  /// A worker that is not polled for this long has lost its leader.
  private static let leaseTime = Interval.minutes(2)

  /// `answer` serves the worker's `pause` and `resume`.
  init(
    _ order: VolumeOrder, command: [String], on loop: Loop,
    answer: @escaping (VolumeWorkerMessage.Kind) -> VolumeWorkerMessage
  ) throws {
    self.order = order
    self.loop = loop
    self.answer = answer
    awaitsWay = order.verb == .send
    let pairs = [ProgramRun.makeSocketPair(), ProgramRun.makeSocketPair()].compactMap { $0 }
    defer { for pair in pairs { close(pair.writer) } }
    do {
      guard pairs.count == 2 else { throw VolumeFailure(cannot: "create a socket") }
      try Subprocess(command, input: pairs[0].writer, output: pairs[1].writer, isDetached: true).reap(on: loop)
    } catch {
      for pair in pairs { close(pair.reader) }
      throw error
    }
    socket = pairs[0].reader
    data = PipeEndpoint(on: loop, receive: { [weak self] in self?.receive(data: $0) }, ended: { _ in })
    messages = PipeEndpoint(on: loop) { [weak self] in
      self?.receive(messages: $0)
    } ended: { [weak self] _ in
      self?.cancel()
    }
    if [data?.adopt(socket), messages?.adopt(pairs[1].reader)].contains(false) { cancel() }
    data?.write(order.workerLine)
    if awaitsWay { data?.setReading(false) }
    renewLease()
  }

  func chooseWay(_ offer: DirectOffer?, _ links: DirectLinks) {
    guard exchange(&awaitsWay, with: false) else { return }
    links.open(offer) { [self] link in
      if let link { connect(link) }
      data?.setReading(true)
    }
  }

  /// Has rsync's bytes pass this link, and not the leader.
  func connect(_ link: DirectLink) {
    guard data != nil, !usesLeader else { return link.close() }
    direct = link
    var isUsed = order.verb == .send
    link.receive = { [weak self, unowned link] in
      isUsed = true
      link.stream?.setReading(false)
      self?.data?.whenSent = { [weak link] in link?.stream?.setReading(true) }
      self?.data?.write($0)
    }
    link.ended = { [weak self, unowned link] in
      // A sender that has missed the proof goes through the leader.
      guard let self, isUsed else { return }
      if link.isLost {
        let text = "the link to the other host is lost; repeat the command, which can go through the leader"
        return end(VolumeWorkerMessage(kind: .failed, texts: [text]))
      }
      if data != nil { shutdown(socket, Int32(SHUT_WR)) }
      data?.setReading(true)
    }
  }

  func poll(_ completion: @escaping VolumeWorkers.Completion) {
    pollers.append(completion)
    renewLease()
    report()
  }

  /// Completes when the worker has taken the bytes, which holds the other node back.
  func write(_ order: VolumeOrder, _ completion: @escaping VolumeWorkers.Completion) {
    if !order.data.isEmpty {
      usesLeader = true
      direct.take()?.close()
    }
    // The end of a direct link must not overtake its last bytes.
    guard let data, direct == nil else { return completion(.success(VolumeProgress())) }
    for (order, completion) in input.add((order, completion), number: order.chunkNumber) {
      let isIdle = writers.isEmpty && order.data.isEmpty
      writers.append(completion)
      data.whenSent = { [weak self, isLast = order.isLast] in self?.finishWrites(isLast: isLast) }
      if isIdle { finishWrites(isLast: order.isLast) } else { data.write(order.data) }
    }
  }

  func cancel() { end(VolumeWorkerMessage(kind: .failed, texts: ["the work was interrupted; try again"])) }

  private func finishWrites(isLast: Bool) {
    if isLast, data != nil { shutdown(socket, Int32(SHUT_WR)) }
    for completion in exchange(&writers, with: []) { completion(.success(VolumeProgress())) }
  }

  private func renewLease() {
    lease.take()?.cancel()
    if outcome == nil { lease = DelayedCall(on: loop, after: Self.leaseTime) { [weak self] in self?.cancel() } }
  }

  private func receive(data bytes: [UInt8]) {
    if let direct {
      directBytes += bytes.count
      if direct.stream != nil { data?.setReading(false) }
      return direct.send(bytes) { [weak self] in self?.data?.setReading(true) }
    }
    if output.isEmpty { pollTimer.take()?.cancel() }
    output += bytes
    if output.count >= Self.readAheadBytes { data?.setReading(false) }
    report()
  }

  private func receive(messages bytes: [UInt8]) {
    // The worker sends one line, and then waits or exits.
    line += bytes
    guard line.last == UInt8(ascii: "\n") else { return }
    let text = String(decoding: line.dropLast(), as: UTF8.self)
    line = []
    guard let message = try? VolumeWorkerMessage(workerLine: text) else { return cancel() }
    switch message.kind {
    case .pause, .resume: data?.write(answer(message.kind).workerLine)
    case .done, .failed:
      data?.readRest()
      end(message)
    }
  }

  private func end(_ message: VolumeWorkerMessage) {
    guard outcome == nil else { return }
    outcome = message
    for pipe in [data.take(), messages.take()] { pipe?.close() }
    lease.take()?.cancel()
    if message.kind == .done { direct?.finish() } else { direct?.close() }
    _ = answer(.resume)
    writers += exchange(&input, with: ChunkSequence()).early.values.map(\.completion)
    finishWrites(isLast: false)
    report()
  }

  private func report() {
    while !pollers.isEmpty, outcome != nil || output.count >= ChunkWindow.chunkBytes { answerOldestPoll() }
    guard !pollers.isEmpty, pollTimer == nil else { return }
    pollTimer = DelayedCall(on: loop, after: output.isEmpty ? .seconds(1) : Self.gatherTime) { [weak self] in
      self?.answerOldestPoll()
      self?.report()
    }
  }

  private func answerOldestPoll() {
    pollTimer.take()?.cancel()
    let completion = pollers.removeFirst()
    if let outcome, outcome.kind == .failed { return completion(.failure(.refused(outcome.texts.joined()))) }
    let chunk = Array(output.prefix(ChunkWindow.chunkBytes))
    let wasFull = output.count >= Self.readAheadBytes
    output.removeFirst(chunk.count)
    if wasFull, output.count < Self.readAheadBytes { data?.setReading(true) }
    let results = output.isEmpty ? outcome?.results ?? [] : []
    var progress = VolumeProgress(results.map { VolumeProgress(result: $0) })
    progress.data = chunk
    progress.directBytes = UInt32(clamping: exchange(&directBytes, with: 0))
    if !chunk.isEmpty || !results.isEmpty {
      chunkCount += 1
      progress.chunkNumber = chunkCount
    }
    completion(.success(progress))
  }
}

/// Carries out the leader's `VolumeOrder`s. Each volume has at most one worker, which a later order replaces.
public final class VolumeWorkers {
  /// Receives the answer to an order.
  public typealias Completion = NodeHandlers.Completion<VolumeProgress>

  private let loop: Loop
  private let directory: String
  private let program: String
  private let runner: TaskRunner
  private let writers: (_ path: String) -> Set<AllocationID>
  private var links: [String: VolumeWorkerLink] = [:]
  private var sweeps: [String: DelayedCall] = [:]

  /// Longer than the leader waits between two steps.
  private static let idleTime = Interval.minutes(20)

  /// `writers` finds the allocations that may write to the volume at a path.
  public init(
    _ settings: RunnerSettings, runner: TaskRunner, on loop: Loop,
    writers: @escaping (_ path: String) -> Set<AllocationID>
  ) {
    self.loop = loop
    directory = settings.volumes
    self.runner = runner
    self.writers = writers
    program = settings.supervisor.first ?? ""
    for name in FileTree.names(in: VolumeDirectories.work(in: directory)) where !name.hasSuffix(".lock") {
      scheduleSweep(of: name)
    }
  }

  /// Calls `completion` once, possibly at once.
  public func perform(_ order: VolumeOrder, completion: @escaping Completion) {
    let id = order.volume.id
    // The copies of an operation's first volumes must outlast the work on its last.
    let related = links.values.map(\.order).filter { $0.operation == order.operation } + [order]
    for id in Set(related.flatMap(\.volumes).map(\.id)) where order.verb != .mirror { scheduleSweep(of: id) }
    switch order.verb {
    case .poll, .write, .cancel:
      guard let link = links[id], link.order.operation == order.operation, link.order.step == order.step else {
        return completion(.failure(.refused("the agent was restarted meanwhile; try again")))
      }
      if order.verb == .cancel { link.cancel() }
      if order.verb == .poll { link.chooseWay(order.offer, runner.directLinks) }
      if order.verb == .write { link.write(order, completion) } else { link.poll(completion) }
    case .probe:
      loop.submitWork(in: .outside) {
        HostProbe.firstAnswering(among: order.addresses.compactMap { SocketAddress($0) })
      } completion: {
        var progress = VolumeProgress()
        progress.answeringAddress = $0?.description ?? ""
        completion(.success(progress))
      }
    case .adopt, .retire, .mirror, .inspect:
      loop.submitWork(in: order.effect == nil ? .host : .disk) { [directory] in
        Result { try Self.change(directory, by: order) }.mapError { NodeFailure.refused("\($0)") }
      } completion: {
        completion($0)
      }
    case .backup, .restore, .measure, .send, .receive, .convert:
      // The leader stops the tasks that write, but it does not know of their copies.
      if [.send, .convert].contains(order.verb), runner.copies.count(in: writers(order.volume.path)) > 0 {
        return completion(.failure(.refused("a 'nomad exec -new' uses the volume; end it, and try again")))
      }
      let ids = order.volumes.map(\.id)
      for link in links.values where link.order.volumes.contains(where: { ids.contains($0.id) }) { link.cancel() }
      do {
        let link = try VolumeWorkerLink(order, command: [program, VolumeWorker.subcommand, directory], on: loop) {
          [unowned self] in answer($0, about: order)
        }
        links[id] = link
        var progress = VolumeProgress()
        if order.verb == .receive { progress.offer = runner.directLinks.offer(opened: link.connect) }
        completion(.success(progress))
      } catch {
        completion(.failure(.refused("\(error)")))
      }
    }
  }

  /// Serves the orders that need no worker. Blocks.
  private static func change(_ parent: String, by order: VolumeOrder) throws -> VolumeProgress {
    if order.verb == .mirror || order.verb == .inspect { return try MirrorWork.perform(order, in: parent) }
    let all: [VolumeDirectories] = order.volumes.map { VolumeDirectories(parent: parent, id: $0.id) }
    let progress: VolumeProgress? = try VolumeDirectories.lockingMirrors(of: all) {
      if order.verb == .retire { return try all[0].retire(because: .left, abandonedAt: order.abandonedAt) }
      guard let copy: FormerCopy = FormerCopy(name: order.formerCopy) else {
        return try VolumeSwitch(parent: parent, operation: order.operation, ids: all.map(\.id)).run()
      }
      return try all[0].revive(copy, wasImage: order.volume.bytes > 0)
    }
    guard let progress else { throw VolumeFailure(cannot: "lock the volume") }
    return progress
  }

  /// Completes a switch of volumes during which the agent has died. Call it before any task starts. Blocks.
  public func resumeSwitches() throws { try VolumeSwitch.resume(in: directory) }

  /// Unmounts the mirrored volumes, after their tasks have ended at a shutdown. Returns the failures. Blocks.
  public func shutDownMirrors() -> [String] { MirrorWork.shutDown(in: directory) }

  /// Cancels all work.
  public func close() {
    for sweep in sweeps.values { sweep.cancel() }
    for link in links.values { link.cancel() }
    links = [:]
  }

  private func answer(_ kind: VolumeWorkerMessage.Kind, about order: VolumeOrder) -> VolumeWorkerMessage {
    let volume = order.volume
    let allocations = Set(order.volumes.flatMap { writers($0.path) })
    guard kind == .pause else {
      return VolumeWorkerMessage(kind: runner.pauses.end(volume.id).isDisjoint(with: allocations) ? .done : .failed)
    }
    guard let names = runner.cgroupNames(of: allocations) else { return VolumeWorkerMessage(kind: .failed) }
    runner.pauses.begin(volume.id, of: allocations)
    return VolumeWorkerMessage(texts: names)
  }

  /// Removes the unfinished copy that an interrupted operation has left.
  private func scheduleSweep(of id: String) {
    sweeps[id]?.cancel()
    sweeps[id] = DelayedCall(on: loop, after: Self.idleTime) { [unowned self] in
      sweeps[id] = nil
      links.removeValue(forKey: id)?.cancel()
      let directories = VolumeDirectories(parent: directory, id: id)
      directories.newImage.detach()
      for path in [directories.scratch, directories.image.clones] {
        let trash = path + ".trash"
        // After the rename, a new worker cannot meet the removal. It fails if there is nothing to remove.
        unsafe rename(path, trash)
        loop.submitWork(in: .bulk, { HostSystem.removeTree(trash) }, completion: { _ in })
      }
    }
  }
}
