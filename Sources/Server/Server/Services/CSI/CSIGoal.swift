import ACL
import Base
import CSI
import State
import Wire
import Workload

/// What a request wants to become true of one CSI volume.
indirect enum CSIGoal {
  /// `volume register`, or with `creates`, `volume create`.
  case store(CSIVolume, creates: Bool, by: Caller)
  /// `volume deregister`, or with `deletes`, `volume delete`.
  case remove(CSIRequest, deletes: Bool)
  /// A node wants to mount the volume for an allocation.
  case claim(CSIClaim)
  /// A node is done with the volume. The claim's state says whether it has unmounted it.
  case giveUp(CSIClaim)
  /// `volume detach`. A claim without an allocation stands for all claims of its node.
  case detach(CSIClaim)

  /// Reads a request of any method of `CSIVolume` that writes, and checks the permissions that depend on its content.
  static func read(_ method: RPCMethod, _ query: StateQuery, _ core: inout ServerCore) throws
    -> (volume: ScopedName, goal: CSIGoal)
  {
    if method == .csiVolumeClaim {
      let change: CSIClaimChange = try query.decoded()
      // The reply has the volume's secrets, so the job decides what is claimed, and not the node.
      guard let allocation = change.claim.allocation(in: query.state),
        let claim = allocation.csiClaims[change.volume.name], claim.nodeID == change.claim.nodeID.lowercased()
      else { throw RequestError.refused("the node has no such allocation that asks for this volume") }
      return (ScopedName(change.volume.name, in: allocation.jobKey.namespace), .claim(claim))
    }
    let request: CSIRequest = try query.decoded()
    let notOne = RequestError.invalid("name exactly one volume in a request")
    switch method {
    case .csiVolumeUnpublish:
      var claim = request.claim ?? CSIClaim()
      let node = try NodeID(claim.nodeID)
      claim.nodeID = "\(node)"
      let isFromNode =
        !claim.allocationID.isEmpty
        && core.authenticator.isCredential(query.options.authToken, of: node, in: query.state)
      if !isFromNode {
        try query.caller.require(RPCMethod.csiVolumeDelete.permission, on: .init(namespace: query.namespace))
      }
      return (ScopedName(request.volumeID, in: query.namespace), isFromNode ? .giveUp(claim) : .detach(claim))
    case .csiVolumeCreate, .csiVolumeRegister:
      guard var volume = request.volumes.first, request.volumes.count == 1 else { throw notOne }
      if volume.key.namespace.isEmpty { volume.key.namespace = query.namespace }
      guard volume.key.namespace.isName(allowing: "-_") else { throw RequestError.invalid("invalid namespace") }
      try query.caller.require(RPCMethod.csiVolumeDelete.permission, on: .init(namespace: volume.key.namespace))
      return (volume.key, .store(volume, creates: method == .csiVolumeCreate, by: query.caller))
    default:
      guard let id = request.volumeIDs.first, request.volumeIDs.count == 1 else { throw notOne }
      return (ScopedName(id, in: query.namespace), .remove(request, deletes: method == .csiVolumeDelete))
    }
  }
}
