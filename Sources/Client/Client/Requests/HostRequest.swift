import Base
import JSON
import RPC
import Wire
import Workload

/// A request about the node as a whole: its metadata, its identity, and garbage collection.
struct HostRequest: Record {
  /// The fields of every such request are a subset of those of `NodeMetaApplyRequest`, so this type decodes them all.
  private var request = NodeMetaApplyRequest()
  /// The `name` of a `FormerCopy.Removal`.
  private var copyName = ""
  var node: String { request.nodeID }

  /// Half of the servers' size limit for a registration, so that the node cannot lock itself out.
  private static let metaBytesMax = 128 << 10

  mutating func declare(_ field: inout Fields) {
    field.embed(&request)
    field("NomaddFormerCopy", &copyName)
  }

  func serve(_ method: RPCMethod, _ heartbeats: inout Heartbeats, _ core: inout ClientCore) -> ForwardAnswer {
    switch method {
    case .agentHost:
      let reply = core.configuration.hostReport?.reply(agentID: core.persisted.nodeID)
      return reply.map { .reply($0) } ?? .error(HostReport.refusal)
    case .nodeIdentityRenew:
      // Only nomadd's servers name their cluster, and only they let a node change its secret.
      guard core.persisted.cluster.isEmpty || heartbeats.replaceSecret(&core) else {
        return .error("cannot read random bytes for a new secret")
      }
      heartbeats.renewIdentity(core)
      return .fields { _ in }
    case .nodeIdentityGet:
      guard let claims = JSONValue(claimsOf: core.persisted.signedIdentity) else {
        let text = "this node has no identity and presents its secret; `nomad node identity renew` gives it one"
        return .failure(FileFailure(404, text))
      }
      return .fields { $0.derived("Claims", claims) }
    case .nodeMetaRead, .nodeMetaApply:
      do throws(FileFailure) { if method == .nodeMetaApply { try apply(&heartbeats, &core) } } catch {
        return .failure(error)
      }
      return .fields { field in
        field.derived("Dynamic", core.persisted.appliedMeta, .neverNil)
        field.derived("Meta", core.meta, .neverNil)
        field.derived("Static", core.configuredMeta, .neverNil)
      }
    case _ where !copyName.isEmpty:
      guard let copy = FormerCopy(name: copyName) else { return .error("\(copyName.quoted) is not a former copy") }
      // A copy lies where a volume with its name as the ID would.
      var volume = HostVolumeConfig()
      volume.id = copy.name
      volume.plugin = "mkdir"
      volume.isErased = true
      core.emit(.volume(VolumeDirective(action: .delete, volume: volume, pool: "", formerPath: nil)))
      return .done
    default:
      // The remaining methods ask for a garbage collection of the whole node.
      for id in core.allocations.garbage(at: core.clock).map(\.id) { core.emit(core.allocations.collect(id)) }
      return .done
    }
  }

  private func apply(_ heartbeats: inout Heartbeats, _ core: inout ClientCore) throws(FileFailure) {
    guard !request.meta.isEmpty else { throw FileFailure(400, "missing required Meta object") }
    var applied = core.persisted.appliedMeta
    let configured = core.configuredMeta
    for (name, value) in request.meta {
      let isValid = name.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { part in
        (part.first?.isLetter == true || part.first == "_")
          && part.allSatisfy { $0.isLetter || $0.isNumber || "_-".contains($0) }
      }
      guard isValid else {
        throw FileFailure(400, "\(name.quoted) is invalid; metadata keys must be valid dotted hcl identifiers")
      }
      // A stored nil hides a key of the configuration. Any other key that is unset is simply removed.
      applied[name] = value == nil && configured[name] == nil ? .none : .some(value)
    }
    guard applied.reduce(0, { $0 + $1.name.utf8.count + ($1.value?.utf8.count ?? 0) }) <= Self.metaBytesMax else {
      throw FileFailure(400, "the metadata of a node is limited to \(Self.metaBytesMax >> 10) KiB")
    }
    guard applied != core.persisted.appliedMeta else { return }
    core.persisted.appliedMeta = applied
    // This event makes the I/O layer write all of `persisted` to disk.
    core.emit(.persistedStateChanged)
    core.allocations.host.meta = core.meta
    heartbeats.markNodeChanged(core)
  }
}

extension RPCMethod {
  var isAboutNode: Bool {
    [
      .nodeMetaRead, .nodeMetaApply, .nodeIdentityGet, .nodeIdentityRenew, .allocationsCollectAll,
      .clientAllocationsCollectAll, .agentHost,
    ].contains(self)
  }
}
