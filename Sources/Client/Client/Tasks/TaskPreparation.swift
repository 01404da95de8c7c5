import Base
import Templates
import Wire
import Workload

/// Builds the driver's input for a task: limits, ports and files, with all variables interpolated.
struct TaskPreparation {
  let allocation: Allocation
  let network: AllocationNetwork
  let job: Job
  private let owner: JobKey
  let group: JobGroup
  let task: JobTask
  let host: TaskHost
  let resources: AllocatedResources
  /// The optional keys of a parameterized job are empty unless they were given.
  private let optionalMeta: NameMap<String>
  /// Limits the CPU time and memory of interpolation. The arguments of `admits` are estimated costs. Call
  /// `meter.check()` before using anything that was interpolated.
  let meter: WorkMeter
  /// The variables of group-level blocks, without any task's `env` or `meta`.
  private(set) var groupVariables: Variables = [:]
  private(set) var variables: Variables = [:]
  private(set) var ports: [AllocatedPort] = []
  /// The values of the `secret` blocks, for `env`, `config` and artifacts.
  private var secrets: Variables = [:]
  private var connect: ConnectSetup?

  typealias Variables = [String: String]

  var publicPorts: [String] {
    let all = host.rules.publishesOverIPv6 ? group.networks.flatMap { $0.ports } : []
    return all.filter { $0.hostNetwork == PrivateNetwork.publicHostNetwork }.map { $0.label }
  }

  init(
    _ machine: AllocationMachine, _ task: JobTask, _ host: TaskHost, _ meter: WorkMeter = WorkMeter()
  ) throws(TaskFailure) {
    if !meter.admits(machine.job.byteCount / 4) { try meter.check() }
    self.meter = meter
    allocation = machine.allocation
    network = machine.network
    job = machine.job
    owner = machine.owner
    group = machine.group
    self.task = task
    self.host = host.seen(by: task)
    guard let resources = allocation.resources() else {
      throw TaskFailure(.setup, "no task resources found on allocation")
    }
    self.resources = resources
    optionalMeta = NameMap((job.parameterized?.optionalMeta ?? []).sorted().map { (name: $0, value: "") })
    ports = resources.ports + mapping(Self.ports(of: allocated.networks))
    groupVariables = nomadVariables()
    var list = groupVariables
    if task.hasPrerequisites {
      addPrerequisites(machine.tasks.first { $0.task.name == task.name }?.rendered, to: &list)
    }
    connect = addConnect(machine.services, to: &list)
    variables = addingDevices(to: taskVariables(over: addingDevices(to: list)))
    try meter.check()
  }

  func interpolation(_ variables: Variables? = nil, seesSecrets: Bool = false) -> Interpolation {
    Interpolation(
      variables: variables ?? self.variables, host: host, secrets: seesSecrets ? secrets : [:], meter: meter)
  }

  /// The task's memory limit, including the size of `secrets/`, which the scheduler adds.
  private var memoryMB: Int64 { allocated.memoryMB }
  /// The resources that the scheduler has allocated to this task.
  private var allocated: AllocatedResources.Task { resources.tasks[task.name] ?? AllocatedResources.Task() }

  /// `rendered` is the output of each template by position, and `written` the positions that are already on disk.
  func specification(rendered: [Int: String] = [:], written: Set<Int> = []) throws(TaskFailure) -> TaskSpecification {
    var result = TaskSpecification(id: TaskID(allocation: allocation.id, task: task.name))
    result.driver = task.driver
    result.user = task.user
    result.mounts = try mounts()
    result.keptPaths = try keptPaths()
    result.readOnlyFiles = readOnlyFiles
    try addPlugin(to: &result)
    result.hasExposedPaths = hasExposedPaths
    result.cpu = allocated.cpu
    result.cores = allocated.cores
    result.devices = allocated.devices
    result.memoryMB = memoryMB
    result.secretsMB = task.resources.secretsMB
    result.memoryMaxMB = allocated.memoryMaxMB
    result.network = network.group
    result.sidecarPorts = sidecarPorts(with: groupVariables)
    result.pushedImage = ImageReference(of: task, in: allocation.jobKey.namespace)
    result.jobIndex = job.jobModifyIndex
    result.labels = labels
    result.ports = resources.ports
    result.publicPorts = publicPorts
    result.transports = task.transports
    result.ownPorts = Self.ports(of: allocated.networks)
    result.setLogLimits(of: task)
    result.environment = NameMap(
      sorted: try variables(with: rendered).map { (name: $0.key, value: $0.value) }.sorted { $0.name < $1.name })
    result.ownAccountVariables = ["HOME", "LOGNAME", "USER"].filter { name in
      // A value that differs from `self.variables` was set by a template.
      task.environment[name] != nil || result.environment[name] != self.variables[name]
    }
    try addIdentity(to: &result)
    result.connect = connect
    if let file = connect.flatMap(tokenFile) { result.files.append(file) }
    if let file = task.dispatchPayload?.file, !file.isEmpty {
      var payload = TaskSpecification.File(path: "local/\(file)", bytes: job.payload)
      payload.owner = fileOwner
      result.files.append(payload)
    }
    result.resolver = resolver()
    let rendersAtRestart = !written.isEmpty && task.restartPolicy?.rendersTemplates == true
    for (position, template) in TemplateDefinition.all(of: task).enumerated() {
      for var file in rendered[position].map({ files(of: template, $0) }) ?? [] {
        file.overwrites = !written.contains(position) || rendersAtRestart
        result.files.append(file)
      }
    }
    try result.checkResolverSize()
    try addConfig(to: &result)
    try meter.check()
    return result
  }

