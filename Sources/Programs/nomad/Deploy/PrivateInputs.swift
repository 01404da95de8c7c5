import Base
import Compose
import HTTP

/// What a release took from outside Git. Each version names its own by `number`, so a revert brings them back.
struct PrivateInputs: Equatable {
  /// Who has brought a file that Git does not have.
  struct Claim: Equatable {
    var hash: String
    /// See `Workplace.claimant`.
    var owners: Set<String>
    var isComposeFile: Bool
  }

  var number: Int64 = 0
  /// The texts of the files of variables and of secrets, by their paths in the checkout.
  var texts: [String: String] = [:]
  /// The names of the variables that had a value.
  var variables: [String] = []
  /// The `ApplicationSecrets.mark` of each setting that came from the shell.
  var exported: [String: String] = [:]
  /// By path in the checkout.
  var claims: [String: Claim] = [:]
  /// By variable, what `nomad env` has changed in `texts`.
  var edits: [String: VariableEdit] = [:]
  /// Nil in the records of former versions.
  var wiring: VariableWiring?

  init() {}

  init(_ json: JSONValue) {
    (number, variables) = (json.integer("Number"), json.texts("Variables"))
    for row in json.rows("Texts") { texts[row.text("Path")] = row.text("Text") }
    for row in json.rows("Exported") { exported[row.text("Name")] = row.text("Mark") }
    for row in json.rows("Edits") { edits[row.text("Name")] = VariableEdit(row) }
    if let stored: JSONValue = json["Wiring"], !stored.isNull { wiring = VariableWiring(stored) }
    for row in json.rows("Claims") {
      claims[row.text("Path")] = Claim(
        hash: row.text("Hash"), owners: Set(row.texts("Owners")), isComposeFile: row.flag("Compose"))
    }
  }

  var json: JSONValue {
    let files = texts.sorted { $0.key < $1.key }.map { ["Path": .string($0), "Text": .string($1)] as JSONValue }
    let rows = claims.sorted { $0.key < $1.key }.map { path, claim -> JSONValue in
      [
        "Path": .string(path), "Hash": .string(claim.hash), "Owners": JSONValue(texts: claim.owners.sorted()),
        "Compose": .bool(claim.isComposeFile),
      ]
    }
    let marks = exported.sorted { $0.key < $1.key }.map { ["Name": .string($0), "Mark": .string($1)] as JSONValue }
    let changes: [JSONValue] = edits.sorted { $0.key < $1.key }.map { $0.value.json(named: $0.key) }
    let routes: JSONValue = wiring?.json ?? .null
    return [
      "Number": .integer(number), "Variables": JSONValue(texts: variables), "Texts": .array(files),
      "Claims": .array(rows), "Exported": .array(marks), "Edits": .array(changes), "Wiring": routes,
    ]
  }

  /// With the number of the `known` inputs that are the same, or else with a new one.
  func numbered(among known: [PrivateInputs]) -> PrivateInputs {
    var result = self
    for other in known {
      result.number = other.number
      if result == other { return result }
    }
    result.number = (known.map(\.number).filter { $0 < .max }.max() ?? 0) + 1
    return result
  }
}

/// A file that Git does not have belongs to the checkout that has brought it. Another checkout, whose copy is usually
/// one for development, neither changes nor drops it without a yes. A pipeline has no such copies.
struct FileClaims {
  private(set) var claims: [String: PrivateInputs.Claim] = [:]
  private(set) var losses: [DeployLoss] = []
  /// The secret variables that a file had a value for, and now leaves empty.
  private(set) var blanked: [String] = []
  private let application: Application
  private let former: PrivateInputs
  private let workplace: Workplace
  private let running: RunningApplication

  /// `local` has the texts of the files that were read here, and `own` the paths of those that Git does not have.
  init(
    of application: Application, local: [String: String], own: Set<String>, after former: PrivateInputs,
    _ workplace: Workplace, _ running: RunningApplication
  ) {
    (self.application, self.former, self.workplace, self.running) = (application, former, workplace, running)
    for (path, text) in local.sorted(by: { $0.key < $1.key }) where own.contains(path) { bring(path, text) }
    for (path, claim) in former.claims.sorted(by: { $0.key < $1.key }) where local[path] == nil { lack(path, claim) }
  }

  private mutating func lack(_ path: String, _ claim: PrivateInputs.Claim) {
    if application.rememberedFiles.contains(path) || application.isSent("./" + path) {
      claims[path] = claim
    } else if !claim.owners.contains(workplace.claimant),
      application.bundles.contains(where: { ("./" + path).hasPrefix($0.source + "/") })
    {
      // The running version has it as a template.
      losses.append(.init(name: path, text: "\(path), which another checkout has brought, would be dropped"))
    } else if claim.isComposeFile, !claim.owners.contains(workplace.claimant) {
      losses.append(.init(name: path, text: "the settings of \(path), which Git does not have, would be dropped"))
    }
  }

  private mutating func bring(_ path: String, _ text: String) {
    let isRead = application.files.contains(path)
    guard isRead || application.isSent("./" + path) else { return }
    let (me, old) = (workplace.claimant, former.claims[path])
    var claim = PrivateInputs.Claim(
      hash: String(ApplicationSecrets.hash(text).prefix(16)), owners: [me], isComposeFile: isRead && path.isYAML)
    guard claim.hash != old?.hash else { return claims[path] = old }
    let loss = claim.isComposeFile && old == nil ? addition(of: path) : replacement(of: path, by: text, isRead: isRead)
    if loss == nil { claim.owners.formUnion(old?.owners ?? []) }
    claims[path] = claim
    let isForeign = old.map { !$0.owners.contains(me) } ?? claim.isComposeFile
    if let loss, isForeign, !workplace.isPipeline { losses.append(loss) }
  }

  /// Compose merges an override without being asked.
  private func addition(of path: String) -> DeployLoss? {
    let isUnasked = application.files.first(where: \.isYAML) != path && !application.inputs.paths.contains(path)
    guard isUnasked, running.origin.inputsNumber != nil, running.origin.identity.place != workplace.identity.place
    else { return nil }
    return DeployLoss(name: path, text: "\(path), which neither Git nor the last release has, would override settings")
  }

  /// Nil if the new text only adds variables, or changes secrets, which have owners of their own.
  private mutating func replacement(of path: String, by text: String, isRead: Bool) -> DeployLoss? {
    let sentence = "\(path), which another checkout has brought, would be replaced by this one's"
    guard application.inputs.uncommitted.texts[path] != nil else {
      let folder = isRead ? nil : application.mounts.first { $0.label == nil && $0.encloses("./" + path) }?.source
      return DeployLoss(name: folder.map { String($0.dropFirst(2)) } ?? path, text: sentence)
    }
    guard isRead else { return nil }
    let tasks = running.current?.taskGroups.flatMap(\.tasks) ?? []
    let used = Set(former.variables + tasks.flatMap { $0.env.object?.members.map(\.name) ?? [] })
    let new = ComposeOutline.assignments(in: text)
    let changed = ComposeOutline.assignments(in: former.texts[path] ?? "").values.filter { old in
      used.contains(old.name) && workplace.host.environment[old.name] == nil
        && new[old.name]?.value ?? "" != old.value
    }
    blanked += changed.filter { new[$0.name]?.isBlankSecret == true }.map(\.name)
    let names = changed.filter { !$0.isSecret }.map(\.name).sorted()
    return names.isEmpty ? nil : DeployLoss(name: path, text: sentence + ", changing " + names.joined(separator: ", "))
  }
}
