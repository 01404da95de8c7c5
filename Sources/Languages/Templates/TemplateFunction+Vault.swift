import Base
import JSON

/// Functions that read Vault. Their queries are answered with Vault's JSON.
extension TemplateFunction {
  static let vault: Table = [
    "secret": strings(0, to: .max) { given, run throws(TemplateError) in
      if given.isEmpty { return .null }
      let answer = try run.queryVault(given.count == 1 ? .vaultRead : .vaultWrite, given)
      guard !answer.isNull else { return .null }
      var fields = members(of: answer, ["RequestID": "request_id", "LeaseID": "lease_id", "Warnings": "warnings"])
      fields["Data"] = TemplateValue(fromVault: answer["data"] ?? .null)
      fields["WrapInfo"] = .null
      fields["Auth"] = .null
      if let auth = answer["auth"], !auth.isNull {
        let names = [
          "ClientToken": "client_token", "Accessor": "accessor", "Policies": "policies", "Metadata": "metadata",
        ]
        fields["Auth"] = .record(members(of: auth, names), label: nil)
      }
      return .record(fields, label: nil)
    },
    "secrets": strings(1) { given, run throws(TemplateError) in
      if given[0].isEmpty { return .list([]) }
      let keys = try run.queryVault(.vaultList, given)["data"]?["keys"]?.array ?? []
      return .strings(keys.compactMap(\.string).sorted())
    },
    "pkiCert": strings(1, to: .max) { given, run throws(TemplateError) in
      guard let data = try run.queryVault(.vaultCertificate, given)["data"] else { return .null }
      let pem = { (text: JSONValue?) in TemplateValue.string(text?.string.map { $0.trimmed() + "\n" } ?? "") }
      let leaf = data["certificate"]?.string.map { JSONValue.string(firstCertificate(in: $0)) }
      var fields = ["Cert": pem(leaf), "Key": pem(data["private_key"]), "CA": pem(data["issuing_ca"])]
      fields["CAChain"] = .list((data["ca_chain"]?.array ?? []).map(pem))
      fields["Data"] = .map(fields)
      return .record(fields, label: nil)
    },
  ]

  /// With `format=pem_bundle`, Vault puts the private key and the CA beside the certificate. Text that is not PEM is
  /// returned unchanged.
  private static func firstCertificate(in bundle: String) -> String {
    let lines: [Substring] = bundle.split(whereSeparator: \.isNewline)
    guard let first = lines.firstIndex(of: "-----BEGIN CERTIFICATE-----"),
      let last = lines[first...].firstIndex(of: "-----END CERTIFICATE-----")
    else { return bundle }
    return lines[first...last].joined(separator: "\n")
  }

  /// The template fields of a secret or a token: `LeaseDuration`, `Renewable`, and one for each entry of `names`, which
  /// maps a field's name to its key in Vault's JSON.
  private static func members(of answer: JSONValue, _ names: [String: String]) -> [String: TemplateValue] {
    var fields = names.mapValues { TemplateValue(answer[$0] ?? .null) }
    fields["LeaseDuration"] = .integer(answer["lease_duration"]?.integer ?? 0)
    fields["Renewable"] = .bool(answer["renewable"]?.bool ?? false)
    return fields
  }
}

extension TemplateValue {
  /// Converts Vault's JSON. A number behaves like Go's `json.Number`: most functions see a string, but encoders and
  /// Sprig's arithmetic see a number.
  fileprivate init(fromVault json: JSONValue) {
    switch json {
    case .null, .bool, .string: self.init(json)
    case .array(let elements): self = .list(elements.map(Self.init(fromVault:)))
    case .object(let object):
      self = .map(Dictionary(object.members.map { ($0.name, Self(fromVault: $0.value)) }) { $1 })
    case .integer, .unsigned, .number:
      let text = json.text()
      // Go's `json.Number`: the fields stand for its methods, and the label is the text that a template prints.
      self = .record(["String": .string(text), "Int64": Self(json), "Float64": .number(json.number ?? 0)], label: text)
    }
  }

  /// The value of a `json.Number`; nil for anything else.
  var jsonNumber: TemplateValue? { if case .record(let fields, _?) = self { fields["Int64"] } else { nil } }
}

extension TemplateRun {
  private static let vaultBytesMax = 64 << 10

  /// `given` is a path, and the pairs `key=value` to write there.
  fileprivate mutating func queryVault(_ kind: TemplateQuery.Kind, _ given: [String]) throws(TemplateError) -> JSONValue
  {
    var query = TemplateQuery(kind, given[0].trimmed().trimmed { $0 == "/" })
    guard !query.name.isEmpty, query.name.utf8.count <= TemplateQuery.byteCountMax,
      given.reduce(0, { $0 + $1.utf8.count }) <= Self.vaultBytesMax
    else { throw TemplateError("invalid format") }
    guard query.isWrite else { return try lookUp(query, blocksIfEmpty: false) }
    var body: [String: JSONValue] = [:]
    for pair in given.dropFirst() where !pair.isEmpty {
      let parts = pair.utf8.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
      guard parts.count == 2 else { throw TemplateError("not k=v pair") }
      body[String(bytes: parts[0]).trimmed()] = .string(String(bytes: parts[1]).trimmed())
    }
    // For a write, `choice` holds the request body.
    query.choice = JSONValue.object(JSONObject(members: body.map { .init(name: $0.key, value: $0.value) }).sorted)
      .text()
    // Postpone a new write while any query is unanswered: its arguments may be placeholders, and a write cannot be
    // undone.
    let isKnown = try task().answer(query) != nil
    guard isKnown || unansweredQueries.isEmpty else { return .null }
    return try lookUp(query, blocksIfEmpty: false)
  }
}

extension TemplateQuery {
  /// Whether Vault answers this query.
  public var isVault: Bool { kind == .vaultToken || kind == .vaultRead || kind == .vaultList || isWrite }
  /// Whether the query sends `choice`, a JSON object, to Vault.
  public var isWrite: Bool { kind == .vaultWrite || kind == .vaultCertificate }
  /// Whether the query's result must stay out of errors and must not be stored in plaintext.
  public var isSecret: Bool {
    if kind == .consul { return name.hasPrefix("kv/") }
    return isVault || kind == .variable || kind == .file || kind == .identity || kind == .consulToken
  }
}
