import ACL
import Base
import Crypto
import Diagnostics
import State
import Wire
import Workload

/// The mirrored volumes of one application on one node. Each decision is about all of them.
struct MirrorSet {
  /// Not empty, and sorted by ID.
  let volumes: [HostVolume]

  /// All but the epoch, the slot and the lineage are the same for the other volumes.
  var mirror: VolumeMirror { volumes[0].mirror ?? VolumeMirror() }
  var id: String { volumes[0].config.id }
  var job: JobKey { JobKey(namespace: volumes[0].config.namespace, id: mirror.application) }
  var primary: NodeID? { volumes[0].node }
  var second: NodeID? { try? NodeID(mirror.nodeID) }

  /// A node that has been in trouble for this long is replaced. A reboot takes less.
  private static let patience: Interval = .minutes(10)

  /// Includes the volumes that are no longer mirrored, while a node has yet to give up its copy. O(volumes)
  static func all(in state: StateStore) -> [MirrorSet] {
    let volumes: [HostVolume] = state.hostVolumes.filter {
      $0.mirror.map { $0.phase != .off || !$0.formerNodeIDs.isEmpty } == true
    }
    let sets: [[String?]: [HostVolume]] = Dictionary(grouping: volumes) {
      [$0.config.namespace, $0.config.nodeID, $0.mirror?.application, $0.mirror?.nodeID, $0.mirror?.phase.rawValue]
    }
    return sets.values.map { MirrorSet(volumes: $0.sorted { $0.config.id < $1.config.id }) }.sorted { $0.id < $1.id }
  }

  static func containing(_ id: String, in state: StateStore) -> MirrorSet? {
    all(in: state).first { $0.volumes.contains { $0.config.id == id } }
  }

  /// The application's other volumes on the primary. Without them it could not run on the mirror's node.
  func lacking(in state: StateStore) -> [HostVolume] {
    (state.job(job)?.requestedVolumes(in: state) ?? []).filter { other in
      other.node == primary && !volumes.contains { $0.key == other.key }
    }
  }

  /// Why the application could not run on the mirror's node now, whatever the state of its copy; nil if it could.
  func obstacle(in state: StateStore) -> String? {
    guard let node: Node = second.flatMap(state.node) else { return "that host has left the cluster" }
    guard node.status == Node.ready else { return "\(node.name) is \(node.status)" }
    guard node.takesWork else { return "\(node.name) takes no work, as after a drain" }
    do throws(RequestError) {
      try VolumeUsers(of: volumes, in: state).requireFit(on: node)
      return nil
    } catch {
      return error.sentence
    }
  }

  /// What "mirrored" means everywhere: the second node would take over now, with every write.
  func isProtected(in state: StateStore) -> Bool {
    mirror.isEqual && lacking(in: state).isEmpty && obstacle(in: state) == nil
  }

  /// Whether the second copy is on its way to being equal, and needs only time for that.
  var isCatchingUp: Bool { mirror.isWanted && !mirror.isEqual && second != nil && mirror.trouble.isEmpty }

  /// The change that protects the application again, if it needs one. `hindered` is for how long there has been an
  /// `obstacle`.
  func repair(in state: StateStore, hindered: Interval, at now: WallTime) -> VolumeChange? {
    guard mirror.isWanted, primary.flatMap(state.status(ofNode:)) == Node.ready else { return nil }
    var change: VolumeChange = VolumeChange(.mirror, of: id)
    change.application = mirror.application
    let troubled: Interval = mirror.troubledSince.map { now - $0 } ?? .zero
    change.isForced = second.flatMap(state.node) == nil || max(hindered, troubled) >= Self.patience
    return change.isForced || !lacking(in: state).isEmpty ? change : nil
  }

  // MARK: Decisions

  /// The records after a decision for this phase. `change` gets each volume's position, and may complete its mirror.
  func deciding(
    _ phase: VolumeMirror.Phase, at now: WallTime, _ change: (Int, inout VolumeMirror) -> Void = { _, _ in }
  ) -> [HostVolume] {
    volumes.enumerated().map { position, volume in
      var mirror: VolumeMirror = (volume.mirror ?? VolumeMirror()).next(phase, at: now)
      change(position, &mirror)
      var decided: HostVolume = volume
      decided.mirror = mirror
      return decided
    }
  }

  /// The entry takes effect only if no other decision has come first. Nodes hear of it only when it has.
  static func propose(_ decided: [HostVolume], _ core: inout ServerCore, _ effects: inout Effects) throws {
    var upsert: VolumeUpsert = VolumeUpsert(decided[0])
    upsert.companions = Array(decided.dropFirst())
    upsert.changesOnlyMirror = true
    core.proposeInternal(try core.entry(.hostVolumeUpsert, upsert), &effects)
  }

  // MARK: Orders

