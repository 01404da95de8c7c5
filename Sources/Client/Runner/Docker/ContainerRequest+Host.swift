import Base
import Client
import HTTP
import Workload

/// A container's mounts, devices and privileges.
extension ContainerRequest {
  func addFiles(to host: inout SparseJSONObject) throws(TaskFailure) {
    var binds = [
      "\(directory.allocation)/alloc:/alloc", "\(directory.task)/local:/local", "\(directory.task)/secrets:/secrets",
      "\(directory.allocation)/alloc/logs:/alloc/logs:ro",
    ]
    // The engine must not give the host's own files another label.
    var zones: [String] = []
    if !config.volumeDriver.isEmpty {
      guard settings.allowsVolumes else {
        throw .notAllowedByOperator(
          "volumes are not enabled; cannot use volume driver \"\(config.volumeDriver)\"", key: "volume_driver")
      }
      host.add("VolumeDriver", config.volumeDriver)
    }
    for volume in config.volumes {
      guard let zone: String = ReleaseRules.zoneFiles.first(where: { volume == "\($0):\($0):ro" }),
        specification.service != nil
      else {
        binds.append(try bind(volume))
        continue
      }
      // Not every distribution has both files, and the engine would make a folder in the place of one.
      if !isMissing(zone) { zones.append(volume) }
    }
    if try hosts() != nil, !hasOwnMount(at: Self.hostsPath) {
      binds.append("\(directory.allocation)/\(GroupHosts.name):\(Self.hostsPath)")
    }
    if !settings.selinuxLabel.isEmpty {
      binds = binds.map { "\($0)\($0.fields(separatedBy: ":").count > 2 ? "," : ":")\(settings.selinuxLabel)" }
    }
    binds += zones
    host.add("Binds", binds)
    if !settings.allowsVolumes { try requireAllowedMountTargets() }
    var mounts: [JSONValue] = []
    for mount in config.mounts {
      let entry = try self.mount(mount)
      if !(isPodman && mount.type == "tmpfs") { mounts.append(entry) }
    }
    host.add("Tmpfs", try podmanTmpfs())
    let ownTargets = binds.map { $0.fields(separatedBy: ":")[1] } + config.mounts.map(\.target)
    let targets = (ownTargets + specification.mounts.map(\.destination)).map(\.canonicalPath)
    // The jobs of CSI plugins often mount /dev themselves, and the engines refuse two mounts with one target.
    let hasDevices = specification.plugin != nil && ownTargets.contains { $0.canonicalPath == "/dev" }
    for volume in specification.mounts where !hasDevices || volume.destination != "/dev" {
      mounts += self.mounts(of: volume, beside: targets)
    }
    if hasResolver, !hasOwnMount(at: HostResolver.path) {
      // A `resolv.conf` that points to the client's DNS is writable, like the engine's, because some images rewrite it.
      mounts.append([
        "BindOptions": ["Propagation": "private"], "ReadOnly": .bool(clientResolver == nil),
        "Source": .string("\(directory.task)/\(TaskSpecification.resolverPath)"), "Target": .string(HostResolver.path),
        "Type": "bind",
      ])
    }
    host.add("Mounts", mounts)
    var devices: [JSONValue] = []
    for device in config.devices { devices.append(try self.device(device)) }
    host.add("Devices", devices)
  }

  private func requireAllowedMountTargets() throws(TaskFailure) {
    let isForbidden = { (target: String) in !AllowedValues.has(mountTarget: target, isPodman: isPodman) }
    let own =
      config.volumes.map { (key: "volumes", target: $0.fields(separatedBy: ":")[1]) }
      + config.mounts.filter { ["bind", "tmpfs"].contains($0.type) }.map { (key: "mount", target: $0.target) }
    for (key, target) in own where isForbidden(target) {
      throw .notAllowedByOperator("the target \(target.quoted) is not allowed", key: key)
    }
    // A host volume may keep its top-level directory, so that the operator can offer the host's `/sys` at `/sys`.
    // A volume in `/dev/shm` holds ordinary files, though.
    for mount in specification.mounts
    where isForbidden(mount.destination)
      && (mount.source.canonicalPath.pathParts.first != mount.destination.canonicalPath.pathParts.first
        || mount.source.path(below: "/dev/shm") != nil)
    {
      throw TaskFailure(
        .driver,
        "a volume may not be at \(mount.destination.quoted); in volume_mount, that destination needs volumes.enabled "
          + "in the client's plugin \"docker\"")
    }
  }

