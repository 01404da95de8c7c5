import Base
import Client
import HTTP

/// Checks the settings that Podman adds to a container on its own, based on the command and the image. Docker's API
/// cannot turn them off, so the container is inspected through Podman's own API between its creation and its start.
enum PodmanAdditions {
  /// The API path of an action on a container, by default its inspection.
  static func path(ofContainer name: String, action: String = "json") -> String {
    "/v4.0.0/libpod/containers/\(name)/\(action)"
  }

  /// The API path that inspects the described container's image by ID, so that the image that is judged is the one that
  /// will run.
  static func path(ofImageIn description: JSONValue) -> String? {
    guard let id = description["Image"]?.string?.trimmingPrefix("sha256:"), !id.isEmpty, id.allSatisfy(\.isHexDigit)
    else { return nil }
    return "/v4.0.0/libpod/images/\(id)/json"
  }

  /// Why the container may not start without `allow_privileged`; nil if it may.
  static func refusal(ofContainer description: JSONValue) -> TaskFailure? {
    guard let config = description["Config"], config.object != nil else {
      return TaskFailure(.driver, "Podman returned no details for the container", isFinal: false)
    }
    if config["SystemdMode"]?.bool == true {
      return refusal("Podman's systemd mode, which it chooses for commands such as /sbin/init,")
    }
    if config["Labels"]?["io.containers.autoupdate"] != .none, config["Labels"]?["PODMAN_SYSTEMD_UNIT"] != .none {
      return refusal("the label io.containers.autoupdate together with PODMAN_SYSTEMD_UNIT")
    }
    for mount in description["HostConfig"]?["Tmpfs"]?.object?.members ?? []
    where mount.value.string?.fields(separatedBy: ",").contains("tmpcopyup") == true {
      return refusal("the tmpfs that Podman would fill at \(mount.name.quoted)")
    }
    return nil
  }

  /// Like `refusal(ofContainer:)`, for the container's image. Refuses a malformed variable and, with
  /// `passesAnnotations`, an annotation that is reserved for runtimes.
  static func refusal(ofImage description: JSONValue, passesAnnotations: Bool) -> TaskFailure? {
    // The OCI image specification allows only entries of the form NAME=VALUE.
    let variables = (description["Config"]?["Env"]?.array ?? []).compactMap(\.string)
    if let malformed = variables.first(where: { !$0.utf8.contains(UInt8(ascii: "=")) }) {
      return refusal("the image's malformed variable \(String(malformed.prefix(100)).quoted)")
    }
    guard passesAnnotations else { return nil }
    let prefixes = ["org.systemd.", "run.oci.", "org.criu.", "cdi.k8s.io"]
    let names = (description["Annotations"]?.object?.members ?? []).map(\.name)
    return names.first { name in prefixes.contains { name.utf8.starts(with: $0.utf8) } }
      .map { refusal("the image's annotation \($0.quoted)") }
  }

  // MARK: The working directory

  static let workingDirectoryRefusal = refusal("before Podman 5, a working directory that is not a canonical path")
  /// Each level costs a request.
  private static let depthMax = 32

  /// The paths in the image that lead to the container's working directory, outermost first. Empty if that lies in a
  /// mount, and nil if it is not written canonically.
  static func pathsToWorkingDirectory(ofContainer description: JSONValue) -> [String]? {
    let directory = (description["Config"]?["WorkingDir"]?.string ?? "").utf8
    let names = directory.split(separator: UInt8(ascii: "/")).map { String(decoding: $0, as: UTF8.self) }
    guard directory.isEmpty || directory.first == UInt8(ascii: "/") else { return nil }
    // Only a literal path is accepted.
    let isLiteral = !directory.contains { "*?[\\".utf8.contains($0) }
    guard isLiteral, names.count <= depthMax, !names.contains(".."), !names.contains(".") else { return nil }
    let paths = names.indices.map { "/" + names[...$0].joined(separator: "/") }
    let mounts = (description["Mounts"]?.array ?? []).compactMap { $0["Destination"]?.string?.utf8 }
    let isInMount = mounts.contains { mount in
      directory.starts(with: mount) && paths.contains { $0.utf8.elementsEqual(mount) }
    }
    return isInMount ? [] : paths
  }

  /// Reads the response to `HEAD /containers/NAME/archive`.
  static func finding(ofDirectoryIn response: HTTPResponse) -> StartChecks.Finding {
    guard let header = response.headers.first(named: "x-docker-container-path-stat") else {
      return response.status == 404 ? .absent : .refusal(workingDirectoryRefusal)
    }
    // The mode is Go's `FileMode`. A header that cannot be read shows no directory.
    let directoryBit: Int64 = 1 << 31
    let status = (try? Base64.decodeFromURL(header.utf8)).flatMap(EndpointRequest.json)
    guard (status?["mode"]?.integer ?? 0) & directoryBit != 0 else { return .refusal(workingDirectoryRefusal) }
    return response.status == 404 ? .absent : .clear
  }

  static func refusal(_ subject: String) -> TaskFailure {
    TaskFailure(.driver, "\(subject) needs allow_privileged in the client's plugin \"docker\"")
  }
}