  /// Sets `config`, and `configWork` if any of its keys needs an interpreter.
  private func addConfig(to specification: inout TaskSpecification) throws(TaskFailure) {
    let variables = Variables(uniqueKeysWithValues: specification.environment.map { ($0.name, $0.value) })
    let interpolation = interpolation(variables, seesSecrets: true)
    let config = DriverValue(task.config).members
    var plain: [(name: String, value: DriverValue)] = []
    for (name, value) in config {
      var isPlain = true
      let replaced = try NameMap([(name: name, value: value)]).mapTexts { text in
        if isPlain, let replaced = interpolation.replacingPlainVariables(text) { return replaced }
        isPlain = false
        return text
      }
      if isPlain { plain += replaced }
    }
    specification.config = NameMap(plain)
    guard plain.count < config.count else { return }
    specification.configWork = ConfigWork(
      owner: owner, config: config, variables: variables, secrets: secrets, host: host)
  }

  // MARK: Variables

  var driver: DriverCapabilities { DriverCapabilities(of: task.driver) }
  /// Containers see the directories at fixed paths; plain processes see the host paths.
  var isIsolated: Bool { driver.fileSystem != .host }
  var directory: String { "\(host.allocationsDirectory)/\(allocation.id)" }

  /// Includes the variables that the task's templates define.
  func variables(with rendered: [Int: String]) throws(TaskFailure) -> Variables {
    guard !rendered.isEmpty else { return variables }
    var list = variables
    for (position, template) in TemplateDefinition.all(of: task).enumerated() {
      guard let text = rendered[position] else { continue }
      if template.block.setsEnvironment, !meter.admits(8 * text.utf8.count) { try meter.check() }
      for (name, value) in try TaskTemplate.variables(of: template, in: text) { list[name] = value }
    }
    return addingDevices(to: list)
  }

  private func addingDevices(to list: Variables) -> Variables {
    allocated.devices.isEmpty ? list : list.merging(allocated.devices.variables(isIsolated: isIsolated)) { $1 }
  }

  /// Adds the tokens of Vault and Consul to `list`, and the values of the `secret` blocks to `secrets`.
  private mutating func addPrerequisites(_ rendered: [Int: String]?, to list: inout Variables) {
    for (position, definition) in TemplateDefinition.all(of: task).enumerated() where definition.isPrerequisite {
      guard let text = rendered?[position], meter.admits(8 * text.utf8.count) else { continue }
      for (name, value) in definition.secrets(in: text) { secrets[name] = value }
      if definition.origin == .consulToken {
        list["CONSUL_TOKEN"] = text
        list["CONSUL_HTTP_TOKEN"] = text
      }
      guard case .vaultToken(let vault) = definition.origin, vault.isInEnvironment else { continue }
      list["VAULT_TOKEN"] = text
      if !host.rules.vault.namespace.isEmpty { list["VAULT_NAMESPACE"] = host.rules.vault.namespace }
    }
  }

