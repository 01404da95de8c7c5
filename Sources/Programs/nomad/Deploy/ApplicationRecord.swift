import Archive
import Base
import HTTP
import History

/// A variable that is written only if nobody else has since it was read.
struct GuardedVariable {
  let path: String
  private(set) var items: [String: String] = [:]
  /// "0" if the variable does not exist.
  private var index = "0"

  init(path: String, items: [String: String] = [:]) {
    self.path = path
    self.items = items
    index = items.isEmpty ? "0" : "1"
  }

  init(reading path: String, _ client: APIClient) throws {
    self.path = path
    guard let stored = try client.getIfPresent("/v1/var/" + path, as: VariableView.self) else { return }
    items = stored.items.json.textsByName
    index = stored.modifyIndex
  }

  var exists: Bool { index != "0" }

  /// Returns false, and writes nothing, if the variable has been changed by somebody else.
  mutating func write(_ wanted: [String: String], _ client: APIClient) throws -> Bool {
    guard wanted != items else { return true }
    let body: RequestBody<VariableField> = [.path: .string(path), .items: JSONValue(textsByName: wanted)]
    let response = try client.sendUnchecked("PUT", "/v1/var/" + path, [("cas", index)], body: body.bytes)
    if response.status == 409 { return false }
    guard response.status == 200 else { throw ClientError(text: "cannot write \(path): \(ClientError(response).text)") }
    index = try client.json(response).as(VariableView.self).modifyIndex
    items = wanted
    return true
  }
}

/// What `nomad deploy` remembers of an application, so that every checkout releases the same one. It is a variable: the
/// job's `meta` would show secrets, restart every group when it changes, and be gone while the data is still there.
///
/// Every deployer of the namespace can write it, and the next deploy may run with far more rights. So it holds only
/// values; see `ComposeHost.remembered`. What has to follow a revert is in `ReleaseOrigin`.
struct ApplicationRecord {
  /// What the last release was made from.
  struct Inputs {
    /// The Compose files, or the job file.
    var paths: [String] = []
    /// The values of `-host`. This and `repository` count only for a version without a `ReleaseOrigin`.
    var hosts: [String] = []
    var uncommitted = PrivateInputs()
    /// See `CheckoutIdentity.repository`.
    var repository = ""
    /// By image.
    var digests: [String: String] = [:]
    /// The paths that each image declares as a `VOLUME`, by its name.
    var imageVolumes: [String: [String]] = [:]
    /// The hashes of the notes that were shown.
    var notes: [String] = []
    /// See `ComposeConversion.composeVolumes`.
    var composeVolumes: [String: String] = [:]
    var mountChoices: MountChoices = MountChoices()
    /// See `ComposeRunning.proxyRules`.
    var proxyRules: [String: String] = [:]
  }

  var inputs = Inputs()
  /// Those of the latest releases, to which the job may be reverted. The last ones are dropped if they do not fit.
  var recentInputs: [PrivateInputs] = []
  /// The names of the volumes that any release has mounted.
  var volumes: [String] = []
  /// For each item of the job's variable, the `ApplicationSecrets.mark` of the value that the files had for it.
  var secretOrigins: [String: String] = [:]
  /// For each item of the job's variable, who may replace it without a question: the places of checkouts, the tokens of
  /// pipelines, or `ApplicationSecrets.everybody`.
  var secretOwners: [String: Set<String>] = [:]
  /// By label, the source of each volume that any release has mounted, so that no other source gets its data.
  var sources: [String: String] = [:]
  /// The last deploy's `ReleaseOrigin`, which outlasts the job. A deploy that leaves the job as it is makes no version,
  /// and so adds the job's index.
  var amendment: (index: Int64, origin: String) = (0, "")
  /// See `FileBundle`. It is empty until a deploy has chosen one.
  var salt: String = ""
  private(set) var variable: GuardedVariable
  /// The items as they were read, unpacked.
  private let former: [String: String]

