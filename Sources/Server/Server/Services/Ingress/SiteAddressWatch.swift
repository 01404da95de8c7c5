import Base
import IngressRecords
import Workload

/// Decides which node holds the floating address, from the proxies that work and from the nodes' answers
/// (docs/internals/failover.md).
struct SiteAddressWatch {
  /// A node whose proxy passes its check.
  struct Host: Hashable {
    var id: String
    var name: String
    /// Where visitors reach it.
    var publicAddresses: [String]
    /// Where the other hosts reach it.
    var address: String
    /// False while it is drained or about to be rebooted.
    var takesWork: Bool
  }

  /// What `nomad ingress init` has asked for.
  struct Settings: Hashable {
    var address: String = ""
    var hasHook: Bool = false

    var isOn: Bool { !address.isEmpty || hasHook }
  }

  private(set) var record: SiteAddress
  /// When the holder last obeyed, or was chosen.
  private var heardAt: Instant
  /// When the holder first obeyed.
  private var heldAt: Instant
  /// The nodes that are passed over: until the given time, or for nil until they answer.
  private var avoided: [String: Instant?] = [:]

  /// An agent's restart takes less.
  static let silence: Interval = .seconds(3)
  /// How long the former holder goes on serving while a provider moves the address.
  static let hookPatience: Interval = .seconds(8)
  private static let refusalPause: Interval = .seconds(15)

  init(_ stored: SiteAddress, at now: Instant) {
    record = stored
    heardAt = now
    heldAt = now
  }

  /// `hosts` are sorted by name.
  mutating func update(_ settings: Settings, hosts: [Host], exists: (String) -> Bool, at now: Instant) {
    if !record.holder.isEmpty, now - heardAt >= Self.silence, avoided[record.holder] == nil {
      avoided[record.holder] = .some(nil)
    }
    avoided = avoided.filter { id, until in until.map { $0 > now } ?? exists(id) }
    // A node that only lacks the address's network still serves the visitors who come to its own address.
    let answering: [Host] = hosts.filter { avoided[$0.id] != .some(nil) }
    let usable: [Host] = settings.isOn ? answering.filter { avoided[$0.id] == nil } : []
    let preferred: [Host] = usable.contains(where: \.takesWork) ? usable.filter(\.takesWork) : usable
    let next: Host? = preferred.first { $0.id == record.holder } ?? preferred.first
    if settings.address != record.address {
      record.address = settings.address
      record.isHeld = false
      record.failure = ""
    }
    // Without a better host the address stays, since that proxy may come back first.
    if next != nil || !settings.isOn || !exists(record.holder), next?.id ?? "" != record.holder {
      record.formerHolders = (record.formerHolders + [record.holder]).filter { !$0.isEmpty && $0 != next?.id }
      record.holder = next?.id ?? ""
      record.isHeld = false
      heardAt = now
    }
    if let next {
      record.holderName = next.name
      record.holderAddresses = Set(next.publicAddresses + [next.address]).sorted()
    }
    record.formerHolders.removeAll { !exists($0) }
    let open: [Host] = answering.contains(where: \.takesWork) ? answering.filter(\.takesWork) : answering
    if !open.isEmpty { record.healthy = Set(open.flatMap(\.publicAddresses)).sorted() }
  }

  /// What each node is to be told now. The former holders let go only when visitors reach the new one. `isHookDone`
  /// says that the hook has put the record into effect.
  func orders(_ settings: Settings, isHookDone: Bool, at now: Instant) -> [AddressOrder] {
    var orders: [AddressOrder] = []
    if !record.holder.isEmpty {
      var order = AddressOrder()
      order.nodeID = record.holder
      order.address = record.address
      order.isRouted = settings.hasHook
      order.mustBeFree = record.owned != record.address
      orders = [order]
    }
    let isServed: Bool = record.isHeld && (!settings.hasHook || isHookDone || now - heldAt >= Self.hookPatience)
    // A silent node that answers again is a candidate too, and before the first success nobody serves.
    let releases: Bool = isServed || record.holder.isEmpty || record.owned != record.address
    for id in record.formerHolders where releases || avoided[id] == .some(nil) {
      var order = AddressOrder()
      order.nodeID = id
      orders.append(order)
    }
    return orders
  }

  /// `failure` is nil if the node has obeyed the order.
  mutating func handle(_ failure: NodeFailure?, of order: AddressOrder, at now: Instant) {
    let isHolder: Bool = order.nodeID == record.holder && order.address == record.address
    switch failure {
    case .notConnected, .silent: return
    case .refused(let text) where isHolder:
      avoided[order.nodeID] = now + Self.refusalPause
      record.isHeld = false
      record.failure = "on \(record.holderName), " + text.trimmingPrefix("rpc error: ").prefix(300)
    case nil where isHolder:
      if !record.isHeld { heldAt = now }
      avoided[order.nodeID] = nil
      record.isHeld = true
      record.owned = record.address
      record.failure = ""
    case nil, .refused:
      guard order.address.isEmpty else { return }
      record.formerHolders.removeAll { $0 == order.nodeID }
      if avoided[order.nodeID] == .some(nil) { avoided[order.nodeID] = nil }
    }
    if isHolder { heardAt = now }
  }
}
