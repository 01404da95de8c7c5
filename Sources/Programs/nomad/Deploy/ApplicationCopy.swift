import Base
import Compose
import HTTP
import History

/// Where a copy of an application gets its settings, and that it does not get another's secrets by accident.
enum ApplicationCopy {
  /// The value of `-lose` that accepts shared secrets.
  static let lossName: String = "secrecy"

  /// The application that `-from` names.
  static func source(for name: String, _ client: APIClient, _ call: Invocation) throws -> RunningApplication? {
    guard let other: String = call.flags.ifGiven(.from, call.flags.string) else { return nil }
    guard call.flags.isGiven(.name), other != name, !other.isEmpty, !call.flags.isGiven(.envFile) else {
      throw ClientError(text: "-from takes an application, and goes with another -name and without -env-file")
    }
    let source: RunningApplication = try RunningApplication.read(other, withSecrets: true, client)
    guard source.current?.definition.isCompose == true else {
      throw ClientError(text: "there is no Compose application \(other.quoted); 'nomad status' lists the names")
    }
    return source
  }

  /// The source's files, with the values that it has from a shell or from `nomad var set`.
  static func files(of source: RunningApplication) -> [String: String] {
    var texts: [String: String] = source.privateInputs.texts
    guard let wiring: VariableWiring = source.privateInputs.wiring else { return texts }
    let files: [String: EnvFile] = texts.mapValues(EnvFile.init)
    var changes: [String: [String: String?]] = [:]
    for (name, value) in source.variableValues() {
      for path in wiring.files(of: name, in: files) {
        // A line that is made from other variables stays so, as it may have the application's name in it.
        if let own: String = files[path]?.value(of: name), own == value || own.contains("$") { continue }
        changes[path, default: [:]][name] = value
      }
    }
    for (path, values) in changes { texts[path] = (files[path] ?? EnvFile("")).setting(values) }
    return texts
  }

  /// The loss if a copy would get passwords that are not committed, and that another application has. A new copy
  /// may have those of its `source`.
  static func sharing(
    by application: Application, _ running: RunningApplication, from source: RunningApplication?, _ client: APIClient
  ) throws -> DeployLoss? {
    guard application.isCompose, application.hasGivenName || running.current == nil else { return nil }
    let secrets: ApplicationSecrets = application.secrets
    // An application that runs already is no new copy, whatever the command says.
    let inherited: [String] = running.current == nil ? source.map { Array($0.variable.items.values) } ?? [] : []
    let granted: Set<String> = Set(running.variable.items.values).union(inherited)
    let new: [String: String] = secrets.chosen.compactMapValues { item in
      let isPrivate: Bool = secrets.owners[item]?.contains(ApplicationSecrets.everybody) == false
      return secrets.items[item].flatMap { isPrivate && !granted.contains($0) ? $0 : nil }
    }
    guard !new.isEmpty else { return nil }
    var reader: APIClient = client
    reader.namespace = "*"
    let listing = ApplicationRecord.listing
    for stub in try reader.list(listing.path, listing.query, of: VariableView.self) {
      let name: String = String(stub.path.trimmingPrefix(DeployRecordPath.prefix))
      reader.namespace = stub.json.text("Namespace")
      do {
        let values: Set<String> = Set(try GuardedVariable(reading: "nomad/jobs/" + name, reader).items.values)
        let shared: [String] = new.filter { values.contains($0.value) }.keys.sorted()
        guard !shared.isEmpty else { continue }
        // Without -name, it is a copy only if it has the other's repository or folder. Others may share a key.
        let record: ApplicationRecord = try ApplicationRecord(of: name, reader)
        let identity: CheckoutIdentity = application.origin.identity
        let isRelated: Bool =
          ReleaseOrigin(stored: record.amendment.origin)?.identity.hasSameRepository(as: identity) == true
          || record.secretOwners.values.contains { $0.contains(identity.place) }
        guard application.hasGivenName || isRelated else { continue }
        let text: String = "\(running.name) would get the \(shared.joined(separator: ", ")) of \(name)"
        return DeployLoss(name: lossName, text: text)
      } catch let error as ClientError where error.isPermissionDenied {
        continue
      }
    }
    return nil
  }
}
