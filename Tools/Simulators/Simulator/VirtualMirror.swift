import Base
import Client
import Wire
import Workload

/// One machine's copy of a volume, with a model of DRBD 8.4 above it. `MirrorScenario` moves its time forward.
final class VirtualMirror: MirrorDevice {
  /// What outlasts a loss of power.
  struct Disk {
    var place: MirrorCopy.Place = .nowhere
    var lineage: String = ""
    /// The numbers of the writes that it has.
    var writes: Set<Int> = []
    var isInconsistent: Bool = false
    /// It has been a primary without its peer since the two were last equal.
    var hasDiverged: Bool = false
    /// It was the primary when the two were last connected, and so may have writes that were under way.
    var hasLed: Bool = false
  }

  /// What does not.
  private struct Kernel {
    var isAttached: Bool = false
    var isPrimary: Bool = false
    var isGuarded: Bool = false
    var isFrozen: Bool = false
    var isMounted: Bool = false
    var link: MirrorLink?
    var isYielding: Bool = false
    /// It takes itself for connected, also for a while after the link has failed.
    var peer: VirtualMirror?
    var lostAt: Instant?
    var syncEndsAt: Instant?
    /// A write that this disk has, and that waits for the other.
    var pending: (number: Int, task: TaskID)?
  }

  private(set) var disk: Disk = Disk()
  private(set) var storedOrder: MirrorOrder?
  /// The chance that a step fails before it has done anything, as when the agent dies.
  var failures: Double = 0
  /// Called when a task learns that its write has succeeded.
  var acknowledge: (Int) -> Void = { _ in }
  private var kernel: Kernel = Kernel()
  private var boot: Int = 0
  /// The tasks that have been killed, and whose exit is yet to be noticed.
  private var killed: Set<TaskID> = []
  private unowned let agent: VirtualAgent
  private unowned let simulation: Simulation

  private static let linkTimeout: Interval = .seconds(3)

  init(_ agent: VirtualAgent, in simulation: Simulation) {
    self.agent = agent
    self.simulation = simulation
  }

  /// Stands for `VolumePlugins`. Returns false if the volume waits for the leader.
  func restore(isNew: Bool) -> Bool {
    noticeBoot()
    if isNew { disk.place = .volume }
    if [nil, .plain, .discard].contains(storedOrder?.role), disk.place == .volume { kernel.isMounted = true }
    return kernel.isMounted && disk.place == .volume
  }

  // MARK: Time

  private func noticeBoot() {
    if exchange(&boot, with: agent.reboots) != boot { kernel = Kernel() }
  }

  private func reaches(_ other: VirtualMirror) -> Bool {
    other.noticeBoot()
    return !simulation.isCut(from: agent.number, to: other.agent.number)
      && !simulation.isCut(from: other.agent.number, to: agent.number)
  }

  private var livePeer: VirtualMirror? { kernel.peer.flatMap { reaches($0) && $0.kernel.peer === self ? $0 : nil } }

  /// Lets the link fail or come about, and a copy catch up. `others` are the volume's copies on other machines.
  func advance(among others: [VirtualMirror]) {
    noticeBoot()
    if let peer: VirtualMirror = livePeer {
      kernel.lostAt = nil
      if kernel.syncEndsAt.map({ $0 <= simulation.now }) == true {
        kernel.syncEndsAt = nil
        disk.writes = peer.disk.writes
        disk.isInconsistent = false
        disk.hasDiverged = false
        peer.disk.hasDiverged = false
      }
      completeWrite()
    } else if kernel.peer != nil {
      kernel.lostAt = kernel.lostAt ?? simulation.now
      if kernel.lostAt.map({ simulation.now - $0 >= Self.linkTimeout }) == true { loseLink() }
    } else if let link: MirrorLink = kernel.link, simulation.random.chance(0.1) {
      let found: VirtualMirror? = others.first { other in
        reaches(other) && other.kernel.peer == nil && other.kernel.link?.local == link.peer
          && other.kernel.link?.secret == link.secret
      }
      if let found { meet(found) }
    }
  }

  /// DRBD does not freeze for a peer that it knows to be useless.
  private func loseLink() {
    guard let peer: VirtualMirror = kernel.peer.take() else { return }
    kernel.lostAt = nil
    kernel.syncEndsAt = nil
    guard kernel.isPrimary else { return }
    kernel.isFrozen = kernel.isGuarded && !(peer.disk.isInconsistent && peer.disk.lineage == disk.lineage)
    thawIfAlone()
  }

  private func thawIfAlone() {
    guard kernel.isPrimary, kernel.peer == nil, !kernel.isFrozen else { return }
    disk.hasDiverged = true
    completeWrite()
  }