  /// The item that names the volumes into which a deploy is copying. It stands beside `items`, which never have it.
  static let copyingItem: String = "copying"
  var unfinishedCopies: [String] { (variable.items[Self.copyingItem] ?? "").split(separator: "\n").map(String.init) }

  /// The only item of a record that would not fit into a variable: its items as JSON, with gzip and Base64.
  private static let packedItem = "packed"
  private static let unpackedBytesMax = 4 << 20
  /// As many as a job keeps versions by default.
  private static let recentInputsMax = 6

  init(of job: String, _ client: APIClient) throws {
    self.init(try GuardedVariable(reading: DeployRecordPath.of(job), client))
  }

  /// The request that lists the records of a namespace.
  static let listing: (path: String, query: [Parameter]) = ("/v1/vars", [("prefix", DeployRecordPath.prefix)])

  /// The records of other applications, whether or not they still have a job. A token sees only those that it may
  /// read. `isWanted` gets the path of each record.
  static func all(otherThan job: String, _ client: APIClient, where isWanted: (String) -> Bool = { _ in true }) throws
    -> [Self]
  {
    do {
      let paths: [String] = try client.list(listing.path, listing.query, of: VariableView.self).map(\.path)
      let others: [String] = paths.filter { $0 != DeployRecordPath.of(job) && isWanted($0) }
      return try others.map { Self(try GuardedVariable(reading: $0, client)) }
    } catch let error as ClientError where error.isPermissionDenied {
      return []
    }
  }

  /// The volumes that those have recorded.
  static func volumes(ofOthersThan job: String, _ client: APIClient, where isWanted: (String) -> Bool = { _ in true })
    throws -> Set<String>
  {
    Set(try all(otherThan: job, client, where: isWanted).flatMap(\.volumes))
  }

  init(_ stored: GuardedVariable) {
    func lines(_ text: String?) -> [String] { (text ?? "").split(separator: "\n").map(String.init) }
    let items = Self.unpacked(stored.items)
    func map(_ prefix: String) -> [String: String] {
      var result: [String: String] = [:]
      for (key, text) in items where key.hasPrefix(prefix) { result[String(key.dropFirst(prefix.count))] = text }
      return result
    }
    (variable, former) = (stored, items)
    // Every deployer can write anything here, and that must not lock the others out.
    func parsed(_ text: String) -> PrivateInputs { PrivateInputs((try? JSONValue(parsing: Array(text.utf8))) ?? .null) }
    var latest = parsed(items["inputs", default: ""])
    // Stored records may have the latest texts and names as items of their own.
    latest.texts.merge(map("file:")) { _, own in own }
    latest.variables += lines(items["variables"])
    inputs = Inputs(
      paths: lines(items["paths"]), hosts: lines(items["hosts"]), uncommitted: latest,
      repository: items["repository", default: ""], digests: map("image:"),
      imageVolumes: map("declares:").mapValues(lines), notes: lines(items["notes"]), composeVolumes: map("compose:"))
    inputs.mountChoices = MountChoices(
      copied: Set(lines(items["copied"])), kept: Set(lines(items["kept"])), accepted: Set(lines(items["accepted"])))
    inputs.proxyRules = map("proxy:")
    salt = items["salt", default: ""]
    recentInputs = [latest] + map("inputs:").values.map(parsed).sorted { $0.number > $1.number }
    volumes = lines(items["volumes"])
    secretOrigins = map("secret:").mapValues { String($0.prefix(ApplicationSecrets.markLength)) }
    secretOwners = map("owners:").mapValues { Set(lines($0)) }
    sources = map("source:")
    amendment = (Int64(items["origin-index", default: ""]) ?? 0, items["origin", default: ""])
  }