  /// On Podman, refuses a comma, a quote or a control character in a mount's path, and a colon in a device's. `body` is
  /// the finished request, since many keys and names end up in paths.
  func rejectSeparatorsInMounts(in body: JSONValue) throws(TaskFailure) {
    guard isPodman else { return }
    for mount in body["HostConfig"]?["Mounts"]?.array ?? [] {
      for path in [mount["Source"]?.string, mount["Target"]?.string].compactMap(\.self)
      where path.utf8.contains(where: { $0 == UInt8(ascii: ",") || $0 == UInt8(ascii: "\"") || $0 < 0x20 }) {
        throw TaskFailure(
          .driver, "Podman cannot mount \(path.quoted), which has a comma, a quote or a control character; rename it")
      }
    }
    for device in body["HostConfig"]?["Devices"]?.array ?? [] {
      for path in [device["PathOnHost"]?.string, device["PathInContainer"]?.string].compactMap(\.self)
      where path.utf8.contains(UInt8(ascii: ":")) {
        throw TaskFailure(.driver, "Podman cannot add the device \(path.quoted), which has a colon; use another name")
      }
    }
  }

  /// Whether the job itself mounts something at this path. Its file then takes the place of nomadd's, since the engines
  /// refuse two mounts with one target.
  func hasOwnMount(at path: String) -> Bool {
    let ofVolumes = config.volumes.compactMap { $0.fields(separatedBy: ":").dropFirst().first }
    let targets = ofVolumes + config.mounts.map(\.target) + specification.mounts.map(\.destination)
    return targets.contains { "/\($0)".canonicalPath == path }
  }

  /// Bodies of `POST /volumes/create`. Podman 4.3.1 and 5.8.2 drop a container's volume options and volume driver, and
  /// would make a plain directory in place of, say, a network share.
  var volumesToCreate: [JSONValue] {
    guard isPodman else { return [] }
    var wanted = config.mounts.filter { $0.type == "volume" && !$0.source.isEmpty && $0.hasVolumeSettings }
    for volume in config.volumes where !config.volumeDriver.isEmpty && !volume.isAbsolutePath {
      wanted.append(DockerConfig.Mount(source: volume.fields(separatedBy: ":")[0], driver: config.volumeDriver))
    }
    return wanted.map { mount in
      var body = SparseJSONObject()
      body.add("Name", mount.source)
      body.add("Driver", mount.driver)
      body.add("DriverOpts", mount.driverOptions)
      body.add("Labels", mount.labels)
      return .object(body.object)
    }
  }

  /// The engine makes only the top of a mount read-only. So a read-only volume is mounted non-recursively, and each of
  /// its submounts separately. `targets` are the canonical targets of all the container's mounts.
  private func mounts(of volume: TaskMount, beside targets: [String]) -> [JSONValue] {
    let inner = volume.isReadOnly ? submounts(volume.source) : Submounts()
    let top = volume.destination.canonicalPath
    let shown = inner.visiblePaths.filter { path in
      let place = "\(top)/\(path)".canonicalPath + "/"
      return !targets.contains { $0.utf8.count > top.utf8.count && place.utf8.starts(with: ($0 + "/").utf8) }
    }
    // The empty path stands for the volume itself.
    return ([""] + shown).map { path in
      var result = SparseJSONObject()
      result.add("Type", "bind")
      result.add("Source", path.isEmpty ? volume.source : "\(volume.source)/\(path)".canonicalPath)
      result.add("Target", path.isEmpty ? volume.destination : "\(volume.destination)/\(path)".canonicalPath)
      result.add("ReadOnly", volume.isReadOnly)
      var options = SparseJSONObject()
      options.add("NonRecursive", inner.mayExist)
      options.add("Propagation", volume.propagation)
      result.add("BindOptions", options.object)
      return .object(result.object)
    }
  }

