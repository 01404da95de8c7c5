import Base
import Client
import HTTP
import Workload

/// Workarounds for requests that Podman's API interprets differently from Docker's. Seen with Podman 4.3.1 and 5.8.2.
extension ContainerRequest {
  /// Docker's default, in seconds. Without one, `podman stop` of 4.3.1 kills a container at once.
  static let engineStopTimeout: Int64 = 10

  /// Docker sets this to 0 in each network namespace that it makes, so that any user can bind a port below 1024.
  static let lowestPortSysctl = "net.ipv4.ip_unprivileged_port_start"

  /// The job's sysctls and, on Podman, those that Docker would add by default to a new network namespace.
  var sysctls: NameMap<String> {
    let mode = config.texts["network_mode"] ?? ""
    let joinsAnother =
      groupNetwork != nil || mode == "host" || ["container:", "ns:", "task:"].contains(where: mode.hasPrefix)
    var result = config.sysctls
    if isPodman, !joinsAnother, result[Self.lowestPortSysctl] == nil { result[Self.lowestPortSysctl] = "0" }
    let hasHostUsers = ["", "host"].contains(config.texts["userns_mode"] ?? "")
    if needsPingSysctl, hasHostUsers, !joinsAnother, result[PingSysctl.name] == nil {
      result[PingSysctl.name] = PingSysctl.allGroups
    }
    return result
  }

  /// Docker's default capabilities that Podman 5.8.2 does not grant, for a `docker` task that runs as root. Other users
  /// must get none.
  var capabilitiesThatPodmanLacks: [String] {
    let user = (specification.user.isEmpty ? imageUser : specification.user).prefix { $0 != ":" }
    guard isPodman, specification.driver == "docker", ["", "0", "root"].contains(user) else { return [] }
    return ["audit_write", "mknod", "net_raw"]
  }

  /// Podman creates a container with a `tag` for its log file, and then fails to start it without naming the reason.
  func dropsLogTag(for driver: String?) -> Bool { isPodman && driver != "journald" }

  /// Makes Podman treat bind mounts as Docker does. Must be called after `addFiles`.
  func adaptMountsToPodman(_ host: inout SparseJSONObject) throws(TaskFailure) {
    guard isPodman else { return }
    try requireSources()
    // On Podman, an entry of `Binds` includes the submounts of its source and an entry of `Mounts` does not. On Docker,
    // both do.
    var binds = host.object["Binds"]?.array ?? []
    var mounts: [JSONValue] = []
    for mount in host.object["Mounts"]?.array ?? [] {
      if mount["Type"]?.string == "bind", mount["BindOptions"]?["NonRecursive"]?.bool != true,
        let source = mount["Source"]?.string, submounts(source).mayExist
      {
        binds.append(.string(try Self.bind(source, like: mount)))
      } else {
        mounts.append(mount)
      }
    }
    host.object["Binds"] = .array(binds)
    if host.object["Mounts"] != nil { host.object["Mounts"] = .array(mounts) }
  }

  /// Podman creates a missing source as an empty directory, whereas Docker rejects the container.
  private func requireSources() throws(TaskFailure) {
    let own = config.mounts.filter { $0.type == "bind" && $0.source.isAbsolutePath }.map(\.source)
    // A job that may not mount host paths was rejected earlier, so it cannot use this error to probe them.
    guard let missing = (specification.mounts.map(\.source) + own).first(where: isMissing) else { return }
    throw TaskFailure(.driver, "bind source path does not exist: \(missing)")
  }

  /// The entry of `Binds` that stands for an entry of `Mounts`.
  static func bind(_ source: String, like mount: JSONValue) throws(TaskFailure) -> String {
    let target = mount["Target"]?.string ?? ""
    let propagation = mount["BindOptions"]?["Propagation"]?.string ?? "rprivate"
    guard ["private", "slave", "shared"].contains(String(propagation.trimmingPrefix("r"))) else {
      throw TaskFailure(.driver, "invalid propagation \(propagation.quoted); use rprivate, rslave or rshared")
    }
    for path in [source, target] where !path.isAbsolutePath || path.utf8.contains(UInt8(ascii: ":")) {
      throw TaskFailure(
        .driver, "Podman cannot mount \(path.quoted) with the file systems in it; use an absolute path without a colon")
    }
    return "\(source):\(target):\(mount["ReadOnly"]?.bool == true ? "ro" : "rw"),\(propagation)"
  }
}
