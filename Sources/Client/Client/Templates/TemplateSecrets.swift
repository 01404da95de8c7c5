import Base
import JSON
import Templates

/// The values that a task's templates have read from variables, Vault, Consul's key-value store and files. They are
/// kept to redact them from events and logs.
struct TemplateSecrets: Hashable, Sendable {
  /// Sorted shortest first, so that a size limit keeps passwords and drops certificates.
  private(set) var values: [String] = []

  /// Shorter values are not redacted, because they would match ordinary text.
  static let shortestBytes = 4
  /// Only this many bytes of a text are searched for secrets.
  static let longestBytes = 16 << 10
  private static let storedBytesMax = 64 << 10
  private static let comparedBytesMax = 16 << 20
  static let countMax = 50_000

  /// False if values may have been dropped, so that no text can be shown safely.
  var isComplete: Bool { values.count < Self.countMax }

  /// The values that fit in the encrypted part of the allocation's record, so that a restarted agent can redact them
  /// without reaching a server.
  var stored: [String] {
    var bytes = 0
    return Array(
      values.prefix { value in
        bytes += value.utf8.count
        return bytes <= Self.storedBytesMax
      })
  }

  /// The values of `answers`, and the earlier ones that are still in `environment`: a template with `once` keeps no
  /// answers, and a task keeps its variables until it restarts. This is too slow for the event loop.
  func updated(with answers: [(TemplateQuery, JSONValue)], keepingThoseIn environment: String) -> TemplateSecrets {
    var current: Set<String> = []
    for (query, answer) in answers {
      for secret in answer.secrets(answering: query) {
        current.formUnion(secret.secretForms)
        if current.count > 2 * Self.countMax { current = Set(Self.shortest(of: current)) }
      }
    }
    let earlier = values.filter { !current.contains($0) }.prefix(Self.comparedBytesMax / (environment.utf8.count + 1))
    current.formUnion(earlier.filter { environment.containsBytes(of: $0) })
    return TemplateSecrets(values: Self.shortest(of: current))
  }

  private static func shortest(of values: Set<String>) -> [String] {
    let redactable = Array(values).filter { $0.utf8.count >= shortestBytes }
    let sorted = redactable.sorted { ($0.utf8.count, $0) < ($1.utf8.count, $1) }
    return Array(sorted.prefix(countMax))
  }
}

extension String {
  /// A secret, and the forms that templates commonly derive from it: `trimSpace`, a path, and the values of
  /// `parseJSON`.
  fileprivate var secretForms: [String] {
    var trimmed = drop { $0.isWhitespace || $0 == "/" }
    while trimmed.last?.isWhitespace == true || trimmed.last == "/" { trimmed.removeLast() }
    let fields = (try? JSONValue(parsing: Array(utf8)))?.scalars ?? []
    let forms = [self, String(trimmed)] + fields
    return forms.map { String($0.prefix(TemplateSecrets.longestBytes)) } + forms.flatMap(\.optionParts)
  }

  /// The parts of a value such as `source:target:mode` or `path@namespace`, since an error may quote just one of them.
  private var optionParts: [String] {
    guard utf8.count <= 512, !contains(where: \.isWhitespace) else { return [] }
    // The scheme of a URL is often the name of an image too.
    let start = firstRange(of: "://")?.upperBound ?? startIndex
    return self[start...].split { ":,=@".contains($0) }.map(String.init)
  }
}

extension JSONValue {
  fileprivate func secrets(answering query: TemplateQuery) -> [String] {
    switch query.kind {
    case .variable: return self["Items"]?.scalars ?? []
    case .vaultRead, .vaultWrite, .vaultCertificate:
      let tokens = [self["auth"]?.clientToken, self["wrap_info"]?["token"]?.string]
      return (self["data"]?.scalars ?? []) + tokens.compactMap { $0 }
    case .consul where query.isSecret: return (array ?? []).flatMap(\.consulValues)
    case .file: return string.map { [$0] } ?? []
    default: return []
    }
  }

  /// The value of a pair from Consul's key-value store; none for a folder.
  private var consulValues: [String] {
    guard let text = self["Value"]?.string, let bytes = try? Base64.decode(text) else { return [] }
    return [String(decoding: bytes, as: UTF8.self)]
  }

  /// The strings and numbers at any depth.
  fileprivate var scalars: [String] {
    switch self {
    case .null, .bool: []
    case .integer, .unsigned, .number: [text()]
    case .string(let text): [text]
    case .array(let elements): elements.flatMap(\.scalars)
    case .object(let object): object.members.flatMap(\.value.scalars)
    }
  }
}