  /// The items to store. Those that a later version has added stay as they are.
  var items: [String: String] {
    let latest = inputs.uncommitted
    let maps = [
      "file:": [:], "image:": inputs.digests, "secret:": secretOrigins, "source:": sources,
      "owners:": secretOwners.mapValues { $0.sorted().joined(separator: "\n") }, "inputs:": [:],
      "declares:": inputs.imageVolumes.mapValues { $0.joined(separator: "\n") }, "compose:": inputs.composeVolumes,
      "proxy:": inputs.proxyRules,
    ]
    var items = former.filter { item in item.key != "variables" && !maps.keys.contains { item.key.hasPrefix($0) } }
    items[Self.copyingItem] = nil
    for (prefix, map) in maps {
      for (key, text) in map { items[prefix + key] = text }
    }
    let lists = [
      "paths": inputs.paths, "hosts": inputs.hosts, "notes": inputs.notes,
      "volumes": volumes, "repository": [inputs.repository], "origin": [amendment.origin],
      "origin-index": ["\(amendment.index)"], "inputs": [latest.json.text()], "salt": [salt],
      "copied": inputs.mountChoices.copied.sorted(), "kept": inputs.mountChoices.kept.sorted(),
      "accepted": inputs.mountChoices.accepted.sorted(),
    ]
    items.merge(lists.mapValues { $0.joined(separator: "\n") }) { _, new in new }
    var numbers: Set = [latest.number]
    var recent = recentInputs.filter { numbers.insert($0.number).inserted }.prefix(Self.recentInputsMax - 1)
      .map { ("inputs:\($0.number)", $0.json.text()) }
    while true {
      let packed = Self.packed(items.merging(recent) { _, new in new })
      if packed.byteCount <= ApplicationSecrets.variableBytesMax || recent.popLast() == nil { return packed }
    }
  }

  private static func packed(_ items: [String: String]) -> [String: String] {
    guard items.byteCount > ApplicationSecrets.variableBytesMax,
      case let text = Array(JSONValue(textsByName: items).text().utf8), text.count <= unpackedBytesMax,
      let bytes = Gzip.compress([text])
    else { return items }
    return [packedItem: Base64.encode(bytes.bytes)]
  }

  /// Every deployer can write anything here, and that must not lock the others out. So what cannot be unpacked counts
  /// as no record.
  private static func unpacked(_ items: [String: String]) -> [String: String] {
    guard let packed = items[packedItem] else { return items }
    var text = Spool()
    do {
      try Gzip.expand(Spool(Base64.decode(packed)), limit: unpackedBytesMax) { text.append($0) }
      return try JSONValue(parsing: text.inMemory).textsByName
    } catch {
      return [:]
    }
  }

  /// Returns false if somebody else has written the record since it was read.
  mutating func write(_ client: APIClient) throws -> Bool { try variable.write(items, client) }
}

extension ClientError {
  static let overtaken = ClientError(
    text: "somebody else has changed the application meanwhile, and that change goes on; then repeat the command")
}

extension APIClient {
  /// Nil for the status 404.
  func getIfPresent<View: APIView>(_ path: String, _ query: [Parameter] = [], as type: View.Type) throws -> View? {
    let response = try sendUnchecked("GET", path, query)
    if response.status == 404 { return nil }
    guard response.status == 200 else { throw ClientError(response) }
    return try json(response).as(type)
  }

  /// The namespace's jobs in full, except one and those that other jobs have launched.
  func jobs(otherThan id: String) throws -> [JobView] {
    try list("/v1/jobs", of: JobView.self).filter { $0.id != id && $0.parentID.isEmpty }
      .compactMap { try getIfPresent("/v1/job/" + $0.id.percentEncoded(), as: JobView.self) }
  }
}

extension JSONValue {
  init(textsByName texts: [String: String]) {
    self = .object(JSONObject(members: texts.map { .init(name: $0.key, value: .string($0.value)) }).sorted)
  }

  fileprivate var textsByName: [String: String] {
    Dictionary((object?.members ?? []).map { ($0.name, $0.value.string ?? "") }) { first, _ in first }
  }
}