  private func taskVariables(over given: Variables) -> Variables {
    var list = given
    add(meta: [task.meta], to: &list)
    list["CSI_ENDPOINT"] = CSIPaths(task, of: allocation, on: host).map { "unix://\($0.socketInTask)/csi.sock" }
    if driver.runsOnHost {
      let withheld = host.rules.withheldVariables[task.driver] ?? []
      for (name, value) in host.environment where list[name] == nil && !withheld.contains(name) {
        if TaskHost.isPrivate(variable: name) { continue }
        let isAddress = name.lowercased().contains("proxy") || name.hasSuffix("_ADDR")
        // A URL with `@` may contain a password, which an isolated task must not inherit.
        if isAddress, value.contains("@"), driver.fileSystem != .host { continue }
        list[name] = value
      }
    }
    let interpolation = interpolation(list, seesSecrets: true)
    for (name, value) in task.environment where meter.admits(Self.variableCost) {
      list[name] = interpolation.replacing(value)
    }
    return list
  }

  private static let variableCost = 256
  /// The cost of creating a directory. The first `ordinaryDepth` levels of a path are free.
  private static let directoryCost = 8 << 10
  private static let ordinaryDepth = 8

  /// The path of `secrets/` as the task sees it.
  var secretsDirectory: String { isIsolated ? "/secrets" : "\(directory)/\(task.name)/secrets" }

  private func nomadVariables() -> Variables {
    var list = Variables(minimumCapacity: 64)
    let own = "\(directory)/\(task.name)"
    list["NOMAD_ALLOC_DIR"] = isIsolated ? "/alloc" : "\(directory)/alloc"
    list["NOMAD_TASK_DIR"] = isIsolated ? "/local" : "\(own)/local"
    list["NOMAD_SECRETS_DIR"] = secretsDirectory
    list["NOMAD_MEMORY_LIMIT"] = "\(memoryMB)"
    if allocated.memoryMaxMB != 0 { list["NOMAD_MEMORY_MAX_LIMIT"] = "\(allocated.memoryMaxMB)" }
    list["NOMAD_CPU_LIMIT"] = "\(allocated.cpu)"
    list["NOMAD_CPU_CORES"] = coreList
    list["NOMAD_PARENT_CGROUP"] = TaskSpecification.parentGroup
    list["NOMAD_ALLOC_ID"] = "\(allocation.id)"
    list["NOMAD_SHORT_ALLOC_ID"] = String("\(allocation.id)".prefix(8))
    list["NOMAD_ALLOC_NAME"] = allocation.name
    list["NOMAD_ALLOC_INDEX"] = allocation.index.map { "\($0)" } ?? ""
    list["NOMAD_TASK_NAME"] = task.name
    list["NOMAD_GROUP_NAME"] = group.name
    list["NOMAD_JOB_ID"] = job.specification.key.id
    list["NOMAD_JOB_NAME"] = job.specification.name
    if !job.specification.parentID.isEmpty { list["NOMAD_JOB_PARENT_ID"] = job.specification.parentID }
    list["NOMAD_DC"] = host.datacenter
    list["NOMAD_REGION"] = host.region
    list["NOMAD_NAMESPACE"] = job.specification.key.namespace
    addPorts(to: &list)
    add(meta: [optionalMeta, job.meta, group.meta], to: &list)
    addUpstreams(to: &list)
    return list
  }

  /// The reserved cores as ranges, such as `0-2,7`. The empty list is a single space.
  private var coreList: String {
    let cores = Set(allocated.cores.map(Int.init))
    // Pairs the first core of each consecutive range with the last.
    let ranges = zip(
      cores.filter { !cores.contains($0 - 1) }.sorted(), cores.filter { !cores.contains($0 + 1) }.sorted())
    return cores.isEmpty ? " " : ranges.map { $0 == $1 ? "\($0)" : "\($0)-\($1)" }.joined(separator: ",")
  }

  private func add(meta levels: [NameMap<String>], to list: inout Variables) {
    guard levels.contains(where: { !$0.isEmpty }) else { return }
    // One key cannot refer to another.
    let interpolation = interpolation(list.filter { !$0.key.hasPrefix("NOMAD_META_") })
    // The innermost value wins.
    for level in levels {
      for (key, value) in level where meter.admits(2 * Self.variableCost + 32 * key.utf8.count) {
        let text = interpolation.replacing(value)
        list["NOMAD_META_" + Self.environmentName(key)] = text
        list["NOMAD_META_" + Self.environmentName(key.uppercased())] = text
      }
    }
  }