  private func bind(_ volume: String) throws(TaskFailure) -> String {
    let parts = volume.fields(separatedBy: ":")
    guard parts.count > 1 else {
      throw TaskFailure(.driver, "invalid docker volume \"\(volume)\": not <src>:<destination> format")
    }
    let options = parts.count > 2 ? ":\(parts[2])" : ""
    // With a volume driver, the source is a volume name.
    if !config.volumeDriver.isEmpty { return "\(parts[0].canonicalPath):\(parts[1])\(options)" }
    guard let path = path(parts[0]) else {
      throw .notAllowedByOperator("volumes are not enabled; cannot mount host path: \"\(volume)\"", key: "volumes")
    }
    return "\(path):\(parts[1])\(options)"
  }

  /// Resolves `source` against the task's directory; nil when the result lies outside the allocation and that is not
  /// allowed. Links are left to `PinnedMounts`.
  private func path(_ source: String) -> String? {
    let path = (source.isAbsolutePath ? source : "\(directory.task)/\(source)").canonicalPath
    return settings.allowsVolumes || AllocationPath(host: path, allocation: directory.allocation) != nil ? path : nil
  }

  private func mount(_ mount: DockerConfig.Mount) throws(TaskFailure) -> JSONValue {
    var result = SparseJSONObject()
    result.add("Type", mount.type)
    result.add("Target", mount.target)
    result.add("ReadOnly", mount.isReadOnly)
    var options = SparseJSONObject()
    switch mount.type {
    case "bind":
      guard let path = path(mount.source) else {
        throw .notAllowedByOperator(
          "volumes are not enabled; cannot mount host path: \"\(mount.source)\"", key: "mount")
      }
      result.add("Source", path)
      options.add("Propagation", mount.propagation)
      result.object["BindOptions"] = .object(options.object)
    case "tmpfs":
      guard mount.source.isEmpty else { throw TaskFailure(.driver, "invalid source, must be \"\" for tmpfs") }
      options.add("SizeBytes", mount.tmpfsSize)
      options.add("Mode", mount.tmpfsMode)
      result.object["TmpfsOptions"] = .object(options.object)
    case "volume":
      guard settings.allowsVolumes else {
        throw .notAllowedByOperator("volumes are not enabled; cannot mount volume: \"\(mount.source)\"", key: "mount")
      }
      result.add("Source", mount.source)
      options.add("NoCopy", mount.skipsImageCopy)
      options.add("Labels", mount.labels)
      var driver = SparseJSONObject()
      driver.add("Name", mount.driver)
      driver.add("Options", mount.driverOptions)
      options.add("DriverConfig", driver.object)
      result.object["VolumeOptions"] = .object(options.object)
    default:
      throw TaskFailure(
        .driver, "invalid mount type, must be \"bind\", \"volume\", \"tmpfs\": \"\(mount.type)\"")
    }
    return .object(result.object)
  }

  private func device(_ device: DockerConfig.Device) throws(TaskFailure) -> JSONValue {
    guard !device.hostPath.isEmpty else {
      throw TaskFailure(.driver, "host path must be set in configuration for devices")
    }
    let permissions = device.permissions.isEmpty ? "rwm" : device.permissions
    guard permissions.allSatisfy({ "rwm".contains($0) }) else {
      throw TaskFailure(.driver, "invalid cgroup permission string: \"\(permissions)\"")
    }
    return [
      "CgroupPermissions": .string(permissions),
      "PathInContainer": .string(device.containerPath.isEmpty ? device.hostPath : device.containerPath),
      "PathOnHost": .string(device.hostPath),
    ]
  }

  // MARK: Privileges

