import CSI
import Client
import GRPC
import Wire
import Workload

/// The messages of the CSI specification 1.x, by their field numbers in `csi.proto`.
extension CSIDirective {
  var request: Protobuf {
    let staging = stagingPath.isEmpty ? "" : "\(paths.mountsInTask)/\(stagingPath)"
    let target = "\(paths.mountsInTask)/\(targetPath)"
    var out = Protobuf()
    func addCapabilities(_ field: UInt64, _ all: [HostVolume.Capability]? = nil) {
      for capability in all ?? [order.claim.capability] {
        out.add(field) { out in
          if capability.attachmentMode == "block-device" {
            out.add(1) { _ in }
          } else {
            out.add(2) { mount in
              mount.add(1, order.mountOptions.fileSystem)
              for flag in order.mountOptions.flags { mount.add(2, flag) }
            }
          }
          let mode = CSIClaim.accessModes.firstIndex(of: capability.accessMode) ?? -1
          out.add(3) { $0.add(1, number: Int64(mode + 1)) }
        }
      }
    }
    out.add(1, action == .create ? order.name : order.volumeID)
    switch action {
    case .probe: break
    case .create:
      if order.bytesMin > 0 || order.bytesMax > 0 {
        out.add(2) { range in
          range.add(1, number: order.bytesMin)
          range.add(2, number: order.bytesMax)
        }
      }
      addCapabilities(3, order.capabilities)
      out.add(maps: [4: order.parameters, 5: order.secrets])
      // The field is sent even when it is empty, as by Nomad 1.11.3.
      out.add(7) { out in
        for place in order.requestedTopologies?.required ?? [] { out.add(1) { $0.add(maps: [1: place.segments]) } }
        for place in order.requestedTopologies?.preferred ?? [] { out.add(2) { $0.add(maps: [1: place.segments]) } }
      }
    case .validate:
      addCapabilities(3, order.capabilities)
      out.add(maps: [2: order.context, 4: order.parameters, 5: order.secrets])
    case .attach:
      out.add(2, order.claim.externalNodeID)
      addCapabilities(3)
      out.add(4, number: !order.claim.writes && instance.controller?.attachesReadOnly == true ? 1 : 0)
      out.add(maps: [5: order.secrets, 6: order.context])
    case .stage:
      out.add(3, staging)
      addCapabilities(4)
      out.add(maps: [2: order.publishContext, 5: order.secrets, 6: order.context])
    case .publish:
      out.add(3, staging)
      out.add(4, target)
      addCapabilities(5)
      out.add(6, number: order.claim.writes ? 0 : 1)
      out.add(maps: [2: order.publishContext, 7: order.secrets, 8: order.context])
    case .unpublish: out.add(2, target)
    case .unstage: out.add(2, staging)
    case .detach:
      out.add(2, order.claim.externalNodeID)
      out.add(maps: [3: order.secrets])
    case .delete: out.add(maps: [2: order.secrets])
    }
    return out
  }

  func outcome(of reply: Protobuf) -> CSIOutcome {
    var result = CSIOrder()
    if action == .attach { result.publishContext = reply.map(1) }
    guard action == .create else { return .done(result) }
    result.bytes = reply[1].number(1)
    result.volumeID = reply[1].text(2)
    result.context = reply[1].map(3)
    result.topologies = reply[1].all(5).map { CSITopology(segments: $0.map(1)) }
    return result.volumeID.isEmpty ? .failure("CreateVolume has returned no volume ID") : .done(result)
  }
}

/// The calls that find out what a plugin can do. Their requests are empty.
enum CSIQuestion: String, CaseIterable {
  case readiness = "Identity/Probe"
  case name = "Identity/GetPluginInfo"
  case services = "Identity/GetPluginCapabilities"
  case controller = "Controller/ControllerGetCapabilities"
  case node = "Node/NodeGetCapabilities"
  case host = "Node/NodeGetInfo"

  func isNeeded(for instance: CSIInstance) -> Bool {
    switch self {
    case .readiness: true
    case _ where instance.isHealthy: false
    case .name, .services: true
    case .controller: instance.controller != nil
    case .node, .host: instance.host != nil
    }
  }

  /// Notes the answer. Returns false if the plugin is not ready.
  func take(_ reply: Protobuf, into instance: inout CSIInstance) -> Bool {
    let capabilities = reply.all(1).map { $0[1].number(1) }
    switch self {
    case .readiness: return reply.all(1).allSatisfy { $0.number(1) != 0 }
    case .name:
      instance.provider = String(reply.text(1).prefix(128))
      instance.version = String(reply.text(2).prefix(128))
    case .services:
      instance.hasControllerService = capabilities.contains(1)
      instance.hasTopologies = capabilities.contains(2)
      // Jobs also call a plugin a monolith that has only the node service.
      if !instance.hasControllerService, instance.host != nil { instance.controller = nil }
    case .controller:
      instance.controller?.creates = capabilities.contains(1)
      instance.controller?.attaches = capabilities.contains(2)
      instance.controller?.attachesReadOnly = capabilities.contains(8)
    case .node: instance.host?.stages = capabilities.contains(1)
    case .host:
      instance.host?.id = reply.text(1)
      instance.host?.volumesMax = reply.number(2) > 0 ? reply.number(2) : .max
      instance.host?.topology = reply.all(3).last.map { CSITopology(segments: $0.map(1)) }
    }
    return true
  }
}

extension Protobuf {
  fileprivate mutating func add(maps: KeyValuePairs<UInt64, NameMap<String>>) {
    for (field, map) in maps {
      for (name, value) in map {
        add(field) { entry in
          entry.add(1, name)
          entry.add(2, value)
        }
      }
    }
  }

  fileprivate func map(_ field: UInt64) -> NameMap<String> { NameMap(all(field).map { ($0.text(1), $0.text(2)) }) }
}
