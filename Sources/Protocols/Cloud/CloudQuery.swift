import Base

/// An entry of `retry_join` that asks a cloud for machines, such as `provider=aws tag_key=role tag_value=server`.
public struct CloudQuery: Hashable, Sendable, CustomStringConvertible {
  private let provider: CloudProvider
  private var options: [String: String]

  /// The most addresses that are taken from one answer.
  static let addressesMax = 1024

  /// `options` are the entry's pairs, in which an empty value counts as none. Throws if they cannot select machines.
  public init(_ provider: CloudProvider, options given: [String: String]) throws(CloudFailure) {
    let options = given.filter { !$0.value.isEmpty && $0.key != "provider" }
    for (name, values) in provider.choices.sorted(by: { $0.key < $1.key }) {
      guard let value = options[name], !values.contains(value) else { continue }
      throw CloudFailure(
        "provider=\(provider.name) supports only \(name)=\(values.joined(separator: " or ")); "
          + "use exec=PROGRAM for anything else")
    }
    guard provider.required.contains(where: { $0.allSatisfy { options[$0] != nil } }) else {
      let sets = provider.required.map { $0.joined(separator: " and ") }
      throw CloudFailure("provider=\(provider.name) needs \(sets.joined(separator: ", or "))")
    }
    self.provider = provider
    self.options = options
  }

  /// The entry without its credentials.
  public var description: String {
    let shown = provider.selectors.compactMap { name in options[name].map { " \(name)=\($0)" } }
    return "provider=\(provider.name)" + shown.joined()
  }

  /// Names the options that the provider does not know. Nomad ignores those, so they do not stop a start.
  public var warning: String? {
    let known = provider.selectors + provider.settings.keys.sorted()
    // A secret with a space and no quotes ends up in the name of the next option.
    let unknown = options.keys.filter { !known.contains($0) }.sorted()
      .map { $0.allSatisfy { $0.isLowercase || $0 == "_" } ? $0 : "a malformed option" }
    guard !unknown.isEmpty else { return nil }
    return "ignored: \(unknown.joined(separator: ", ")) in provider=\(provider.name): its options are "
      + known.joined(separator: ", ")
  }

  /// The environment variables from which a secret may be read.
  public var secretVariables: [String] {
    ["api_token", "secret_access_key"].compactMap { provider.settings[$0] ?? nil }
  }

  /// Asks the cloud. Returns at least one address, or throws; a list is never returned in part because a page failed.
  public func addresses(_ access: CloudAccess) throws(CloudFailure) -> [IPAddress] {
    var complete = self
    for (name, variable) in provider.settings where options[name] == nil {
      complete.options[name] = variable.flatMap(access.variable)
    }
    let machines = try provider.list(complete, access)
    var seen: Set<IPAddress> = []
    let found = machines.addresses.compactMap { IPAddress($0) }.filter { !$0.isUnspecified && seen.insert($0).inserted }
    guard found.isEmpty else { return Array(found.prefix(Self.addressesMax)) }
    guard machines.count > 0 else { throw CloudFailure("no running machine matches") }
    let remedy = provider.selectors.first { $0.hasSuffix("_type") }.map { "; choose another kind with \($0)" } ?? ""
    throw CloudFailure("of the machines that match (\(machines.count)), none has a \(addressType) address\(remedy)")
  }

  public static func == (a: Self, b: Self) -> Bool { a.provider.name == b.provider.name && a.options == b.options }
  public func hash(into hasher: inout Hasher) { hasher.combine(options) }

  subscript(option: String) -> String? { options[option] }

  var addressType: String {
    provider.selectors.first { $0.hasSuffix("_type") }.flatMap { options[$0] } ?? "private_v4"
  }

  /// The header with `api_token`.
  func authorization() throws(CloudFailure) -> [String] {
    guard let token = options["api_token"] else {
      throw CloudFailure("there is no token; add api_token to the entry, or set \(secretVariables.joined())")
    }
    return bearer(token)
  }
}
