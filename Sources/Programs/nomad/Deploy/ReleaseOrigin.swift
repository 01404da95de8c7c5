import Base
import Compose
import HTTP

/// What a version of a job was made from, as far as the job itself does not say it.
///
/// It is the `Inputs` of the version's `Release`. There it changes no task, as a key of `meta` would, and the servers
/// copy it in a revert, a scaling and a restart.
struct ReleaseOrigin: Equatable {
  /// The values of `-host`.
  var hosts: [String] = []
  var identity = CheckoutIdentity()
  /// Without their `files`.
  var mounts: Set<ComposeMount> = []
  /// See `PrivateInputs.number`.
  var inputsNumber: Int64?

  /// 0.2.0 has stored the text after this, in the deploy's record and as a line of a version's variables.
  private static let prefix = "# nomad deploy: "

  init() {}

  /// Nil if nothing is stored.
  init?(stored: String) {
    let line: Substring? = stored.split(separator: "\n").first { $0.hasPrefix(Self.prefix) }
    guard let json = try? JSONValue(parsing: Array((line?.trimmingPrefix(Self.prefix) ?? stored[...]).utf8)),
      json["Hosts"] != nil
    else { return nil }
    hosts = json.texts("Hosts")
    identity = CheckoutIdentity(
      repository: json.text("Repository"), firstCommit: json.text("FirstCommit"), place: json.text("Place"))
    inputsNumber = json["Inputs"]?.integer
    for row in json.rows("Mounts") {
      var mount = ComposeMount(service: row.text("Service"), target: row.text("Target"))
      (mount.source, mount.isReadOnly, mount.label) = (row.text("Source"), row.flag("ReadOnly"), row["Label"]?.string)
      mounts.insert(mount)
    }
  }

  /// As it is stored.
  var text: String {
    let rows = mounts.sorted { ($0.service, $0.target) < ($1.service, $1.target) }.map { mount -> JSONValue in
      [
        "Service": .string(mount.service), "Target": .string(mount.target), "Source": .string(mount.source),
        "ReadOnly": .bool(mount.isReadOnly), "Label": mount.label.map(JSONValue.string) ?? .null,
      ]
    }
    let json: JSONValue = [
      "Hosts": JSONValue(texts: hosts), "Repository": .string(identity.repository),
      "FirstCommit": .string(identity.firstCommit), "Place": .string(identity.place), "Mounts": .array(rows),
      "Inputs": inputsNumber.map(JSONValue.integer) ?? .null,
    ]
    return json.text()
  }
}

/// What tells one checkout, and one repository, from another. Each text is empty if unknown.
struct CheckoutIdentity: Equatable {
  /// The remote's `owner/name` and the folder in it, which are the same in every clone.
  var repository = ""
  /// The first commit of the history, and the folder.
  var firstCommit = ""
  /// A hash of the machine, the user and the folder. An archive has none.
  var place = ""

  /// Nil if too little is known.
  func hasSameRepository(as other: Self) -> Bool? {
    if !repository.isEmpty, !other.repository.isEmpty { return repository == other.repository }
    if !place.isEmpty, place == other.place { return true }
    return firstCommit.isEmpty || other.firstCommit.isEmpty ? nil : firstCommit == other.firstCommit
  }
}

extension JSONValue {
  init(texts: [String]) { self = .array(texts.map(JSONValue.string)) }
}
