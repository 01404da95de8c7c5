import Base
import Client
import Workload

/// Checks the keys that need the operator's consent only in nomadd. The keys that Nomad also guards are checked in
/// `ContainerRequest`, where the errors begin with Nomad's message.
extension DockerConfig {
  /// Rejects values that the operator has not allowed. This check runs before any host file is read for the task.
  func requireOperatorOptIn(of settings: DockerSettings, in directory: TaskDirectory, of allocation: AllocationID)
    throws(TaskFailure)
  {
    if !settings.allowsVolumes { try refuseHostFiles(in: directory, settings) }
    // Allowing privileged containers implies everything that is checked below.
    guard !settings.allowsPrivileged else { return }
    for device in devices where !device.hostPath.isEmpty {
      guard Self.isAllowed(device: device.hostPath, settings) else {
        throw .notAllowedByOperator("the device \(device.hostPath.quoted) is not allowed", key: "devices")
      }
      let target = device.containerPath
      guard target.isEmpty || target == device.hostPath || AllowedValues.has(deviceTarget: target) else {
        throw TaskFailure(
          .driver,
          "a device may not be at \(target.quoted); in devices, a container_path outside /dev needs allow_privileged "
            + "in the client's plugin \"docker\"")
      }
    }
    for option in securityOptions
    where !AllowedValues.securityOptions.contains(option)
      && !DockerSettings.matches(option, settings.allowedSecurityOptions)
    {
      throw .notAllowedByOperator("the security option \(option.quoted) is not allowed", key: "security_opt")
    }
    if let score = numbers["oom_score_adj"], score < 0 {
      throw .notAllowedByOperator("the score \(score) is not allowed", key: "oom_score_adj")
    }
    for (name, text) in limits where !AllowedValues.has(limit: name, text) {
      throw .notAllowedByOperator("the limit \(name.quoted) is not allowed", key: "ulimit")
    }
    for name in sysctls.names where !AllowedValues.has(sysctl: name, mode: { texts[$0] ?? "" }) {
      let place = AllowedValues.has(sysctl: name, mode: { _ in "" }) ? " in a namespace that may be the host's" : ""
      throw .notAllowedByOperator("the parameter \(name.quoted) is not allowed\(place)", key: "sysctl")
    }
    for name in groups where !AllowedValues.has(group: name) {
      throw .notAllowedByOperator("the group \(name.quoted) is not allowed", key: "group_add")
    }
    try requireNamespaceOptIn(of: settings, in: allocation)
  }

  private func requireNamespaceOptIn(of settings: DockerSettings, in allocation: AllocationID) throws(TaskFailure) {
    if let mode = texts["cgroupns"], !["", "private"].contains(mode), !settings.allows(mode: mode, of: "cgroupns") {
      throw .notAllowedByOperator("the control groups of \(mode.quoted) are not allowed", key: "cgroupns")
    }
    if let mode = texts["network_mode"], !AllowedValues.has(networkMode: mode, in: "\(allocation)"),
      !settings.allows(mode: mode, of: "network")
    {
      throw .notAllowedByOperator("the network \(mode.quoted) is not allowed", key: "network_mode")
    }
    // Addresses on a shared bridge are the operator's to give.
    if let address = texts["mac_address"], !address.isEmpty,
      !settings.allowedCapabilities.contains(where: ["all", "net_admin"].contains)
    {
      throw .notAllowedByOperator("the address \(address.quoted) is not allowed", key: "mac_address")
    }
  }

  private func refuseHostFiles(in directory: TaskDirectory, _ settings: DockerSettings) throws(TaskFailure) {
    if hostArchive.isAbsolutePath, AllocationPath(host: hostArchive, allocation: directory.allocation) == nil {
      throw .notAllowedByOperator("the archive \(hostArchive.quoted) is not allowed", key: "image", driver: "podman")
    }
    if let logType, !AllowedValues.logDrivers.contains(logType) {
      throw .notAllowedByOperator("the log driver \(logType.quoted) is not allowed", key: "logging")
    }
    for (name, value) in logOptions where !AllowedValues.has(logOption: name, value) {
      throw .notAllowedByOperator("the option \(name.quoted) is not allowed", key: "logging")
    }
    for name in storageOptions.names where !AllowedValues.storageOptions.contains(name) {
      throw .notAllowedByOperator("the option \(name.quoted) is not allowed", key: "storage_opt")
    }
    // With SELinux, `z` and `Z` make the engine relabel a whole tree. The operator allows that by setting
    // `selinuxlabel`.
    let mayRelabel = !settings.hasSELinux || !settings.selinuxLabel.isEmpty
    let allowedOptions = AllowedValues.volumeOptions + (mayRelabel ? ["z", "Z"] : [])
    for volume in volumes {
      let options = volume.fields(separatedBy: ":").dropFirst(2).flatMap { $0.fields(separatedBy: ",") }
      guard let forbidden = options.first(where: { !allowedOptions.contains($0) }) else { continue }
      throw .notAllowedByOperator("the option \(forbidden.quoted) is not allowed", key: "volumes")
    }
    // No field of a mount may contain a comma.
    for text in mounts.flatMap({ [$0.source, $0.target, $0.propagation] }) where text.utf8.contains(UInt8(ascii: ",")) {
      throw .notAllowedByOperator("the comma in \(text.quoted) is not allowed", key: "mount")
    }
    for mount in mounts where !AllowedValues.propagations.contains(mount.propagation) {
      throw .notAllowedByOperator("the propagation \(mount.propagation.quoted) is not allowed", key: "mount")
    }
  }

  /// A link directly in `/dev`, such as udev creates, counts as its target device. No task can change it.
  private static func isAllowed(device path: String, _ settings: DockerSettings) -> Bool {
    let parts = path.pathParts
    guard !parts.contains(".."), !path.utf8.contains(where: { $0 < 0x20 }) else { return false }
    if DockerSettings.matches(path, settings.allowedDevices) { return true }
    guard path.isAbsolutePath, parts.count == 2, parts.first == "dev",
      let target = OpenedFile(onHost: path)?.resolvedPath
    else { return false }
    return DockerSettings.matches(target, settings.allowedDevices)
  }
}

extension DockerSettings {
  /// Refuses a `volume_mount` through which a container's other mounts would cover files of the host.
  func requireOperatorOptIn(to mounts: [TaskMount]) throws(TaskFailure) {
    guard !allowsVolumes else { return }
    for mount in mounts where !AllowedValues.propagations.contains(mount.propagation) {
      throw TaskFailure(
        .driver,
        "the volume at \(mount.destination.quoted) may not be bidirectional; in volume_mount, that propagation_mode "
          + "needs volumes.enabled in the client's plugin \"docker\"")
    }
  }
}
