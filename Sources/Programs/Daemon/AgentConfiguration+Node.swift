import Base
import Client
import Cloud
import Configuration
import Glibc
import Runner
import State
import Wire
import Workload

/// The entry point of the subprocess that downloads an artifact. The agent runs its own binary for each download.
public func runTaskFetcher() -> Int32 { runFetcher() }

/// The entry point of the subprocess that evaluates templates and the expressions in `config`.
public func runTaskInterpreter() -> Int32 { runInterpreter() }

/// The entry point of the subprocess that archives an ephemeral disk, so that another node can fetch it.
public func runTaskArchiver(arguments: ArraySlice<String>) -> Int32 { runArchiver(arguments: Array(arguments)) }

/// The entry point of the subprocess that moves an ephemeral disk in the user namespace of a rootless engine.
public func runDiskMover(arguments: ArraySlice<String>) -> Int32 { DiskMove.run(Array(arguments)) }

/// The entry point of the subprocess that keeps a broken `alloc exec` from looking like the end of its input.
public func runInputGuard(arguments: ArraySlice<String>) -> Int32 { InputGuard.run(Array(arguments)) }

/// Lets tasks of other users traverse `directory` to reach their own. Its other contents have restrictive modes.
func makeTraversableByTasks(through directory: String) {
  var status = stat()
  if getuid() == 0, unsafe stat(directory, &status) == 0 { unsafe chmod(directory, status.st_mode & 0o7777 | 0o011) }
}

/// Applies the `client` block to this host.
extension AgentConfiguration {
  /// Applies the configured resources, reserved cores, host volumes and networks to the fingerprinted node.
  func describe(_ description: inout NodeDescription, on host: HostFacts, _ effects: inout Effects) throws(StartFailure)
  {
    description.cpuShares = node.cpu ?? description.cpuShares
    description.memoryMB = node.memoryMB ?? description.memoryMB
    description.diskMB = node.freeDiskMB ?? node.diskMB ?? description.diskMB
    let cores = description.cores
    let reservedCores = node.reservedCores.filter { $0 < cores }
    let reservable = (0..<cores).filter { node.reservableCores?.contains($0) != false && !reservedCores.contains($0) }
    description.reservableCores = reservable
    description.reserved.cores = reservedCores
    if !reservedCores.isEmpty {
      description.reserved.cpu = description.cpuShares / Int64(cores) * Int64(reservedCores.count)
    }
    for volume in node.volumes {
      guard unsafe access(volume.path, F_OK) == 0 else {
        throw StartFailure(sentence: "host_volume \(volume.name.quoted): \(volume.path) does not exist; create it")
      }
      description.volumes.append(NodeVolume(name: volume.name, path: volume.path, isReadOnly: volume.isReadOnly))
    }
    try applyNetworks(to: &description, on: host, &effects)
    for (name, value) in [
      ("cpu.totalcompute", "\(description.cpuShares)"), ("cpu.reservablecores", "\(reservable.count)"),
      ("cpu.usablecompute", "\(max(0, description.cpuShares - description.reserved.cpu))"),
      ("unique.network.ip-address", description.network?.addresses.first.map { "\($0)" } ?? ""),
    ] + (node.memoryMB.map { [("memory.totalbytes", "\($0 << 20)")] } ?? []) {
      description.attributes.removeAll { $0.name == name }
      if !value.isEmpty { description.attributes.append(NodeAttribute(name, value)) }
    }
  }

