import JSON
import Wire

/// A file or a folder of a checkout that a container mounts. It travels in the store of pushed images, so the job shows
/// none of its content (docs/internals/mounts.md).
public struct MountedFiles: Hashable, Sendable {
  /// The path in the container.
  public let path: String
  /// Each is the `ImageReference.text` of a bundle. Where two have one name, the later counts.
  public let bundles: [String]

  /// The key in a task's `meta`, whose value has the `line` of each.
  public static let metaKey: String = "nomadd_files"
  /// Marks the clients that mount such files.
  public static let attribute: NodeAttribute = NodeAttribute("nomadd.mounts_files", "1")
  /// The name of each bundle begins with this.
  public static let namePrefix: String = "nomadd.mounts/"
  /// What a bundle has in the place of an image's processor.
  public static let architecture: String = "any"

  public init(path: String, bundles: [String]) {
    self.path = path
    self.bundles = bundles
  }

  /// `BUNDLE[,BUNDLE] PATH`.
  public var line: String { bundles.joined(separator: ",") + " " + path }

  /// Reads the value of `metaKey`.
  public static func all(in text: String?) -> [MountedFiles] {
    (text ?? "").split(separator: "\n").compactMap { line in
      let parts = line.split(separator: " ", maxSplits: 1)
      guard parts.count == 2 else { return nil }
      return MountedFiles(path: String(parts[1]), bundles: parts[0].split(separator: ",").map(String.init))
    }
  }

  /// Those of `bundles` that are well formed.
  public func references(in namespace: String) -> [ImageReference] {
    bundles.compactMap { ImageReference(text: $0, in: namespace) }
  }
}

extension JobTask {
  /// Those that are no `keptPaths` are read-only.
  public var mountedFiles: [MountedFiles] { MountedFiles.all(in: self[json: \.meta][MountedFiles.metaKey]?.string) }

  /// All that it needs from the store of pushed images.
  public func pushedReferences(in namespace: String) -> [ImageReference] {
    let image = ImageReference(of: self, in: namespace)
    return (image.map { [$0] } ?? []) + mountedFiles.flatMap { $0.references(in: namespace) }
  }
}