  func addSecurity(to host: inout SparseJSONObject) throws(TaskFailure) {
    if config.flags.contains("privileged") {
      guard settings.allowsPrivileged else {
        throw .notAllowedByOperator("Docker privileged mode is disabled on this Nomad agent", key: "privileged")
      }
      host.add("Privileged", true)
    }
    for (key, field) in [
      ("pid_mode", "PidMode"), ("ipc_mode", "IpcMode"), ("uts_mode", "UTSMode"), ("userns_mode", "UsernsMode"),
    ] {
      guard let mode = config.texts[key], !mode.isEmpty else { continue }
      guard settings.allowsPrivileged || settings.allows(mode: mode, of: String(key.dropLast("_mode".count))) else {
        throw .notAllowedByOperator("cannot apply \"\(key)\" configuration", key: key)
      }
      host.add(field, mode)
    }
    if let runtime = config.texts["runtime"], !runtime.isEmpty, !settings.allowedRuntimes.contains(runtime) {
      throw .notAllowedByOperator("requested runtime \"\(runtime)\" is not allowed", key: "runtime")
    }
    // Podman 4.3.1 and 5.8.2 would silently use their default runtime, although the job may rely on a sandbox.
    if isPodman, let runtime = config.texts["runtime"], !["", "runc", "crun"].contains(runtime) {
      throw TaskFailure(
        .driver,
        "Podman's API cannot choose the runtime \(runtime.quoted); set it in containers.conf, and remove the key"
      )
    }
    if let isolation = config.texts["isolation"], !isolation.isEmpty {
      throw TaskFailure(
        .driver, "Failed to create container configuration, cannot use isolation mode \"\(isolation)\" on linux")
    }
    try addCapabilities(to: &host)
    var options: [String] = []
    for option in config.securityOptions { options.append(try securityOption(option)) }
    host.add("SecurityOpt", options)
  }

  private func addCapabilities(to host: inout SparseJSONObject) throws(TaskFailure) {
    let plain = DockerSettings.plainName(ofCapability:)
    let allowed = settings.allowedCapabilities
    let added = config.capabilitiesAdded.map(plain)
    let allowsAll = allowed.contains("all")
    let wanted = added.contains("all") && !allowsAll ? DockerSettings.capabilities : added
    let permitted = allowsAll ? DockerSettings.capabilities + ["all"] : allowed
    let refused = wanted.filter { !permitted.contains($0) }.sorted()
    guard refused.isEmpty else {
      throw .notAllowedByOperator(
        "driver does not allow the following capabilities: \(refused.joined(separator: ", "))", key: "cap_add")
    }
    var dropped = config.capabilitiesDropped.map(plain)
    if !dropped.contains("all"), !allowsAll {
      dropped += DockerSettings.engineCapabilities.filter { !allowed.contains($0) }
    }
    let names = { (list: [String]) in
      Set(list).sorted().map { $0 == "all" ? "ALL" : "CAP_\($0.uppercased())" }
    }
    let namesAll = dropped.contains("all") || added.contains("all")
    let defaults = namesAll ? [] : capabilitiesThatPodmanLacks.filter { !dropped.contains($0) }
    host.add("CapAdd", names(added + defaults))
    if dropped.contains("all") { dropped = ["all"] }
    // Docker 20.10.24 grants a capability that is in both lists. Podman 4.3.1 and 5.8.2 would reject the container.
    if isPodman { dropped.removeAll { added.contains("all") ? $0 == "all" : added.contains($0) } }
    host.add("CapDrop", names(dropped))
  }

  /// Docker 20.10.24 expects the contents of a seccomp profile, and Podman 4.3.1 and 5.8.2 its path.
  private func securityOption(_ option: String) throws(TaskFailure) -> String {
    let prefix = "failed to parse security_opt configuration: "
    guard option.contains("=") || option.contains(":") || option == "no-new-privileges" else {
      throw TaskFailure(.driver, "\(prefix)invalid security_opt: \"\(option)\"")
    }
    guard let path = DockerConfig.profilePath(option) else { return option }
    guard let profile = readFile(path) else {
      throw TaskFailure(
        .driver, "\(prefix)opening seccomp profile (\(path)) failed: open \(path): no such file or directory")
    }
    return isPodman ? option : "seccomp=" + String(profile.filter { !$0.isWhitespace })
  }
}
