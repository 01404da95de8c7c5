import Wire

/// What a client has last seen in a volume of `KeptPath`s.
public enum KeptContent: String, Sendable {
  /// It has only the files of its sources, so any host can make it anew.
  case unwritten
  /// Services have written only under `TransientNames`.
  case transient
  case data

  /// The node attribute that has `ID=CONTENT` for each such volume, separated by commas.
  public static let attribute: String = "unique.nomadd.kept_content"

  /// The value of `attribute`, given the contents by the volumes' IDs.
  public static func text(of contents: [String: KeptContent]) -> String {
    contents.map { "\($0.key)=\($0.value.rawValue)" }.sorted().joined(separator: ",")
  }
}

extension Node {
  /// Nil if the node has not looked into the volume.
  public func keptContent(ofVolume id: String) -> KeptContent? {
    let entry = attribute(KeptContent.attribute)?.split(separator: ",").first { $0.hasPrefix(id + "=") }
    return entry.flatMap { KeptContent(rawValue: String($0.dropFirst(id.count + 1))) }
  }
}
