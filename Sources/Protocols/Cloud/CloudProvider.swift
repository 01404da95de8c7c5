import Base
import JSON

/// A cloud: how to list its machines, and how one of them learns about itself.
public struct CloudProvider: Sendable {
  /// The word after `provider=`.
  public let name: String
  /// The options that choose machines and addresses. Only these are ever shown.
  let selectors: [String]
  /// The other options, each with the environment variable that stands in for it, if any.
  let settings: [String: String?]
  /// An entry must have all options of one of these sets.
  let required: [[String]]
  /// The options that take only certain values.
  var choices: [String: [String]] = [:]
  /// Files in `/sys/class/dmi/id` with a text. The firmware of the cloud's machines has one of them.
  let firmware: [(file: String, text: String)]
  /// The environment variable that names another metadata service, and so says that the host has one.
  var metadataVariable: String?
  /// The addresses of the machines that match, and how many machines those are.
  let list: @Sendable (CloudQuery, CloudAccess) throws(CloudFailure) -> Machines
  /// The host's attributes without `platform.NAME.`, such as `zone` and `unique.id`.
  let describe: @Sendable (CloudAccess) throws(CloudFailure) -> [String: String]

  typealias Machines = (count: Int, addresses: [String])

  /// Every supported cloud.
  public static let all: [CloudProvider] = [.aws, .azure, .digitalOcean, .gce, .hcloud, .linode]

  /// The cloud that this host runs in. It sends nothing: elsewhere, anybody may own the metadata service's address.
  public static func ofHost(_ access: CloudAccess) -> CloudProvider? {
    all.first { provider in
      provider.metadataVariable.flatMap(access.variable) != nil
        || provider.firmware.contains { access.file("/sys/class/dmi/id/" + $0.file)?.contains($0.text) == true }
    }
  }

  /// The host's `platform.*` and `unique.platform.*` attributes from its metadata service, sorted by name.
  public func attributes(_ access: CloudAccess) throws(CloudFailure) -> [(name: String, value: String)] {
    let found = try describe(access).filter { !$0.value.isEmpty }.map { key, value in
      let scope = key.hasPrefix("unique.") ? "unique." : ""
      return (name: "\(scope)platform.\(name).\(key.dropFirst(scope.count))", value: value)
    }
    guard !found.isEmpty else { throw CloudFailure("the metadata service knows nothing about this host") }
    return found.sorted { $0.name < $1.name }
  }
}

/// A host's metadata service.
struct MetadataEndpoint {
  let access: CloudAccess
  let url: String
  var headers: [String] = []
  var query = ""

  subscript(path: String) -> CloudRequest { CloudRequest(url: url + path + query, headers: headers, isMetadata: true) }

  /// The first line at each path, by attribute. What a machine lacks, such as a public address, is left out.
  func values(_ paths: KeyValuePairs<String, String>) throws(CloudFailure) -> [String: String] {
    var values: [String: String] = [:]
    for (name, path) in paths { values[name] = try text(path).map { String($0.prefix { !$0.isNewline }) } }
    return values
  }

  /// The JSON at a path, or null if there is none.
  func document(_ path: String) throws(CloudFailure) -> JSONValue {
    try text(path).flatMap { try? JSONValue(parsing: Array($0.utf8)) } ?? .null
  }

  private func text(_ path: String) throws(CloudFailure) -> String? {
    do { return try access.text(self[path]) } catch {
      guard error.status == 404 else { throw error }
      return nil
    }
  }
}

/// The attribute for a tag that the machine's owner has named. As in Nomad, `unique.` moves to the front.
func attribute(_ kind: String, named name: String) -> String {
  name.hasPrefix("unique.") ? "unique.\(kind).\(name.dropFirst("unique.".count))" : "\(kind).\(name)"
}