  private func meet(_ other: VirtualMirror) {
    let pair: [VirtualMirror] = [self, other]
    var sources: [VirtualMirror] = pair.filter { !$0.disk.isInconsistent }
    if sources.count == 2, pair.contains(where: \.disk.hasDiverged) { sources = pair.filter(\.disk.hasDiverged) }
    if sources.count == 2, disk.hasDiverged { sources = pair.filter { !$0.kernel.isYielding } }
    let isEqual: Bool = sources.count == 2 && !disk.hasDiverged
    if isEqual { sources = pair.filter(\.disk.hasLed) }
    let target: VirtualMirror = sources.first === self ? other : self
    guard sources.count == 1, !target.kernel.isPrimary, disk.lineage == other.disk.lineage else {
      for copy in pair { copy.kernel.link = nil }
      return
    }
    kernel.peer = other
    other.kernel.peer = self
    for copy in pair {
      copy.kernel.isYielding = false
      copy.disk.hasLed = copy !== target
    }
    guard !exchange(&sources[0].kernel.isFrozen, with: false) || !isEqual else { return }
    target.disk.isInconsistent = true
    target.kernel.syncEndsAt = simulation.now + simulation.random.interval(.zero, .seconds(4))
  }

  // MARK: Writes

  /// The task that has the volume begins a write, unless it waits for one.
  func write(_ number: Int, by task: TaskID) {
    guard kernel.isMounted, kernel.pending == nil else { return }
    disk.writes.insert(number)
    kernel.pending = (number, task)
    completeWrite()
  }

  private func completeWrite() {
    guard let (number, task) = kernel.pending, !kernel.isFrozen, kernel.peer == nil || livePeer != nil else { return }
    kernel.pending = nil
    livePeer?.disk.writes.insert(number)
    if agent.tasks.contains(task), !killed.contains(task) { acknowledge(number) }
  }

  // MARK: Orders

  private func step(requiring condition: Bool = true, _ name: String = #function) throws {
    noticeBoot()
    if !condition { throw NodeFailure.refused("DRBD refuses \(name)") }
    if simulation.random.chance(failures) { throw NodeFailure.refused("\(name) was interrupted") }
  }

  func store(_ order: MirrorOrder) throws {
    try step()
    simulation.note("\(agent.plan.name) is told \(order.role) by decision \(order.mirror.epoch), \(order.mirror.phase)")
    storedOrder = order
  }

  func observe() -> MirrorCopy {
    noticeBoot()
    var copy: MirrorCopy = MirrorCopy()
    copy.place = disk.place
    copy.lineage = disk.lineage
    copy.disk = !kernel.isAttached ? .detached : disk.isInconsistent ? .behind : .sound
    copy.connection = kernel.peer != nil ? .connected : kernel.link != nil ? .waiting : .none
    copy.isPrimary = kernel.isPrimary
    copy.isFrozen = kernel.isFrozen
    copy.isMounted = kernel.isMounted
    copy.isPeerCurrent = kernel.peer.map { !$0.disk.isInconsistent && !disk.hasDiverged } ?? false
    copy.path = "/volumes/mirrored"
    return copy
  }

  func allocate() throws {
    try step(requiring: disk.place != .volume)
    disk.place = .hidden
  }

  func attach(anew: Bool) throws {
    try step(requiring: !kernel.isMounted && !kernel.isAttached)
    if anew { disk = Disk(place: disk.place, writes: disk.writes, isInconsistent: true) }
    kernel.isAttached = true
  }

  func detach() throws {
    try step(requiring: !kernel.isMounted || !kernel.isAttached)
    kernel = Kernel(isMounted: kernel.isMounted)
  }

  func setLineage(_ lineage: String?) throws {
    try step()
    disk.lineage = lineage ?? simulation.random.uuid()
  }

  func connect(_ link: MirrorLink, yielding: Bool) throws {
    try step(requiring: kernel.isAttached && kernel.link == nil)
    kernel.link = link
    kernel.isYielding = yielding
  }

  func disconnect(_ link: MirrorLink) throws {
    try step(requiring: kernel.link == link)
    kernel.link = nil
    loseLink()
  }

  func setGuard(_ isOn: Bool) throws {
    try step(requiring: kernel.isAttached)
    kernel.isGuarded = isOn
    guard !isOn else { return }
    kernel.isFrozen = false
    thawIfAlone()
  }

  func promote(declaring: Bool) throws {
    try step(requiring: kernel.isAttached && (declaring || !disk.isInconsistent) && livePeer?.kernel.isPrimary != true)
    disk.isInconsistent = false
    kernel.isPrimary = true
    thawIfAlone()
  }

  func demote() throws {
    try step(requiring: !kernel.isMounted)
    kernel.isPrimary = false
  }

  func setHidden(_ isHidden: Bool) throws {
    try step(requiring: disk.place == (isHidden ? .volume : .hidden))
    disk.place = isHidden ? .hidden : .volume
  }

  func killUsers() throws {
    try step()
    killed = agent.writers
    for task in killed.sorted() { agent.runner?.kill(task) }
    simulation.after(.milliseconds(1)) { [self] in killed = [] }
  }

  func mount(plain: Bool) throws {
    try step(requiring: plain ? !kernel.isAttached : kernel.isPrimary)
    kernel.isMounted = true
  }

  func unmount() throws {
    try step(requiring: !kernel.isFrozen)
    kernel.isMounted = false
    kernel.pending = nil
  }

  func setAside() throws { try erase() }

  func erase() throws {
    try step(requiring: !kernel.isAttached && !kernel.isMounted)
    disk = Disk()
  }
}
