import Base
import Client
import Glibc
import Workload

extension DockerSettings {
  static let podmanPlugin = "nomad-driver-podman"

  /// Applies the options of the plugins of Docker and Podman, under their `client.options` names.
  public mutating func apply(_ options: NameMap<String>) throws(TaskFailure) {
    if options.names.contains(where: { $0.hasPrefix("docker.logging.") }) { logOptions = [:] }
    for (driver, plugin) in [("docker", "docker"), ("podman", Self.podmanPlugin)]
    where options["\(plugin).disable_log_collection"]?.isOptionOn == true {
      driversWithoutLogs.insert(driver)
    }
    for (key, text) in options where key.hasPrefix(Self.podmanPlugin + ".") {
      podmanOptions[String(key.trimmingPrefix(Self.podmanPlugin + "."))] = text
    }
    for (key, text) in options where key.hasPrefix("docker.") {
      let isOn = text.isOptionOn
      func duration() throws(TaskFailure) -> Interval {
        guard let time = GoDuration.parse(text), time >= .zero else {
          throw TaskFailure(.setup, "\(key) is \(text.quoted), which is not a duration; write it like \"3m\"")
        }
        return min(time, .hours(10 * 365 * 24))
      }
      switch String(key.dropFirst("docker.".count)) {
      case "pids_limit":
        guard let limit = Int64(text) else {
          throw TaskFailure(.setup, "\(key) is \(text.quoted), which is not a number")
        }
        processLimit = limit
      case "image_pull_timeout": pullTimeout = try duration()
      case "pull_activity_timeout": pullActivityTimeout = try duration()
      case "cleanup.image": if !isOn { imageDelay = nil }
      case "cleanup.image.delay": if imageDelay != nil { imageDelay = try duration() }
      case "gc.dangling_containers.enabled": if !isOn { removesDanglingContainers = false }
      case "gc.dangling_containers.dry_run": if isOn { removesDanglingContainers = false }
      case "direct_output": wantsDirectOutput = isOn
      case "logging.type": logType = text
      case let name where name.hasPrefix("logging."): logOptions?[String(name.trimmingPrefix("logging."))] = text
      case let name: apply(driverOption: name, text)
      }
    }
  }

  /// The settings for the tasks of one driver.
  func applying(to driver: String) -> DockerSettings {
    guard driver == "podman" else { return self }
    var result = self
    for (name, text) in podmanOptions { result.apply(driverOption: name, text) }
    guard let type = podmanOptions["logging.driver"] else { return result }
    // The driver `nomad` stands for the task's log files, which the default serves.
    result.logType = type == "nomad" ? DockerSettings().logType : type
    result.logOptions = type == "nomad" ? nil : [:]
    for (name, text) in podmanOptions where name.hasPrefix("logging.options.") {
      result.logOptions?[String(name.trimmingPrefix("logging.options."))] = text
    }
    return result
  }

  /// Applies an option that each of the two drivers can have for itself.
  private mutating func apply(driverOption name: String, _ text: String) {
    let list = text.optionList
    switch name {
    case "caps.allowlist", "caps.whitelist": allowedCapabilities = list.map(Self.plainName)
    case "volumes.enabled": allowsVolumes = text.isOptionOn
    case "privileged.enabled": allowsPrivileged = text.isOptionOn
    case "allow_devices": allowedDevices = list
    case "allow_security_opts": allowedSecurityOptions = list
    case "allow_runtimes": allowedRuntimes = list
    case "extra_labels": extraLabels = list
    case "volumes.selinuxlabel": selinuxLabel = text
    case "auth.config": credentialsFile = text
    case "auth.helper": credentialsHelper = text
    case "cleanup.container": removesExitedContainers = text.isOptionOn
    case _ where name.hasPrefix("allowed_modes."): allowedModes[String(name.trimmingPrefix("allowed_modes."))] = list
    default: break
    }
  }

  /// Without an endpoint, uses the first Docker or Podman socket that this user may open.
  public mutating func findEngine(endpoint: String?, environment: NameMap<String>) throws(TaskFailure) {
    hasSwappiness = unsafe access("/sys/fs/cgroup/memory/memory.swappiness", F_OK) == 0
    hasSELinux = unsafe access("/sys/fs/selinux/enforce", F_OK) == 0
    let program = OpenedFile(onHost: "/proc/self/exe")?.resolvedPath
    entrypointProgram = program.map { "\($0)/../\(DirectOutput.programName)".canonicalPath }
    if let endpoint, !endpoint.hasPrefix("unix://") {
      throw TaskFailure(.setup, "the Docker endpoint is \(endpoint.quoted), but nomadd needs a socket: \"unix://PATH\"")
    }
    if let endpoint = endpoint ?? environment["DOCKER_HOST"], endpoint.hasPrefix("unix://") {
      socket = String(endpoint.trimmingPrefix("unix://"))
      return
    }
    let own = environment["XDG_RUNTIME_DIR"] ?? "/run/user/\(getuid())"
    let candidates = [socket, own + "/docker.sock", "/run/podman/podman.sock", own + "/podman/podman.sock"]
    socket = candidates.first { unsafe access($0, W_OK) == 0 } ?? socket
  }

  /// Why the engine's socket cannot be used, with the remedy; `nil` if it can, or if containers are turned off.
  var unavailableReason: String? {
    guard !socket.isEmpty, unsafe access(socket, W_OK) != 0 else { return nil }
    return errno == EACCES
      ? "containers need access to \(socket); join its group, or run rootless Docker or Podman"
      : "containers need Docker or Podman, and there is no \(socket); install and start one of them"
  }

  /// Whether `text` matches one of the shell-style glob patterns.
  static func matches(_ text: String, _ patterns: [String]) -> Bool {
    patterns.contains { unsafe fnmatch($0, text, 0) == 0 }
  }
}

extension RunnerSettings {
  /// Features that are unavailable on this host, one sentence each.
  public var limitations: [String] {
    var list = [network.unavailableReason, docker.unavailableReason].compactMap(\.self)
    if getuid() != 0 {
      list.append("the exec driver, and processes that set a user, need an agent that runs as root")
    } else if runtime == nil {
      list.append("the exec driver needs runc; install it and restart the agent")
    }
    return list
  }
}