  /// Sets the node's networks. An interface without an address is not an error, because tasks must be restored even
  /// while the network is down.
  func applyNetworks(to description: inout NodeDescription, on host: HostFacts, _ effects: inout Effects)
    throws(StartFailure)
  {
    let all = host.interfaces
    defer { applyPrivateNetwork(to: &description, on: host) }
    for (name, byteCount) in [(PublicAddress.attribute, 4), (PublicAddress.ipv6Attribute, 16)] {
      let publicInterface = all.first { $0.address.isPublic && $0.address.networkBytes.count == byteCount }
      description.attributes.removeAll { $0.name == name }
      if client.rules.publishesPortsEverywhere, let publicInterface {
        description.attributes.append(NodeAttribute(name, "\(publicInterface.address)"))
      }
    }
    if let text = node.interface {
      let name = try host.interface(text)
      if unsafe if_nametoindex(name) == 0 {
        description.network = NodeNetwork(device: name)
        return effects.log.log(
          .warn, "client", "network_interface names no interface; jobs that need ports wait until it appears",
          ["network_interface": text, "present": Set(all.map(\.name)).sorted().joined(separator: ",")])
      }
      let known = all.contains { $0.name == name } ? all : InterfaceAddress.assigned(to: name)
      description.network = HostDescription.network(device: name, among: known)
    }
    guard var network = description.network, !network.addresses.isEmpty else {
      return effects.log.log(.warn, "client", "the network interface has no address; jobs that need ports wait for one")
    }
    let isPreferred = { (address: IPAddress) in (address.networkBytes.count > 4) == (node.addressFamily == "ipv6") }
    network.addresses = network.addresses.filter(isPreferred) + network.addresses.filter { !isPreferred($0) }
    network.megabits = node.megabits ?? network.megabits
    for wanted in node.networks {
      let name = try wanted.interface.map(host.interface)
      // An interface name or CIDR range that the block leaves out matches every address.
      let found = all.filter { $0.name == name ?? $0.name && wanted.range?.contains($0.address) != false }
      var named = NamedNetwork(
        name: wanted.name, range: wanted.range?.description ?? "", interface: name ?? "",
        reservedPorts: wanted.reservedPorts)
      named.matches = Set(found.map(\.name)).sorted().map { HostDescription.network(device: $0, among: found) }
      if found.isEmpty { effects.log.log(.warn, "client", "no address matches a host_network", ["name": wanted.name]) }
      network.hostNetworks.append(named)
    }
    description.network = network
  }

  /// `client.options`, merged with the options of the `plugin` blocks.
  package var options: NameMap<String> { NameMap(driverOptions.map { (name: $0.key, value: $0.value) }) }

  /// The agent's environment without the variables of `env.denylist`, and without the keys for `retry_join`.
  var environmentForTasks: NameMap<String> {
    var environment = ProcessEnvironment.all
    for name in ["env.denylist", "env.blacklist"].flatMap({ options[$0]?.optionList ?? [] }) { environment[name] = nil }
    for name in (serverJoin.cloudQueries + clientJoin.cloudQueries).flatMap(\.secretVariables) {
      environment[name] = nil
    }
    return environment
  }

  /// For each driver, the variables of `environmentForTasks` that `denied_envvars` hides from its tasks.
  func withheldVariables() throws(StartFailure) -> [String: Set<String>] {
    var restrictions = TaskRestrictions()
    do throws(TaskFailure) { try restrictions.apply(options) } catch { throw StartFailure(sentence: error.text) }
    return restrictions.withheldVariables(among: Array(environmentForTasks.names))
  }

  /// The drivers' part of the runner's settings. Throws if a driver option would keep the client from starting.
  package func driverSettings() throws(StartFailure) -> RunnerSettings {
    var settings = RunnerSettings(allocations: "", records: "")
    do throws(TaskFailure) {
      try settings.restrictions.apply(options)
      try settings.docker.apply(options)
      try settings.docker.findEngine(endpoint: options["docker.endpoint"], environment: ProcessEnvironment.all)
    } catch {
      throw StartFailure(sentence: error.text)
    }
    return settings
  }

  /// The environment variables that an artifact download gets in addition to `set_environment_variables`.
  private static let fetcherVariables = [
    "PATH", "HOME", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy",
  ]

  func apply(to runner: inout RunnerSettings) {
    runner.fetching = artifactDownloads
    // Without a configured list, downloads inherit every variable that is not private to the agent.
    let allowed = artifactVariables.map { $0.optionList + Self.fetcherVariables }
    for (name, value) in environmentForTasks
    where !TaskHost.isPrivate(variable: name) && allowed?.contains(name) != false {
      runner.fetching.environment[name] = value
    }
    if !execPaths.isEmpty {
      // Relative paths are dropped only here, so that a block of nothing else does not bring the default back.
      runner.execPaths = Dictionary(execPaths.filter { $0.key.hasPrefix("/") }.map { ($0.key, $0.value) }) { $1 }
    }
    runner.addresses = { text in
      do throws(ConfigurationError) { return .success(try HostFacts.current.evaluate("{{ \(text) }}")) } catch {
        return .failure(TaskFailure(.setup, error.message))
      }
    }
  }
}

extension HostFacts {
  /// Evaluates `text`, which may be a go-sockaddr template, to an interface name.
  fileprivate func interface(_ text: String) throws(StartFailure) -> String {
    do throws(ConfigurationError) { return try evaluate(text) } catch {
      throw StartFailure(sentence: "Failed to parse network-interface: \(error)")
    }
  }
}
