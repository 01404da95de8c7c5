import Base
import Client
import Workload

/// What Nomad passes to the engine unchecked, although it leads out of the allocation. The keys that Nomad guards too
/// are checked in `ContainerRequest`, where their refusals begin with Nomad's words.
extension DockerConfig {
  /// Refuses what the operator has not allowed. It runs before any file of the host is read for the task.
  func requireConsent(of settings: DockerSettings, in directory: TaskDirectory, of allocation: AllocationID)
    throws(TaskFailure)
  {
    if !settings.allowsVolumes { try refuseHostFiles(in: directory) }
    // A privileged container has all that follows.
    guard !settings.allowsPrivileged else { return }
    for device in devices where !device.hostPath.isEmpty && !Self.isAllowed(device: device.hostPath, settings) {
      throw .withoutConsent("the device \(device.hostPath.quoted) is not allowed", key: "devices")
    }
    for option in securityOptions
    where !DockerSettings.matches(option, Self.tighteningOptions + settings.allowedSecurityOptions) {
      throw .withoutConsent("the security option \(option.quoted) is not allowed", key: "security_opt")
    }
    if let score = numbers["oom_score_adj"], score < 0 {
      throw .withoutConsent("the score \(score) is not allowed", key: "oom_score_adj")
    }
    // With these a process can raise its priority until nothing else runs. Engines fold the case of a name by rules
    // of their own, so only names in ASCII are judged.
    for (name, text) in limits
    where !name.allSatisfy(\.isASCII) || ["rtprio", "nice"].contains(where: name.lowercased().hasSuffix) {
      guard text.fields(separatedBy: ":").contains(where: { Int64($0) != 0 }) else { continue }
      throw .withoutConsent("the limit \(name.quoted) is not allowed", key: "ulimit")
    }
    if texts["cgroupns"] == "host", !settings.allows(mode: "host", of: "cgroupns") {
      throw .withoutConsent("the host's control groups are not allowed", key: "cgroupns")
    }
    // With a colon, Podman's modes name a container or the path of a namespace.
    if let mode = texts["cgroupns"], mode.utf8.contains(UInt8(ascii: ":")), !settings.allows(mode: mode, of: "cgroupns")
    {
      throw .withoutConsent("the control groups of \(mode.quoted) are not allowed", key: "cgroupns")
    }
    // A mode without a colon is the name of a network. With one, it names a container or the path of a namespace.
    if let mode = texts["network_mode"], mode.utf8.contains(UInt8(ascii: ":")),
      !Self.isContainer(mode, of: allocation), !settings.allows(mode: mode, of: "network")
    {
      throw .withoutConsent("the network \(mode.quoted) is not allowed", key: "network_mode")
    }
  }

  private static let tighteningOptions = ["no-new-privileges", "no-new-privileges[:=]true"]
  /// With `shared` or `rshared`, whatever else is mounted below that place appears on the host too. It stays there, and
  /// is writable even if the container has it read-only.
  fileprivate static let inwardPropagation: Set<String> = ["", "private", "rprivate", "slave", "rslave"]
  private static let plainVolumeOptions = inwardPropagation.union([
    "ro", "rw", "z", "Z", "nocopy", "noexec", "nosuid", "nodev", "cached", "delegated", "consistent",
  ])

  private func refuseHostFiles(in directory: TaskDirectory) throws(TaskFailure) {
    if hostArchive.isAbsolutePath, AllocationPath(host: hostArchive, allocation: directory.allocation) == nil {
      throw .withoutConsent("the archive \(hostArchive.quoted) is not allowed", key: "image", driver: "podman")
    }
    // With these drivers of Podman, the task gets the engine's own standard output.
    if let logType, logType.lowercased().hasPrefix("passthrough") || !logType.allSatisfy(\.isASCII) {
      throw .withoutConsent("the log driver \(logType.quoted) is not allowed", key: "logging")
    }
    for (name, value) in logOptions where Self.namesHostFile(logOption: name, value) {
      throw .withoutConsent("the option \(name.quoted) is not allowed", key: "logging")
    }
    // An engine may have options that name further directories.
    for volume in volumes {
      let options = volume.fields(separatedBy: ":").dropFirst(2).flatMap { $0.fields(separatedBy: ",") }
      guard let unusual = options.first(where: { !Self.plainVolumeOptions.contains($0) }) else { continue }
      throw .withoutConsent("the option \(unusual.quoted) is not allowed", key: "volumes")
    }
    // Engines write the fields of a mount with commas between them.
    for text in mounts.flatMap({ [$0.source, $0.target, $0.propagation] }) where text.utf8.contains(UInt8(ascii: ",")) {
      throw .withoutConsent("the comma in \(text.quoted) is not allowed", key: "mount")
    }
    for mount in mounts where !Self.inwardPropagation.contains(mount.propagation) {
      throw .withoutConsent("the propagation \(mount.propagation.quoted) is not allowed", key: "mount")
    }
  }

  private static func namesHostFile(logOption name: String, _ value: String) -> Bool {
    // Podman 4.3.1 ignores the case of a name, and ends it at the first `=`. So only the plain spelling is judged.
    guard name.utf8.allSatisfy("abcdefghijklmnopqrstuvwxyz0123456789-_.".utf8.contains) else { return true }
    // Podman takes this option for the log driver itself.
    if name == "driver" { return true }
    let pathNames = ["*path", "*-file", "*-cert", "*-key"]
    if name != "max-file", DockerSettings.matches(name, pathNames) { return true }
    return DockerSettings.matches(value.lowercased(), ["unix:*", "unixgram:*"])
  }

  /// The names of an allocation's containers end with its ID, which no job chooses.
  private static func isContainer(_ mode: String, of allocation: AllocationID) -> Bool {
    DockerSettings.matches(mode, ["container:*-\(allocation)", "container:nomad_init_\(allocation)"])
  }

  /// A link directly in `/dev`, as udev makes them, counts as the device that it leads to. No task can change it.
  private static func isAllowed(device path: String, _ settings: DockerSettings) -> Bool {
    let parts = path.pathParts
    guard !parts.contains("..") else { return false }
    if DockerSettings.matches(path, settings.allowedDevices) { return true }
    guard path.isAbsolutePath, parts.count == 2, parts.first == "dev", let target = FoundFile(onHost: path)?.place
    else { return false }
    return DockerSettings.matches(target, settings.allowedDevices)
  }
}

extension DockerSettings {
  /// Refuses a `volume_mount` through which a container's other mounts would cover files of the host.
  func requireConsent(to mounts: [TaskMount]) throws(TaskFailure) {
    guard !allowsVolumes else { return }
    for mount in mounts where !DockerConfig.inwardPropagation.contains(mount.propagation) {
      throw TaskFailure(
        .driver,
        "the volume at \(mount.destination.quoted) may not be bidirectional; in volume_mount, that propagation_mode "
          + "needs volumes.enabled in the client's plugin \"docker\"")
    }
  }
}
