import Base
import Client
import Workload

extension DockerConfig {
  /// The `podman` driver uses Docker's keys, with a few exceptions.
  init(of task: TaskSpecification) throws(TaskFailure) {
    guard task.driver == "podman" else {
      try self.init(task.config)
      return
    }
    var config = NameMap<DriverValue>()
    var archive = ""
    var security = [String]()
    var sizes = NameMap<Int64>()
    var unused: [String] = []
    for (name, value) in task.config {
      switch (name, value) {
      case ("image", .text(let image)):
        let isArchive = ["docker-archive:", "oci-archive:"].contains { image.utf8.starts(with: $0.utf8) }
        // An image name may follow the path. It is ignored, because the archive contains the name.
        if isArchive { archive = image.fields(separatedBy: ":")[1] }
        // "archive" is a placeholder, which is replaced by the image's ID once the archive is loaded.
        config[name] = .text(archive.isEmpty ? String(image.trimmingPrefix("docker://")) : "archive")
      case ("entrypoint", .text): config[name] = .list([value])
      case ("network_mode", .text(let mode)) where mode.hasPrefix("task:"):
        let other = TaskID(allocation: task.id.allocation, task: String(mode.trimmingPrefix("task:")))
        config[name] = .text("container:" + ContainerRequest.name(other))
      case ("working_dir", _): config["work_dir"] = value
      case ("userns", _): config["userns_mode"] = value
      case ("tmpfs", .list(let paths)):
        if let path = try value.texts(name).first(where: { $0.utf8.contains(UInt8(ascii: ":")) }) {
          throw TaskFailure.config("tmpfs takes paths without options, not \(path.quoted); use mount { tmpfs_options }")
        }
        let others = try config["mounts"]?.blocks("mounts").map(DriverValue.map) ?? []
        config["mounts"] = .list(others + paths.map { .map(["type": .text("tmpfs"), "target": $0]) })
      case ("devices", _):
        let keys = ["host_path", "container_path", "cgroup_permissions"]
        config[name] = .list(
          try value.texts(name).map { device in
            .map(NameMap(zip(keys, device.fields(separatedBy: ":")).map { (name: $0, value: DriverValue.text($1)) }))
          })
      case ("selinux_opts", _): security += try value.texts(name).map { "label=" + $0 }
      case ("apparmor_profile", _): security += try [value.text(name)].filter { !$0.isEmpty }.map { "apparmor=" + $0 }
      case ("memory_reservation", _), ("memory_swap", _), ("shm_size", _): sizes[name] = try Self.bytes(name, value)
      case ("memory_swappiness", _): sizes[name] = try value.integer(name)
      case ("logging", _): config[name] = .list(try Self.logging(value))
      case ("auth", _):
        config[name] = .list(
          try value.blocks(name).map { block in
            // The engine's `registries.conf` decides about certificates.
            var block = block
            if block["tls_verify"] == .bool(false) { unused.append("auth.tls_verify") }
            block["tls_verify"] = nil
            return .map(block)
          })
      default: config[name] = value
      }
    }
    try self.init(config)
    hostArchive = archive
    driver = task.driver
    unusedKeys += unused
    securityOptions += security
    for (name, size) in sizes { numbers[name] = size }
  }

  /// The driver `nomad` means the task's log files, which every container has.
  private static func logging(_ value: DriverValue) throws(TaskFailure) -> [DriverValue] {
    var result: [DriverValue] = []
    for var block in try value.blocks("logging") where block["driver"] != .text("nomad") {
      block["config"] = block["options"] ?? block["config"]
      block["options"] = nil
      result.append(.map(block))
    }
    return result
  }

  /// Parses a number of bytes with an optional suffix `b`, `k`, `m` or `g`. -1 means unlimited.
  private static func bytes(_ name: String, _ value: DriverValue) throws(TaskFailure) -> Int64 {
    let text = try value.text(name).lowercased()
    guard !text.isEmpty else { return 0 }
    guard let size = text == "-1" ? -1 : ByteSize.parse(text, kilo: 1024)
    else { throw TaskFailure(.driver, "\(name) is \(text.quoted), which is not a size; write it like \"64m\"") }
    return size
  }
}
