import Base
import JSON
import Scheduler
import State
import Wire
import Workload

/// Connect jobs in a region that has the private network and no Consul (docs/guide/consul.md). They are stored without
/// sidecars, and the kernel serves their upstreams.
enum ConnectWithoutConsul {
  private static let upstreamsMax = 256
  private static let linesMax = 8

  /// Whether the job uses Connect and no node has Consul or is waiting for one. Only such a job has the nodes read.
  static func applies(to job: JobDefinition, in state: StateStore) -> Bool {
    guard job.groups.contains(where: { group in group.services.contains { $0.has(\.connect) } }) else { return false }
    var hasConsul = false
    state.forEachNode { node in
      // A client of ours that has no Consul reports a stand-in version with this suffix.
      let isStandIn = node.attribute("consul.version")?.hasSuffix("+nomadd") ?? true
      if !isStandIn || (node.attribute("consul.datacenter") ?? node.attribute("nomadd.consul")) != nil {
        hasConsul = true
      }
    }
    return !hasConsul
  }

  /// One sentence for each line that only Consul could carry out.
  static func refusals(of job: JobDefinition) -> [String] {
    let lines =
      job.isStopped
      ? []
      : job.groups.flatMap { group in
        keysThatNeedConsul(in: group).map {
          "group \(group.name.quoted) needs Consul Connect for \($0); this region has no Consul, so do without that"
        }
      }
    return Array(lines.prefix(linesMax))
  }

  /// What the job loses, and how to protect it instead.
  static func warnings(for job: JobDefinition, isSeparated: Bool) -> [String] {
    let groups = job.groups.filter(NomadOnlyFeature.omitsSidecars)
    guard !groups.isEmpty else { return [] }
    var line = "this region has no Consul, so Connect runs without sidecars, and Consul's intentions do not apply. "
    if !isSeparated { line += "Every job can connect to this one until you run `nomad network close`. " }
    line +=
      JobAccess(job).isClosed
      ? "To admit a caller" : "To close this job, add meta { \(JobAccess.metaKey) = \"closed\" }; to admit a caller"
    line += ", add tags = [\"\(JobAccess.tagPrefix)JOB\"] to the service"
    var unused: Set<String> = []
    for connect in groups.flatMap({ $0.services }).compactMap({ $0.connect }) {
      let sidecar = connect.sidecarService
      if connect.has(\.sidecarTask) { unused.insert("sidecar_task") }
      if sidecar?.tags.isEmpty == false { unused.insert("sidecar_service.tags") }
      let configs = [sidecar?.proxy?.config] + (sidecar?.proxy?.upstreams.array ?? []).map { $0["Config"] }
      if configs.contains(where: { $0?.object?.members.isEmpty == false }) { unused.insert("the proxy's config") }
    }
    guard !unused.isEmpty else { return [line] }
    return [line, "without a sidecar, these have no effect: \(unused.sorted().joined(separator: ", "))"]
  }

  private static func keysThatNeedConsul(in group: JobGroup) -> [String] {
    let blocks = group.services.compactMap { $0.connect }
    guard !blocks.isEmpty else { return [] }
    var keys: Set<String> = []
    if blocks.contains(where: { $0.isNative }) { keys.insert("native = true") }
    if blocks.contains(where: { $0.has(\.gateway) }) { keys.insert("a gateway") }
    if group.networks.first?.mode.hasPrefix("cni/") == true { keys.insert("a network other than \"bridge\"") }
    let proxies = blocks.compactMap { $0.sidecarService?.proxy }
    if !proxies.allSatisfy({ ["", "0.0.0.0", "127.0.0.1", "localhost"].contains($0.localAddress) }) {
      keys.insert("a local_service_address other than 127.0.0.1")
    }
    // Only a proxy could keep the server's other paths from the internet.
    let listeners = Set(proxies.flatMap { $0.expose?.paths ?? [] }.map { $0.listenerPort })
    let ports = group.networks.flatMap { $0.ports }
    if ports.contains(where: { listeners.contains($0.label) && $0.hostNetwork == PrivateNetwork.publicHostNetwork }) {
      keys.insert("expose at a public port")
    }
    let upstreams = proxies.flatMap { $0.upstreams.array ?? [] }
    if upstreams.count > upstreamsMax { keys.insert("more than \(upstreamsMax) upstreams") }
    for upstream in upstreams.prefix(upstreamsMax) { keys.formUnion(keysThatNeedConsul(inUpstream: upstream)) }
    return keys.sorted()
  }

  private static func keysThatNeedConsul(inUpstream upstream: JSONValue) -> [String] {
    func text(_ name: String) -> String { upstream[name]?.string ?? "" }
    let address = text("LocalBindAddress")
    let keys: KeyValuePairs<String, Bool> = [
      "datacenter": !text("Datacenter").isEmpty,
      "destination_peer": !text("DestinationPeer").isEmpty,
      "destination_namespace": !["", "default"].contains(text("DestinationNamespace")),
      "destination_partition": !["", "default"].contains(text("DestinationPartition")),
      "destination_type": !["", "service"].contains(text("DestinationType")),
      "local_bind_socket_path": !text("LocalBindSocketPath").isEmpty,
      "local_bind_address outside 127.0.0.0/8": !address.isEmpty
        && !(address.hasPrefix("127.") && IPAddress(address) != nil),
      "lack of a destination_name or a valid local_bind_port": text("DestinationName").isEmpty
        || !(1...65535).contains(upstream["LocalBindPort"]?.integer ?? 0),
    ]
    return keys.filter { $0.value }.map { "an upstream's \($0.key)" }
  }
}
