import Base
import CSI
import Scheduler
import State
import Wire
import Workload

/// A feature that a job requires and that is not built into nomadd's client. Such a job would stay blocked forever, so
/// it is rejected unless a node of the region has the feature. A job with other unmet requirements is accepted, since a
/// suitable node may still join.
enum RequiredFeature: Hashable {
  case driver(String)
  case device(String)
  case network(String)
  case secretProvider(String)
  case signal(String)
  case feature(NomadOnlyFeature)
  case storageMode(String)
  /// A Consul agent beside a client that runs Connect.
  case connect

  private static let builtInDrivers = ["docker", "podman", "exec", "raw_exec"]
  private static let builtInNetworks = ["", "host", "bridge", "none"]
  private static let signalsMax = 32

  /// Describes the first required feature that no node has; nil if there is none. Reads the nodes only if the job
  /// requires such features. Those that are `given` count as present.
  static func refusal(of job: JobDefinition, in state: StateStore, given: Set<Self> = []) -> String? {
    var seen = given
    var unmet = job.isStopped ? [] : job.groups.flatMap(needs).filter { seen.insert($0.need).inserted }
    // All nodes support the same signals, but only their attributes list them, so the check needs at least one node.
    if state.nodeCount == 0 { unmet.removeAll { if case .signal = $0.need { true } else { false } } }
    guard !unmet.isEmpty else { return nil }
    state.forEachNode { node in
      guard !unmet.isEmpty, let profile = NodeProfile(node) else { return }
      unmet.removeAll { $0.need.isMet(by: profile) }
    }
    return unmet.first.map { "\($0.place) needs \($0.need.explanation)" }
  }

  private static func needs(of group: JobGroup) -> [(need: RequiredFeature, place: String)] {
    var features: [RequiredFeature] = group.networks.map { $0.mode }.filter { !builtInNetworks.contains($0) }.map {
      .network($0)
    }
    for volume in group.volumes.values where volume.type == "csi" {
      if volume.attachmentMode != "file-system" { features.append(.storageMode(volume.attachmentMode)) }
      if !CSIClaim.accessModes.contains(volume.accessMode) { features.append(.storageMode(volume.accessMode)) }
    }
    features += NomadOnlyFeature.needed(byServicesOf: group).map { .feature($0) }
    if NomadOnlyFeature.needsConsulForConnect(group) { features.append(.connect) }
    // Admission appends the constraint with the tasks' signals. The scheduler still checks any others.
    let signals =
      group.constraints.last { $0.left == "${attr.os.signals}" && $0.operand == "set_contains" }?.right ?? ""
    features += signals.split(maxSplits: signalsMax, whereSeparator: ", ".contains).prefix(signalsMax).map {
      .signal("\($0)")
    }
    let place = "group \(group.name.quoted)"
    var all = features.map { (need: $0, place: place) }
    for task in group.tasks {
      features = task.resources.devices.filter { !DeviceKind.isBuiltIn($0.name) }.map { .device($0.name) }
      features += task.secrets.map { $0.provider }.filter { $0 != "nomad" && $0 != "vault" }.map { .secretProvider($0) }
      if !builtInDrivers.contains(task.driver) { features.append(.driver(task.driver)) }
      features += NomadOnlyFeature.needed(by: task).map { .feature($0) }
      all += features.map { (need: $0, place: "task \(task.name.quoted) of group \(group.name.quoted)") }
    }
    return all
  }

  /// Whether the node has the feature. A node that is down or unhealthy counts too, since it may recover.
  private func isMet(by node: NodeProfile) -> Bool {
    // Only nomadd clients set this attribute.
    let isNomad = node.attributes[NodeAttribute.nomaddMarker.name] == nil
    return switch self {
    // Nomad's clients list the drivers that they did not find as well, but without this attribute.
    case .driver(let name): node.drivers[name] == true || node.attributes["driver.\(name)"] != nil
    case .device(let name): node.resources.devices.contains { $0.kind.matches(name) }
    case .network(let mode): node.resources.networkModes.contains(mode)
    case .secretProvider(let name): node.attributes["plugins.secrets.\(name).version"] != nil
    // A client of ours whose Consul is down has only this version.
    case .connect:
      node.attributes["consul.connect"] != nil || node.attributes["consul.version"] == "0.0.0+unavailable"
        || (isNomad && node.attributes["consul.version"] != nil)
    // For these, a server would have to do more than ours do, so that no node helps.
    case .storageMode, .feature(.meshPart): false
    case .signal(let name): node.attributes["os.signals"]?.split(separator: ",").contains { $0 == name } ?? true
    case .feature: isNomad
    }
  }

  private var explanation: String {
    let lacking = "which nomadd lacks and no node of this region has"
    return switch self {
    case .driver(let name):
      "the driver \(name.quoted), \(lacking); "
        + (Spelling.nearest(to: name, among: Self.builtInDrivers).map { "did you mean \($0.quoted)?" }
          ?? "use docker, podman, exec or raw_exec, or add a Nomad client that has it")
    case .device(let name):
      "a plugin for the device \(name.quoted), \(lacking); ask for \"nvidia/gpu\" or \"VENDOR/usb/PRODUCT\", use the "
        + "docker driver's `devices`, or add a Nomad client that has it"
    case .network(let mode):
      "the network \(mode.quoted), which no node of this region has; use \"bridge\", "
        + "or put its configuration into a client's cni_config_dir first"
    case .secretProvider(let name):
      "the secret provider \(name.quoted), \(lacking); use \"nomad\" or \"vault\", or add a Nomad client that has it"
    case .connect:
      "Consul Connect, which no node of this region has; give a client a Consul agent, and a token "
        + "with agent:read if that has ACLs. In a region without Consul, the private network of `nomadd init` serves "
        + "sidecar_service and upstreams"
    case .feature(.meshPart(let block)):
      "Consul Connect's \(block), which nomadd's servers do not support, even with Nomad's clients; "
        + (block.hasSuffix("gateway") ? "run the gateway as an ordinary task" : "list upstreams instead")
    case .signal(let name): "the signal \(name.quoted), which no node of this region knows; write it like \"SIGHUP\""
    case .feature(.template(let name)):
      "the template function \(name.quoted), \(lacking); "
        + (name == "writeToFile" ? "give each file a template of its own" : "do its work in a prestart task")
        + ", or add a Nomad client"
    case .feature(.ipv6Address):
      "the address mode \"alloc_ipv6\", \(lacking); use \"alloc\" or \"host\", or add a Nomad client"
    case .feature(.unsupportedArtifact):
      "an artifact from S3 without keys, GCS or Mercurial, \(lacking); use an https:// or git:: source, or "
        + "s3::https:// with the options aws_access_key_id and aws_access_key_secret, or add a Nomad client"
    case .storageMode(let mode):
      "a CSI volume as \(mode.quoted), which nomadd does not support; use \"file-system\" with one of "
        + CSIClaim.accessModes.joined(separator: ", ")
    }
  }
}
