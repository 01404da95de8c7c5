import Base
import JSON
import Wire

/// An image's configuration, or one of its layers without compression.
public struct ImageBlob: Record, Hashable, Sendable {
  /// The SHA-256 of the content, in 64 hexadecimal digits.
  public var digest = ""
  public var size = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Digest", &digest)
    field("Size", &size)
  }

  static func isDigest(_ text: String) -> Bool {
    text.utf8.count == 64 && text.utf8.allSatisfy { (0x30...0x39).contains($0) || (0x61...0x66).contains($0) }
  }
}

/// One build of an image under one name (docs/internals/images.md). It is also the request of `Nomadd.PushImage`.
public struct PushedImage: Record, Hashable, Sendable {
  public var namespace = ""
  /// As `ImageReference.canonical` returns it.
  public var name = ""
  /// Go's name of the processor, such as `amd64`.
  public var architecture = ""
  /// The configuration, and then the layers from the bottom up.
  public var blobs: [ImageBlob] = []
  /// A name means its build with the highest serial. It is 0 before a push has finished, and after a deletion.
  public var serial: UInt64 = 0
  /// When the last push finished.
  public var pushTime: WallTime?
  /// When the push began that has not finished yet.
  public var uploadTime: WallTime?
  /// The paths that it declares as a `VOLUME`; nil for a push by 0.2.0.
  public var volumes: [String]?

  /// The node attribute that has the processor of a client which runs pushed images.
  public static let attribute = "nomadd.image_arch"
  /// A configuration is parsed in memory.
  public static let configurationBytesMax = 1 << 20

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Namespace", &namespace)
    field("Name", &name)
    field("Architecture", &architecture)
    field("Blobs", &blobs)
    field("Serial", &serial)
    field("PushTime", &pushTime)
    field("UploadTime", &uploadTime)
    field("Volumes", &volumes, .sparse)
  }

  /// What a job version records of this image.
  public var reference: ImageReference {
    ImageReference(namespace: namespace, name: name, digest: blobs.first?.digest ?? "")
  }

  /// The name of each blob's file on a node. Namespaces share no file, so knowing a digest gives nobody a layer. A
  /// false size names another file, so it evades no quota.
  public var files: [String] { blobs.map { "\(namespace).\($0.digest).\($0.size)" } }

  /// Whether the fields are within their limits, and safe in paths.
  public var isWellFormed: Bool {
    (2...128).contains(blobs.count) && blobs[0].size <= Self.configurationBytesMax
      && blobs.allSatisfy { ImageBlob.isDigest($0.digest) && (1..<1 << 40).contains($0.size) }
      && ImageReference.canonical(name) == name && namespace.isImageText(allowing: "-_", limit: 128)
      && architecture.isImageText(allowing: "_", limit: 16) && (volumes ?? []).joined(separator: " ").utf8.count <= 8192
  }

  /// The processor and the layers' digests that an image's configuration names; nil if it is invalid or not for Linux.
  public static func contents(ofConfiguration bytes: [UInt8]) -> (architecture: String, layers: [String])? {
    // Engines match keys in any case, so they could read other layers than these from similar keys.
    func unambiguous(_ value: JSONValue?) -> JSONObject? {
      guard let names = value?.object?.members.map(\.name), names.joined().utf8.allSatisfy({ $0 < 0x80 }) else {
        return nil
      }
      return Set(names.map { $0.lowercased() }).count == names.count ? value?.object : nil
    }
    guard let root = unambiguous(try? JSONValue(parsing: bytes)), root["os"]?.string == "linux",
      let architecture = root["architecture"]?.string, let layers = unambiguous(root["rootfs"])?["diff_ids"]?.array
    else { return nil }
    return (architecture, layers.map { String(($0.string ?? "").trimmingPrefix("sha256:")) })
  }

  /// Whether the configuration names exactly this processor and these layers. An engine takes a layer that it already
  /// has on the configuration's word, whoever has brought it.
  public func matches(configuration bytes: [UInt8]) -> Bool {
    guard let found = Self.contents(ofConfiguration: bytes) else { return false }
    return found.architecture == architecture && found.layers == blobs.dropFirst().map(\.digest)
  }
}

/// Identifies a `PushedImage`.
public struct ImageReference: Hashable, Sendable {
  public var namespace: String
  public var name: String
  /// The digest of the configuration.
  public var digest: String

  /// The key in a task's `meta` whose value is `text`. Nomad's servers store it too, and a change replaces the task.
  public static let metaKey = "nomadd_image"

  public init(namespace: String, name: String, digest: String) {
    self.namespace = namespace
    self.name = name
    self.digest = digest
  }

  /// The image that a task records; nil if it has none.
  public init?(of task: JobTask, in namespace: String) {
    self.init(text: task[json: \.meta][Self.metaKey]?.string ?? "", in: namespace)
  }

  /// Reads `text`; nil if that is malformed.
  public init?(text: String, in namespace: String) {
    let parts = text.split(separator: "@")
    guard parts.count == 2 else { return nil }
    self.init(namespace: namespace, name: String(parts[0]), digest: String(parts[1].trimmingPrefix("sha256:")))
    guard ImageBlob.isDigest(digest), Self.canonical(name) == name else { return nil }
  }

  /// `myapp:1@sha256:...`
  public var text: String { "\(name)@sha256:\(digest)" }

  /// The command that pushes the image.
  public var pushCommand: String {
    guard !name.hasPrefix(MountedFiles.namePrefix) else { return "nomad deploy" }
    return "nomad image push " + (["", "default"].contains(namespace) ? "" : "-namespace=\(namespace) ") + name
  }

  /// The name with its tag, and without the prefixes that Docker and Podman add to a short name. Nil for an invalid
  /// name, and for one with a digest or a variable.
  public static func canonical(_ name: String) -> String? {
    var rest = name[...]
    for prefix in ["docker://", "localhost/", "docker.io/", "library/"] { rest = rest.trimmingPrefix(prefix) }
    guard String(rest).isImageText(allowing: "._-:/", limit: 255), !rest.hasPrefix("-") else { return nil }
    return String(rest) + (rest.split(separator: "/").last?.contains(":") == true ? "" : ":latest")
  }
}

extension String {
  fileprivate func isImageText(allowing others: String, limit: Int) -> Bool {
    (1...limit).contains(utf8.count) && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || others.contains($0)) }
  }
}
