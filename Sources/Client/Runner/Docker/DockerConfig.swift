import Base
import Client
import Workload

/// The `config` block of a `docker` task.
struct DockerConfig {
  struct Mount {
    var type = "volume"
    var source = ""
    var target = ""
    var isReadOnly = false
    var propagation = ""
    var tmpfsSize: Int64 = 0
    var tmpfsMode: Int64 = 0
    var skipsImageCopy = false
    var labels: NameMap<String> = [:]
    var driver = ""
    var driverOptions: NameMap<String> = [:]

    /// Whether the mount has options for creating its volume.
    var hasVolumeSettings: Bool { !driver.isEmpty || !driverOptions.isEmpty || !labels.isEmpty }
  }

  struct Device {
    var hostPath = ""
    var containerPath = ""
    var permissions = ""
  }

  var driver = "docker"
  var image = ""
  var command = ""
  var arguments: [String] = []
  var entrypoint: [String]?
  var ports: [String] = []
  var portMap: NameMap<String> = [:]
  var volumes: [String] = []
  var volumeDriver = ""
  var mounts: [Mount] = []
  var devices: [Device] = []
  var labels: NameMap<String> = [:]
  var sysctls: NameMap<String> = [:]
  var limits: NameMap<String> = [:]
  var storageOptions: NameMap<String> = [:]
  var logType: String?
  var logOptions: NameMap<String> = [:]
  var capabilitiesAdded: [String] = []
  var capabilitiesDropped: [String] = []
  var securityOptions: [String] = []
  var groups: [String] = []
  var dnsServers: [String] = []
  var dnsSearches: [String] = []
  var dnsOptions: [String] = []
  var extraHosts: [String] = []
  var networkAliases: [String] = []
  /// The values of the keys in `textKeys`. `flags` has the `flagKeys` that are true, and `numbers` the numeric keys.
  var texts: NameMap<String> = [:]
  var flags: Set<String> = []
  /// See `TaskImage.refusesStale`.
  var refusesStaleImage: Bool = false
  var numbers: NameMap<Int64> = [:]
  var user = ""
  var password = ""
  var hasNoHealthCheck = false
  var pullTimeout: Interval?
  /// The path in Podman's `docker-archive:PATH`. The image's name is known only once the archive is loaded.
  var hostArchive = ""
  /// The job was written for Podman, whose CLI looks up an image without a registry in `registries.conf`.
  var expectsShortNames: Bool { driver == "podman" }
  /// Keys that the job sets and that nomadd has no use for.
  var unusedKeys: [String] = []

  private static let textKeys: Set<String> = [
    "cgroupns", "cpuset_cpus", "hostname", "image_pull_timeout", "ipc_mode", "ipv4_address", "ipv6_address",
    "isolation", "load", "mac_address", "network_mode", "pid_mode", "runtime", "userns_mode", "uts_mode", "work_dir",
  ]
  private static let flagKeys: Set<String> = [
    "advertise_ipv6_address", "auth_soft_fail", "cpu_hard_limit", "force_pull", "init", "interactive", "privileged",
    "readonly_rootfs", "tty",
  ]
  private static let numberKeys: Set<String> = [
    "container_exists_attempts", "cpu_cfs_period", "memory_hard_limit", "oom_score_adj", "pids_limit", "shm_size",
  ]

  init(_ config: NameMap<DriverValue>) throws(TaskFailure) {
    for (name, value) in config { try read(name, value) }
    if numbers["container_exists_attempts"] != nil { unusedKeys.append("container_exists_attempts") }
    guard config["image"] != nil else {
      throw DriverValue.missing("image")
    }
    guard !image.isEmpty else { throw TaskFailure(.driver, "image name required for docker driver") }
    guard DockerImage(image).isValid else {
      throw TaskFailure(
        .driver, "unable to create local docker image \"\(image)\": does not match registry specification")
    }
    if let text = texts["image_pull_timeout"], !text.isEmpty {
      guard let limit = GoDuration.parse(text) else {
        throw TaskFailure(.driver, "Failed to parse image_pull_timeout: time: invalid duration \"\(text)\"")
      }
      pullTimeout = max(.zero, min(limit, .hours(24)))
    }
    try checkMountSizes()
    try checkHostNames()
  }

  private static let mountBytesMax = 128 << 10

  /// The paths of mounts are split many times on the event loop.
  private func checkMountSizes() throws(TaskFailure) {
    let paths: [String] = volumes + mounts.map(\.source) + mounts.map(\.target)
    guard paths.reduce(0, { $0 + $1.utf8.count }) <= Self.mountBytesMax else {
      throw TaskFailure(.driver, "the paths of the container's mounts exceed \(Self.mountBytesMax) bytes; shorten them")
    }
  }

  /// These values become lines of `/etc/hosts` and `resolv.conf`.
  private func checkHostNames() throws(TaskFailure) {
    let lists: [(String, [String])] = [
      ("extra_hosts", extraHosts), ("hostname", [texts["hostname"] ?? ""]), ("network_aliases", networkAliases),
      ("dns_search_domains", dnsSearches), ("dns_options", dnsOptions),
    ]
    for (key, values) in lists where values.joined().utf8.contains(where: { $0 < 0x20 }) {
      throw TaskFailure(.driver, "\(key) has a line break or another control character; remove it")
    }
  }

