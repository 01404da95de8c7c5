import Base
import Client
import HTTP

/// What Podman has made of a container by itself, from its command and its image. Docker's API can turn none of it
/// off, so the container is judged between its creation and its start, by Podman's own description.
enum PodmanAdditions {
  /// The request for that description.
  static func path(ofContainer name: String) -> String { "/v4.0.0/libpod/containers/\(name)/json" }

  /// The request for the image that the described container was made of. The container is created by the image's name,
  /// under which another job may have put another image since that name was looked up.
  static func path(ofImageIn description: JSONValue) -> String? {
    guard let id = description["Image"]?.string?.trimmingPrefix("sha256:"), !id.isEmpty, id.allSatisfy(\.isHexDigit)
    else { return nil }
    return "/v4.0.0/libpod/images/\(id)/json"
  }

  /// Why the container may not start without `allow_privileged`; nil if it may.
  static func refusal(ofContainer description: JSONValue) -> TaskFailure? {
    guard let config = description["Config"], config.object != nil else {
      return TaskFailure(.driver, "Podman has not described the container", isFinal: false)
    }
    // This mode mounts control groups writable, with cgroups v1 those of the whole host, and fills tmpfs by paths.
    if config["SystemdMode"]?.bool == true {
      return refusal("Podman's systemd mode, which it chooses for commands such as /sbin/init,")
    }
    // `podman auto-update` restarts the host's unit that the second label names.
    if config["Labels"]?["io.containers.autoupdate"] != .none, config["Labels"]?["PODMAN_SYSTEMD_UNIT"] != .none {
      return refusal("the label io.containers.autoupdate together with PODMAN_SYSTEMD_UNIT")
    }
    for mount in description["HostConfig"]?["Tmpfs"]?.object?.members ?? []
    where mount.value.string?.fields(separatedBy: ",").contains("tmpcopyup") == true {
      return refusal("the tmpfs that Podman would fill at \(mount.name.quoted)")
    }
    return nil
  }

  /// The same for its image. Podman 4.3.1 passes an image's annotations to the runtime, which takes those with these
  /// prefixes as orders. Podman 5.8.2 passes none.
  static func refusal(ofImage description: JSONValue) -> TaskFailure? {
    let prefixes = ["org.systemd.", "run.oci.", "org.criu.", "cdi.k8s.io"]
    let names = (description["Annotations"]?.object?.members ?? []).map(\.name)
    return names.first { name in prefixes.contains { name.utf8.starts(with: $0.utf8) } }
      .map { refusal("the image's annotation \($0.quoted)") }
  }

  private static func refusal(_ subject: String) -> TaskFailure {
    TaskFailure(.driver, "\(subject) needs allow_privileged in the client's plugin \"docker\"")
  }
}
