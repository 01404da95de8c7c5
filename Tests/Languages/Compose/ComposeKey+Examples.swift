@testable import Compose

extension ComposeKey {
  /// What the key takes; nil if the table of shapes lacks it.
  var shape: ComposeShape? {
    path.fields(".").reduce(ComposeShape.file) { (shape: ComposeShape?, name) in
      (shape?.entry.first ?? shape)?.member(name)
    }
  }

  var takesList: Bool { shape?.entry.isEmpty == false }

  /// A value of the right type that `values` does not name; nil if Compose takes none.
  var otherValue: String? {
    // Any other name would be that of a service which has to exist.
    path.hasSuffix("volumes_from") ? "['container:other']" : shape.flatMap { example(of: $0) }
  }

  private func example(of shape: ComposeShape) -> String? {
    if let scalar = shape.scalar {
      let words = "other 3 3s true false private never npipe enabled rebuild Z all".fields(" ")
      let other = words.first { word in scalar.accepts(word) && !values.contains { word.isOne(of: $0.key) } }
      return other.map { scalar.kinds.contains(.text) ? "'\($0)'" : scalar.kinds == [.flag] ? "true" : "3" }
    }
    if case .hosts = shape.shortForm { return "['a=10.0.0.1']" }
    if let entry = shape.entry.first { return example(of: entry).map { "[\($0)]" } }
    if let member = shape.named.first { return example(of: member).map { "{web: \($0)}" } }
    let names = shape.required.isEmpty ? Array((shape.keys ?? [:]).keys.sorted().prefix(1)) : shape.required
    return "{" + names.map { "\($0): \(shape.member($0).flatMap(example) ?? "")" }.joined(separator: ", ") + "}"
  }
}
