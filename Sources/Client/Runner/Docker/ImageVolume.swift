import Base
import Client
import HTTP
import Workload

/// A directory that an image declares as a `VOLUME`, and at which its task mounts nothing.
///
/// The engine would give each container an empty volume there, and a restart makes a new container. So the volume gets
/// a name that is the same for all runs of the task, and a Compose service inherits that of its former container.
/// `DockerGarbageCollector` removes it once its allocation is gone and no container has it.
struct ImageVolume: Hashable {
  let name: String
  /// The canonical path in the container.
  let path: String

  private static let prefix = "nomadd_"

  init(at path: String, of task: TaskID) {
    // It has to tell apart only the volumes of one allocation.
    let checksum = FNV.hash64("\(task.task):\(path)".utf8)
    name = "\(Self.prefix)\(task.allocation)_\(String(checksum, radix: 16))"
    self.path = path
  }

  private init(name: String, path: String) {
    self.name = name
    self.path = path
  }

  /// Those of a container that the engine has described, each with its directory on the host.
  static func all(in description: JSONValue) -> [(volume: Self, directory: String)] {
    (description["Mounts"]?.array ?? []).compactMap { mount in
      guard let name: String = mount["Name"]?.string, owner(of: name) != nil else { return nil }
      return (Self(name: name, path: mount["Destination"]?.string ?? ""), mount["Source"]?.string ?? "")
    }.sorted { $0.0.path < $1.0.path }
  }

  /// The allocation that owns the engine's volume of this name; nil if that is not an `ImageVolume`.
  static func owner(of name: String) -> AllocationID? {
    name.hasPrefix(prefix) ? AllocationID(String(name.dropFirst(prefix.count).prefix { $0 != "_" })) : nil
  }

  /// The volumes for those `declared` paths at which `body`, a request to create a container, has no mount. An image is
  /// untrusted, so a path that a job could not mount, or that has a separator of `Binds`, is left to the engine.
  static func all(_ declared: [String], missingIn body: JSONValue, of task: TaskID, isPodman: Bool) -> [Self] {
    let host = body["HostConfig"]
    var targets = (host?["Binds"]?.array ?? []).compactMap { $0.string?.fields(separatedBy: ":").dropFirst().first }
    targets += (host?["Mounts"]?.array ?? []).compactMap { $0["Target"]?.string }
    targets += (host?["Tmpfs"]?.object?.members ?? []).map(\.name)
    let usable = declared.filter { path in
      path.isAbsolutePath && AllowedValues.has(mountTarget: path, isPodman: isPodman)
        && !path.utf8.contains { $0 < 0x20 || ":,\"".utf8.contains($0) }
    }
    return Set(usable.map(\.canonicalPath)).subtracting(targets.map { "/\($0)".canonicalPath }).sorted()
      .map { Self(at: $0, of: task) }
  }
}

extension [ImageVolume] {
  /// Adds the volumes to a request to create a container. The engine makes a missing one, and fills it from the image.
  func mounted(in body: JSONValue) -> JSONValue {
    guard var result = body.object, var host = body["HostConfig"]?.object else { return body }
    host["Binds"] = .array((host["Binds"]?.array ?? []) + map { .string("\($0.name):\($0.path)") })
    result["HostConfig"] = .object(host)
    return .object(result)
  }

  /// The text of a task event; nil without volumes.
  var warning: String? {
    guard !isEmpty else { return nil }
    return "The image's VOLUME \(map(\.path).joined(separator: ", ")) is not persistent: it survives restarts, but not "
      + "an update or a stop. If the task keeps data there, mount a host volume at that path with volume_mount"
  }
}

extension TaskSpecification {
  /// The engine generates a name of 64 hexadecimal digits for a volume that an image or a job asks for without naming
  /// it.
  func isAnonymous(volume name: String) -> Bool {
    guard name.utf8.count == 64, name.allSatisfy(\.isHexDigit), let config = try? DockerConfig(of: self) else {
      return false
    }
    return !config.mounts.contains { $0.source == name } && !config.volumes.contains { $0.hasPrefix(name) }
  }
}
