import Wire
import Workload

/// What Nomad's clients can do and nomadd's cannot, and what no attribute or driver of a node stands for.
public enum NomadFeature: Hashable, Sendable {
  case connect, ipv6Address, storagePlugin, foreignArtifact

  /// Those that the group's services need.
  public static func needed(byServicesOf group: JobGroup) -> [Self] {
    let services = group.allServices
    return (services.contains { $0.has(\.connect) } ? [.connect] : [])
      + (services.contains { $0.addressMode == "alloc_ipv6" } ? [.ipv6Address] : [])
  }

  /// Those that the rest of a task needs. O(bytes of its templates).
  public static func needed(by task: JobTask) -> [Self] {
    var features: [Self] = task.has(\.storagePlugin) ? [.storagePlugin] : []
    if task.artifacts.contains(where: { isForeign(source: $0.source) }) { features.append(.foreignArtifact) }
    if task.templates.contains(where: asksConnect) { features.append(.connect) }
    return features
  }

  /// What keeps a group with such needs from nomadd's clients, where it could only fail.
  static func constraints(for group: JobGroup) -> [Constraint] {
    if needed(byServicesOf: group).isEmpty, group.tasks.allSatisfy({ needed(by: $0).isEmpty }) { return [] }
    return [Constraint(left: "${attr.\(ServersChanged.attribute.name)}", operand: "is_not_set", right: "")]
  }

  private static func isForeign(source: String) -> Bool {
    let host = source.prefix { $0 != "/" }
    return ["s3:", "gcs::", "hg::"].contains(where: source.hasPrefix)
      || (!host.contains(":") && [".amazonaws.com", ".googleapis.com"].contains(where: host.hasSuffix))
  }

  /// Parsing is too slow for the loop. This looks at each action up to its first string or comment, so it misses a few
  /// calls, which then fail their task, and takes nothing else for one.
  private static func asksConnect(_ template: TemplateBlock) -> Bool {
    guard template.leftDelimiter == "{{", template.rightDelimiter == "}}" else { return false }
    let text = Array(template.data.utf8)
    let ends = Array("{}\"`/".utf8)
    let gaps = Array(" \t\n()|-".utf8)
    return text.indices.dropFirst(2).contains { start in
      guard text[start - 2] == UInt8(ascii: "{"), text[start - 1] == UInt8(ascii: "{") else { return false }
      let words = text[start...].prefix(128).prefix { !ends.contains($0) }.split(whereSeparator: gaps.contains)
      return words.contains { word in ["connect", "caLeaf", "caRoots"].contains { word.elementsEqual($0.utf8) } }
    }
  }
}
