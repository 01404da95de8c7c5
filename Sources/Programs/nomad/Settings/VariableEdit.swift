import Base
import Compose
import HTTP

/// A change by `nomad env`. The remembered files have it, but the checkouts' own files do not.
struct VariableEdit: Equatable {
  /// Nil if the variable was unset.
  var value: String?
  var files: [String]
  /// The `mark` of each value that it has replaced.
  var former: Set<String>
  /// Whether a checkout has brought the same value since, so that the files are in charge again.
  var isAdopted: Bool = false

  static func mark(_ value: String?) -> String { value.map(ApplicationSecrets.mark) ?? "unset" }
}

extension VariableEdit {
  init(_ json: JSONValue) {
    self.init(
      value: json["Value"]?.string, files: json.texts("Files"), former: Set(json.texts("Former")),
      isAdopted: json.flag("Adopted"))
  }

  func json(named name: String) -> JSONValue {
    [
      "Name": .string(name), "Value": value.map(JSONValue.string) ?? .null, "Files": JSONValue(texts: files),
      "Former": JSONValue(texts: former.sorted()), "Adopted": .bool(isAdopted),
    ]
  }
}

/// A checkout as it would be with the changes of `nomad env`. Where it still says what it said before, the change
/// counts. Where it says something new, it wins, but only after a question.
struct EditedCheckout {
  /// Those that go on after this release.
  private(set) var edits: [String: VariableEdit] = [:]
  /// By path in the checkout, the texts that are read instead of its files.
  private(set) var texts: [String: String] = [:]
  private(set) var environment: [String: String]
  /// The variables for which the checkout's value does not count.
  private(set) var overruled: [String] = []
  /// The variables whose change gives way.
  private(set) var lost: [String] = []

  init(_ inputs: PrivateInputs, on disk: ComposeHost) {
    environment = disk.environment
    for (name, given) in inputs.edits.sorted(by: { $0.key < $1.key }) where EnvFile.isSettable(name) {
      var files: [String: EnvFile] = [:]
      for path in given.files where !path.isYAML {
        files[path] = (texts[path] ?? Self.text(at: disk.path(ofKey: path), disk)).map(EnvFile.init)
      }
      let exported: String? = inputs.wiring?.referenced.contains(name) == true ? environment[name] : nil
      var said: Set<String> = Set(files.values.map { VariableEdit.mark($0.value(of: name)) })
      if let exported { said.insert(VariableEdit.mark(exported)) }
      var edit: VariableEdit = given
      if said.remove(VariableEdit.mark(edit.value)) != nil, said.isEmpty { edit.isAdopted = true }
      guard said.isSubset(of: edit.former) else {
        if !edit.isAdopted { lost.append(name) }
        continue
      }
      edits[name] = edit
      guard !said.isEmpty else { continue }
      overruled.append(name)
      if exported != nil { environment[name] = nil }
      for (path, file) in files { texts[path] = file.setting(name, to: edit.value) }
    }
  }

  /// Every deployer can write the record, so it changes no other kind of file.
  mutating func limit(to variableFiles: Set<String>) {
    texts = texts.filter { variableFiles.contains($0.key) }
    edits = edits.filter { !variableFiles.isDisjoint(with: $0.value.files) }
    overruled = overruled.filter { edits[$0] != nil }
  }

  /// Nor may it choose a file, an image or a build for this machine.
  func requireMereValues(_ wiring: VariableWiring) throws {
    guard let name: String = overruled.first(where: wiring.fixed.contains) else { return }
    throw ClientError(
      text: "\(name) was changed with 'nomad env', and now decides more than a value; write what you want into "
        + "\(edits[name]?.files.first ?? ".env"). 'nomad env -reveal' shows what runs".withoutControls())
  }

  /// The conversion reports a file that cannot be read.
  private static func text(at path: String, _ disk: ComposeHost) -> String? {
    guard case .file = disk.entry(path), let bytes: [UInt8] = disk.read(path) else { return nil }
    return try? String(saved: bytes)
  }
}