  private func addPorts(to list: inout Variables) {
    let all = resources.ports + resources.tasks.flatMap { Self.ports(of: $0.value.networks) }
    guard meter.admits(all.reduce(0) { $0 + 8 * (Self.variableCost + 8 * $1.label.utf8.count) }) else { return }
    for port in ports { Self.add(port, as: port.label, to: &list) }
    for port in Self.ports(of: allocated.networks) {
      list["NOMAD_IPv\(port.hostIP.contains(":") ? 6 : 4)_" + Self.environmentName(port.label)] = port.hostIP
    }
    for port in resources.ports {
      for (alias, name) in [("HOST_IP", "IP"), ("HOST_ADDR", "ADDR"), ("ALLOC_PORT", "PORT")] {
        list["NOMAD_\(alias)_" + Self.environmentName(port.label)] =
          list["NOMAD_\(name)_" + Self.environmentName(port.label)]
      }
      guard let address = network.group?.address, !address.isEmpty else { continue }
      list["NOMAD_ALLOC_IP_" + Self.environmentName(port.label)] = address
      list["NOMAD_ALLOC_ADDR_" + Self.environmentName(port.label)] = "\(address):\(port.to > 0 ? port.to : port.value)"
      list["NOMAD_ALLOC_INTERFACE_" + Self.environmentName(port.label)] = GroupNetwork.interface
    }
    for (name, other) in resources.tasks where name != task.name {
      for port in Self.ports(of: other.networks) { Self.add(port, as: "\(name)_\(port.label)", to: &list) }
    }
  }

  /// `NOMAD_PORT` is what a program listens on, `NOMAD_ADDR` what others dial.
  private static func add(_ port: AllocatedPort, as label: String, to list: inout Variables) {
    let label = environmentName(label)
    let inner = port.to > 0 ? port.to : port.value
    let address = port.hostIP.contains(":") ? "[\(port.hostIP)]:\(port.value)" : "\(port.hostIP):\(port.value)"
    list["NOMAD_IP_" + label] = port.hostIP
    list["NOMAD_PORT_" + label] = "\(inner)"
    list["NOMAD_ADDR_" + label] = address
    list["NOMAD_HOST_PORT_" + label] = "\(port.value)"
  }

  /// Ports in the legacy form, where each task has its own network.
  private static func ports(of networks: [NetworkResource]) -> [AllocatedPort] {
    networks.flatMap { network in
      (network.reservedPorts + network.dynamicPorts).map {
        AllocatedPort($0.label, value: $0.value, to: $0.to, hostIP: network.ip)
      }
    }
  }

  /// Variable names must not contain characters that shells reject.
  static func environmentName(_ text: String) -> String {
    String(text.map { $0 == "." || $0 == "_" || ($0.isASCII && ($0.isLetter || $0.isNumber)) ? $0 : "_" })
  }

  /// The group's `dns` block, with omitted settings taken from its network's resolver; nil if neither sets anything.
  private func resolver() -> ResolverSettings? {
    var settings = ResolverSettings()
    if let block = group.networks.first?.dns {
      let replacing = interpolation().replacing
      settings.servers = block.servers.map(replacing)
      settings.searches = block.searches.map(replacing)
      settings.options = block.options.map(replacing)
    }
    if let provided = network.group?.resolver { settings = settings.completed(by: provided) }
    return settings == ResolverSettings() ? nil : settings
  }

  // MARK: Templates

  func files(of template: TemplateDefinition, _ text: String) -> [TaskSpecification.File] {
    let block = template.block
    var file = TaskSpecification.File(path: taskRelativePath(block.destination), bytes: TemplateOutput.bytes(of: text))
    let depth = file.path.utf8.count { $0 == UInt8(ascii: "/") }
    guard meter.admits(Self.directoryCost * max(0, depth - Self.ordinaryDepth)) else { return [] }
    // A job chooses the content and the owner, so a set-ID bit would give it a program with any rights on the host.
    if let mode = UInt32(block.permissions, radix: 8), mode != 0 { file.permissions = mode & 0o777 }
    file.owner = fileOwner
    file.user = block.user.flatMap { UInt32(exactly: $0) }
    file.group = block.group.flatMap { UInt32(exactly: $0) }
    switch template.origin {
    case .template: return [file]
    case .secret: return []
    case .consulToken:
      file.permissions = 0o640
      file.soleReader = hostUser
      return [file]
    case .identity(let identity):
      file.soleReader = hostUser
      return identity.isInFile ? [file] : []
    case .vaultToken(let vault):
      let own = TaskSpecification.File(path: TaskSpecification.vaultTokenPath, bytes: file.bytes, permissions: 0o600)
      return vault.disablesFile ? [own] : [own, file]
    }
  }
}