  func order(_ role: MirrorOrder.Role, to node: NodeID, _ core: ServerCore) -> VolumeOrder {
    let pair: [Node] = [primary, second].compactMap { $0.flatMap(core.replica.state.node) }
    let hosts: [IPAddress] = pair.compactMap { $0.mirrorAddress(core) }
    var order: VolumeOrder = VolumeOrder()
    order.verb = .mirror
    order.volume = volumes[0].config
    order.companions = volumes.dropFirst().map(\.config)
    order.mirrorOrders = volumes.map { volume in
      var one: MirrorOrder = MirrorOrder()
      one.role = role
      one.primaryID = volume.config.nodeID
      one.mirror = volume.mirror ?? VolumeMirror()
      let key: [UInt8] = Array(pair.map(\.secretID).joined().utf8)
      guard hosts.count == 2, role != .discard,
        let secret: [UInt8] = Digest.sha256.hmac(of: Array(volume.config.id.utf8), key: key)
      else { return one }
      let port: UInt16 = VolumeMirror.ports.lowerBound &+ UInt16(clamping: one.mirror.slot)
      var link: MirrorLink = MirrorLink()
      link.local = SocketAddress(hosts[node == primary ? 0 : 1], port: port).description
      link.peer = SocketAddress(hosts[node == primary ? 1 : 0], port: port).description
      link.secret = Array(secret.prefix(24)).hexadecimal
      one.link = link
      return one
    }
    return order
  }

  // MARK: The overview

  /// Nil while the application is protected.
  func diagnostic(in state: StateStore) -> Diagnostic? {
    guard mirror.isWanted else { return nil }
    let names: [String] = lacking(in: state).map(\.config.name)
    let home: Node? = primary.flatMap(state.node)
    let secondName: String? = second.flatMap(state.node)?.name
    guard mirror.isEqual, names.isEmpty else {
      let primaryName: String = home?.name ?? "its host"
      if !mirror.isEqual, (home?.status ?? Node.down) == Node.down {
        return Diagnostic(lostPrimaryOf: mirror, volume: volumes[0].config, primary: primaryName, second: secondName)
      }
      return Diagnostic(singleCopyOf: mirror, in: job.namespace, on: primaryName, second: secondName, lacking: names)
    }
    return obstacle(in: state).map { Diagnostic(unfitMirrorOf: job, on: secondName ?? "its second host", reason: $0) }
  }

  /// Names the applications that are mirrored, or else one that could be.
  static func notes(in state: StateStore, voters: Int, rights: Rights) -> [String] {
    let sets: [MirrorSet] = all(in: state).filter(\.mirror.isWanted)
    guard sets.isEmpty else {
      return sets.filter { rights.allows(.hostVolumeRead, in: $0.job.namespace) && $0.isProtected(in: state) }.map {
        let names: [String] = [$0.primary, $0.second].compactMap { $0.flatMap(state.node)?.name }
        return "\($0.job.label): its volumes are mirrored on \(names.joined(separator: " and "))."
      }
    }
    guard let volume: HostVolume = mirrorable(in: state, voters: voters, rights: rights).first else { return [] }
    let job: JobKey = JobKey(namespace: volume.config.namespace, id: volume.application)
    let namespace: String = job.namespace == "default" ? "" : "-namespace \(job.namespace) "
    return ["\(job.label): 'nomad volume mirror \(namespace)\(job.id)' lets a second host take over its volumes."]
  }

  /// The volumes of applications that have never had a mirror, and for which the caller could order one.
  static func mirrorable(in state: StateStore, voters: Int, rights: Rights) -> [HostVolume] {
    let volumes: [HostVolume] = state.hostVolumes.filter {
      !$0.application.isEmpty && $0.mirror == nil && rights.allows(.hostVolumeDelete, in: $0.config.namespace)
    }
    guard voters >= 3, !volumes.isEmpty else { return [] }
    var able: Set<NodeID> = []
    state.forEachNode { if $0.attribute(VolumeMirror.attribute) == "ready", $0.takesWork { able.insert($0.id) } }
    return able.count >= 2 ? volumes.filter { $0.node.map(able.contains) == true } : []
  }

  /// The volumes that are on the node, or could be at any time because it has their mirror. O(volumes)
  static func volumes(keptOn node: NodeID, in state: StateStore) -> [HostVolume] {
    state.hostVolumes(on: node) + state.hostVolumes.filter { $0.wantedMirror?.nodeID == "\(node)" }
  }
}

extension Node {
  /// Where its mirrors connect; nil if that would be in public, because DRBD encrypts nothing.
  func mirrorAddress(_ core: ServerCore) -> IPAddress? {
    if let network: PrivateNetwork = core.configuration.privateNetwork {
      return network.subnet(attribute(PrivateNetwork.Attribute.subnet))?.node
    }
    return IPAddress(address).flatMap { $0.isPrivate ? $0 : nil }
  }
}
