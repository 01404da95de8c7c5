import Base

/// Which of the engine's images a tenant may run, although all namespaces share that engine.
struct ImageOwners {
  /// No registry has this name. It begins the tags of pushed images, and of those that `nomad deploy` has built.
  static let privatePrefix = "nomadd.invalid/"
  /// The tags that the `nomad` command sets on this machine. No push can make a node set one.
  private static let localPrefix = privatePrefix + "local/"
  private static let countMax = 4096

  /// One for each image that has needed a job's login: its ID, and then the namespaces that have got it from its
  /// registry. The latest comes last.
  private(set) var lines: [[String]]

  init(lines: [String]) { self.lines = lines.map { $0.fields(separatedBy: " ") } }

  /// Whether a tenant has to get the image from its registry first, to show that it may.
  func needsPull(of id: String, for namespace: String) -> Bool {
    lines.contains { $0[0] == id && !$0.dropFirst().contains(namespace) }
  }

  /// Notes that the namespace has got the image. Returns whether that has changed `lines`.
  mutating func record(_ id: String, for namespace: String, withLogin: Bool) -> Bool {
    let known = lines.first { $0[0] == id }
    guard known.map({ !$0.dropFirst().contains(namespace) }) ?? withLogin else { return false }
    lines = lines.filter { $0[0] != id }.suffix(Self.countMax - 1) + [(known ?? [id]) + [namespace]]
    return true
  }

  /// Whether the engine may have taken the name for the beginning of the image's ID, which anybody can guess.
  static func isID(_ name: String, of id: String) -> Bool {
    id.trimmingPrefix("sha256:").hasPrefix(name.trimmingPrefix("sha256:"))
  }

  /// Whether the engine knows the image in more than one repository, apart from those of pushed images.
  static func hasSeveralSources(names: [String]) -> Bool {
    Set(names.filter { !$0.hasPrefix(privatePrefix) }.map { DockerImage($0).repository }).count > 1
  }

  /// Whether the image was built by `nomad deploy` or pushed from this engine, and no registry has given it. The tag of
  /// a pushed image that the node has loaded does not count, or a tenant could take any image by pushing a copy.
  static func isPrivate(id: String, tags: [String], digests: [String]) -> Bool {
    // The containerd store lists every image under its own ID, also one that no registry has.
    tags.contains { $0.hasPrefix(localPrefix) } && digests.allSatisfy { $0.hasSuffix(id) }
  }
}
