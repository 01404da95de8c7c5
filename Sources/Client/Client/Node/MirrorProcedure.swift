import Base
import Workload

/// One node's copy of a mirrored volume, with DRBD above it. Each method blocks, and can be repeated.
public protocol MirrorDevice {
  /// The last order that was obeyed; nil if there is none. It outlasts a loss of power.
  var storedOrder: MirrorOrder? { get }
  func store(_ order: MirrorOrder) throws
  func observe() throws -> MirrorCopy

  /// Makes a hidden copy large enough for the volume, whether or not there is one.
  func allocate() throws
  /// Starts DRBD on the copy, as a secondary. With `anew`, DRBD forgets all that it knew of it.
  func attach(anew: Bool) throws
  func detach() throws
  /// Nil makes one up, and an empty one removes DRBD's metadata.
  func setLineage(_ lineage: String?) throws
  /// With `yielding`, the other copy wins if both have changed.
  func connect(_ link: MirrorLink, yielding: Bool) throws
  /// The other node takes this for a failure of the link.
  func disconnect(_ link: MirrorLink) throws
  /// Whether writes freeze when the link fails. Turning it off completes those that are frozen.
  func setGuard(_ isOn: Bool) throws
  /// With `declaring`, the copy counts as complete, whatever DRBD knows.
  func promote(declaring: Bool) throws
  func demote() throws

  /// While it is hidden, no task can start on the copy.
  func setHidden(_ isHidden: Bool) throws
  /// When it returns, no process that has the volume runs any further instruction of its own.
  func killUsers() throws
  func mount(plain: Bool) throws
  func unmount() throws
  /// Makes the volume's directory a `FormerCopy`.
  func setAside() throws
  /// Deletes a hidden copy.
  func erase() throws
}

/// Brings a `MirrorDevice` from any state to that of an order (docs/internals/mirrors.md).
public struct MirrorProcedure {
  /// An order that cannot be obeyed without losing data.
  public struct Refusal: Error, CustomStringConvertible {
    public let description: String
  }

  private let device: any MirrorDevice
  private let order: MirrorOrder
  /// A planted bug.
  package var resumesEarly: Bool = false

  public init(_ device: any MirrorDevice, _ order: MirrorOrder) {
    self.device = device
    self.order = order
  }

  /// Obeys the orders for an application's volumes. One that fails does not keep the others frozen.
  public static func run(_ all: [MirrorProcedure]) throws -> MirrorReport {
    var report: MirrorReport = MirrorReport()
    let stored: [MirrorOrder] = all.map { $0.device.storedOrder ?? MirrorOrder() }
    guard zip(all, stored).allSatisfy({ $0.order.mirror.epoch >= $1.mirror.epoch }) else {
      report.laterOrders = stored
      return report
    }
    report.copies = try all.map { one in Result { try one.obey() } }.map { try $0.get() }
    return report
  }

  /// Leaves the copy as a boot would find it. The system would otherwise unmount it after the link has gone, and wait
  /// for ever for a frozen disk.
  public func shutDown() throws {
    let copy: MirrorCopy = try device.observe()
    guard copy.disk != .detached else { return }
    try release(copy, hides: false)
    if let link: MirrorLink = order.link, copy.connection != .none { try device.disconnect(link) }
    try device.detach()
  }

  private func obey() throws -> MirrorCopy {
    let copy: MirrorCopy = try device.observe()
    guard copy.place != .nowhere || order.role == .mirror || order.role == .discard else {
      throw Refusal(description: "the volume's directory is missing")
    }
    let former: MirrorOrder? = device.storedOrder
    if former != order {
      if let link: MirrorLink = former?.link, link != order.link, copy.connection != .none {
        try device.disconnect(link)
      }
      try device.store(order)
    }
    switch order.role {
    case .alone: try serveAlone(isNew: former != order)
    case .guarded: try serveGuarded(copy)
    case .release:
      try release(copy)
      try attach(copy)
    case .mirror: try follow(copy)
    case .isolate:
      try attach(copy)
      if let link: MirrorLink = order.link, try device.observe().connection != .none { try device.disconnect(link) }
    case .plain: try servePlain(copy)
    case .discard:
      try release(copy, hides: false)
      try device.detach()
      try copy.place == .volume ? device.setAside() : device.erase()
    }
    return try device.observe()
  }

  private var lineage: String { order.mirror.lineage }

  private func attach(_ copy: MirrorCopy) throws {
    if copy.disk == .detached, !copy.lineage.isEmpty { try device.attach(anew: false) }
  }

  /// Only this order ever promotes, mounts or thaws a copy, because only now Raft has the other one as outdated.
  private func serveAlone(isNew: Bool) throws {
    var copy: MirrorCopy = try device.observe()
    guard copy.place == .volume || (copy.lineage == lineage && !lineage.isEmpty) else {
      throw Refusal(description: "its copy is not that of the volume")
    }
    if copy.lineage.isEmpty {
      try release(copy)
      try device.detach()
      try device.attach(anew: true)
      try device.promote(declaring: true)
      try device.setLineage(nil)
    } else {
      try attach(copy)
    }
    copy = try device.observe()
    if isNew || copy.isFrozen || !copy.isPrimary { try device.setGuard(false) }
    if !copy.isPrimary { try device.promote(declaring: false) }
    if copy.place == .hidden { try device.setHidden(false) }
    if !copy.isMounted { try device.mount(plain: false) }
    guard let link: MirrorLink = order.link, copy.connection == .none, copy.lineage == lineage else { return }
    try device.connect(link, yielding: false)
  }

  /// The kernel keeps the guard for as long as the copy is the primary, and the leader hears of anything else.
  private func serveGuarded(_ copy: MirrorCopy) throws {
    try attach(copy)
    if copy.isPrimary, order.mirror.phase == .joining { try device.setGuard(true) }
  }

  /// A frozen write succeeds when it is thawed, and its task would then acknowledge what no other node has. So the
  /// tasks end first, and no further one can start.
  private func release(_ copy: MirrorCopy, hides: Bool = true) throws {
    if hides, copy.place == .volume, !copy.lineage.isEmpty { try device.setHidden(true) }
    guard copy.isPrimary || copy.isMounted else { return }
    if resumesEarly, copy.isPrimary { try device.setGuard(false) }
    try device.killUsers()
    if copy.isPrimary { try device.setGuard(false) }
    try device.unmount()
    if copy.isPrimary { try device.demote() }
  }

  private func follow(_ found: MirrorCopy) throws {
    guard !lineage.isEmpty else { return }
    let isRelated: Bool = found.lineage == lineage
    try release(found, hides: isRelated)
    // A disk that has failed may have kept metadata which calls it complete, so only an outdated one is tried again.
    if !isRelated || (found.disk == .failed && order.mirror.phase == .alone) { try device.detach() }
    if !isRelated, found.place == .volume { try device.setAside() }
    try device.allocate()
    if !isRelated {
      try device.attach(anew: true)
      try device.setLineage(lineage)
    }
    let copy: MirrorCopy = try device.observe()
    try attach(copy)
    if let link: MirrorLink = order.link, copy.connection == .none { try device.connect(link, yielding: true) }
  }

  private func servePlain(_ copy: MirrorCopy) throws {
    if copy.disk != .detached {
      try release(copy)
      try device.detach()
    }
    if try device.observe().place == .hidden { try device.setHidden(false) }
    try device.setLineage("")
    try device.mount(plain: true)
  }
}