  /// The sources of the task's bind mounts, as the job gives them: absolute, or relative to the task's directory.
  var hostSources: [String] {
    (volumeDriver.isEmpty ? volumes.map { $0.fields(separatedBy: ":")[0] } : [])
      + mounts.filter { $0.type == "bind" }.map(\.source)
  }

  /// The file that a `security_opt` names, if any.
  static func profilePath(_ option: String) -> String? {
    let key = "seccomp=".utf8
    guard option.utf8.starts(with: key), option != "seccomp=unconfined" else { return nil }
    return String(decoding: option.utf8.dropFirst(key.count), as: UTF8.self)
  }

  private mutating func read(_ name: String, _ value: DriverValue) throws(TaskFailure) {
    switch name {
    case "image": image = try value.text(name)
    case "command": command = try value.text(name)
    case "args": arguments = try value.texts(name)
    case "entrypoint": entrypoint = value == .null ? nil : try value.texts(name)
    case "ports": ports = try value.texts(name)
    case "port_map": portMap = try value.textMap(name)
    case "volumes": volumes = try value.texts(name)
    case "volume_driver": volumeDriver = try value.text(name)
    case "mount", "mounts": for block in try value.blocks(name) { mounts.append(try Mount(block)) }
    case "devices": for block in try value.blocks(name) { devices.append(try Device(block)) }
    case "labels": labels = try value.textMap(name)
    case "sysctl": sysctls = try value.textMap(name)
    case "ulimit": limits = try value.textMap(name)
    case "storage_opt": storageOptions = try value.textMap(name)
    case "cap_add": capabilitiesAdded = try value.texts(name)
    case "cap_drop": capabilitiesDropped = try value.texts(name)
    case "security_opt": securityOptions = try value.texts(name)
    case "group_add": groups = try value.texts(name)
    case "dns_servers": dnsServers = try value.texts(name)
    case "dns_search_domains": dnsSearches = try value.texts(name)
    case "dns_options": dnsOptions = try value.texts(name)
    case "extra_hosts": extraHosts = try value.texts(name)
    case "network_aliases": networkAliases = try value.texts(name)
    case "logging", "auth", "healthchecks":
      let blocks = try value.blocks(name)
      guard blocks.count < 2 else {
        throw TaskFailure.config("Duplicate \(name) block: Merge them into one.")
      }
      for block in blocks { try read(block: name, block) }
    default:
      if Self.textKeys.contains(name) {
        texts[name] = try value.text(name)
      } else if Self.flagKeys.contains(name) {
        if try value.flag(name) { flags.insert(name) }
      } else if Self.numberKeys.contains(name) {
        numbers[name] = try value.integer(name)
      } else {
        throw DriverValue.unknown(name)
      }
    }
  }

  private mutating func read(block: String, _ fields: NameMap<DriverValue>) throws(TaskFailure) {
    for (name, value) in fields {
      switch (block, name) {
      case ("logging", "type"), ("logging", "driver"):
        let type = try value.text(name)
        if !type.isEmpty { logType = type }
      case ("logging", "config"): logOptions = try value.textMap(name)
      case ("auth", "username"): user = try value.text(name)
      case ("auth", "password"): password = try value.text(name)
      // These keys are unused: the credentials always go to the image's registry, which needs only the user name and
      // password.
      case ("auth", "server_address"), ("auth", "email"):
        if try !value.text(name).isEmpty { unusedKeys.append("auth.\(name)") }
      case ("healthchecks", "disable"): hasNoHealthCheck = try value.flag(name)
      default: throw DriverValue.unknown(name)
      }
    }
  }
}

extension DockerConfig.Mount {
  fileprivate init(_ block: NameMap<DriverValue>) throws(TaskFailure) {
    for (name, value) in block {
      switch name {
      case "type": type = try value.text(name)
      case "source": source = try value.text(name)
      case "target": target = try value.text(name)
      case "readonly": isReadOnly = try value.flag(name)
      case "bind_options", "tmpfs_options", "volume_options":
        for options in try value.blocks(name) { try read(options) }
      default: throw DriverValue.unknown(name)
      }
    }
  }

  private mutating func read(_ options: NameMap<DriverValue>) throws(TaskFailure) {
    for (name, value) in options {
      switch name {
      case "propagation": propagation = try value.text(name)
      case "size": tmpfsSize = try value.integer(name)
      case "mode": tmpfsMode = try value.integer(name)
      case "no_copy": skipsImageCopy = try value.flag(name)
      case "labels": labels = try value.textMap(name)
      case "driver_config":
        for block in try value.blocks(name) {
          if let name = block["name"] { driver = try name.text("name") }
          if let options = block["options"] { driverOptions = try options.textMap("options") }
        }
      default: throw DriverValue.unknown(name)
      }
    }
  }
}

extension DockerConfig.Device {
  fileprivate init(_ block: NameMap<DriverValue>) throws(TaskFailure) {
    for (name, value) in block {
      switch name {
      case "host_path": hostPath = try value.text(name)
      case "container_path": containerPath = try value.text(name)
      case "cgroup_permissions": permissions = try value.text(name)
      default: throw DriverValue.unknown(name)
      }
    }
  }
}
