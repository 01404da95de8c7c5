import ACL
import Base
import JobRules
import Patterns
import Scheduler
import State
import Wire
import Workload

/// Checks a request to create or register a volume, and completes the record.
struct VolumeAdmitter {
  let query: StateQuery
  let method: RPCMethod

  /// The posted volume with its ID, times and defaults. Its node is still empty if the caller has left that open.
  func draft(using random: inout RandomSource) throws -> HostVolume {
    guard var volume = try query.decoded(as: VolumeUpsert.self).volume else {
      throw refusal("missing volume definition")
    }
    if volume.config.namespace.isEmpty { volume.config.namespace = query.namespace }
    try query.caller.require(method.permission, on: .init(namespace: volume.config.namespace))
    if volume.capabilities.isEmpty { volume.capabilities = [HostVolume.Capability()] }
    volume.state = HostVolume.pending
    volume.indexes = RecordIndexes()
    volume.allocations = Encoded()
    volume.config.isErased = false
    volume.mirror = nil
    volume.createTime = query.now
    volume.modifyTime = query.now
    try RequestError.checkSize(volume.packed.count, of: "the volume", limit: 16 << 10)
    let errors = errors(in: volume)
    if let first = errors.first {
      throw refusal("volume validation failed: " + (errors.count == 1 ? first : RequestError.list(errors)))
    }
    if method == .hostVolumeRegister {
      if volume.config.nodeID.isEmpty { throw refusal("cannot register volume: node ID is required") }
      if volume.config.path.isEmpty { throw refusal("cannot register volume: host path is required") }
    }
    if volume.config.id.isEmpty { try requireName(of: volume) }
    if volume.config.id.isEmpty { volume.config.id = random.uuid() } else { try merge(into: &volume) }
    if let text = placementError(of: volume) {
      throw refusal("validating volume \(volume.config.name.quoted) against state failed: \(text)")
    }
    return volume
  }

  /// Volume names are unique on a node, and the ready-made policies give the names `shop--*` to the namespace `shop`.
  /// So in any other namespace, only a caller who may mount such a name can take it. A tenant could otherwise also
  /// block a name without a prefix.
  func requireName(of volume: HostVolume) throws(RequestError) {
    let name = String(volume.config.name.prefix { $0 != "[" })
    guard name.contains("--") || query.caller.rights.isTenant, !name.hasPrefix(volume.config.namespace + "--"),
      !query.caller.rights.allowsMounting(hostVolume: name, readOnly: false)
    else { return }
    let right = "\(HostVolumeCapability.mountReadwrite.name) on the host_volume \(Denial.quote(name))"
    throw .forbidden(query.caller.denial(lacking: right))
  }

  private func refusal(_ text: String) -> RequestError { .refused(text) }

  private func errors(in volume: HostVolume) -> [String] {
    let site = volume.config
    var errors = site.nameError.map { [$0] } ?? []
    // `AllocationID` serves only to parse a UUID here.
    if !site.id.isEmpty, AllocationID(site.id) == nil { errors.append("invalid ID \(site.id.quoted)") }
    if site.bytesMax < site.bytesMin {
      errors.append("capacity_max (\(site.bytesMax)) must be larger than capacity_min (\(site.bytesMin))")
    }
    if min(site.bytesMin, site.bytes) < 0 { errors.append("a capacity cannot be negative") }
    for capability in volume.capabilities {
      if !["file-system", "block-device"].contains(capability.attachmentMode) {
        errors.append("invalid attachment mode: \(capability.attachmentMode.quoted)")
      } else if !HostVolume.Capability.accessModes.contains(capability.accessMode) {
        errors.append("invalid access mode: \(capability.accessMode.quoted)")
      }
    }
    let constraints = volume.conditions.map(\.constraint)
    let patterns = constraints.filter { $0.operand == "regexp" }.map(\.right)
    let patternErrors = Pattern.errors(in: patterns, of: "a volume", sizeMax: Pattern.sizePerVolumeMax)
    let context = ValidationContext(
      hasNamespace: { _ in true }, hasNodePool: { _ in true }, zones: query.configuration.timeZones,
      regularExpressionError: { patternErrors[$0] })
    for constraint in constraints {
      if constraint.operand.hasPrefix("distinct_") {
        errors.append(
          "invalid constraint \(constraint.operand): host volumes of the same name are always on distinct hosts")
      } else if let text = Admission(settings: query.configuration.admission).error(in: constraint, context) {
        errors.append("invalid constraint: \(text)")
      }
    }
    if !query.state.hasNamespace(spelled: site.namespace) {
      errors.append("no such namespace \(site.namespace.quoted)")
    }
    return errors
  }

  /// Merges an update with the stored volume. Unlike Nomad, this rejects a new name or plugin, which would leave the
  /// old name and the data behind on the node.
  private func merge(into volume: inout HostVolume) throws(RequestError) {
    let id = volume.config.id.quoted
    guard let old = query.state.hostVolume(volume.key) else {
      throw refusal("cannot update volume \(id): volume does not exist")
    }
    var errors: [String] = []
    func keep(_ value: inout String, as stored: String, _ noun: String) {
      if !value.isEmpty, value != stored { errors.append("\(noun) cannot be updated") }
      value = stored
    }
    keep(&volume.config.nodeID, as: old.config.nodeID, "node ID")
    keep(&volume.nodePool, as: old.nodePool, "node pool")
    keep(&volume.config.name, as: old.config.name, "name")
    keep(&volume.config.plugin, as: old.config.plugin, "plugin ID")
    if volume.config.bytesMax > 0, volume.config.bytesMax < old.config.bytes {
      errors.append(
        "capacity_max (\(volume.config.bytesMax)) cannot be less than "
          + "existing provisioned capacity (\(old.config.bytes))")
    }
    if method == .hostVolumeCreate, old.config.plugin == "mkdir" {
      let isResized = (volume.config.bytesMin, volume.config.bytesMax) != (old.config.bytesMin, old.config.bytesMax)
      // The node chooses a size only for a volume that comes without one.
      volume.config.bytes = isResized ? 0 : old.config.bytes
      let isOnNomadd =
        old.node.flatMap(query.state.node)?.attribute(NodeAttribute.nomaddMarker.name)
        == NodeAttribute.nomaddMarker.value
      if isResized, volume.config.bytesMax > 0, old.config.bytes == 0, isOnNomadd {
        errors.append("a plain folder cannot get a capacity_max; copy its files to a new volume that has one")
      }
    }
    guard errors.isEmpty else { throw refusal("validating volume \(id) update failed: \(RequestError.list(errors))") }
    volume.createTime = old.createTime
    volume.application = old.application
    // A ready volume stays ready, because no later change of state would end the caller's wait.
    if old.state == HostVolume.ready { volume.state = old.state }
  }

  private func placementError(of volume: HostVolume) -> String? {
    let id = volume.config.nodeID
    let pool = volume.nodePool
    if !pool.isEmpty, query.state.nodePool(pool) == nil { return "node pool \(pool.quoted) does not exist" }
    guard !id.isEmpty else { return nil }
    guard let node = volume.node.flatMap(query.state.node) else { return "node \(id.quoted) does not exist" }
    let own = node.nodePool.isEmpty ? "default" : node.nodePool
    return ["", "all", own].contains(pool) ? nil : "node ID \(id.quoted) is not in pool \(pool.quoted)"
  }
}
