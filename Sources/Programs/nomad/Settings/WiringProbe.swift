import Base
import Compose
import HTTP

/// Finds the `VariableWiring` by experiment: it converts the files again with marked values, and looks where those
/// arrive. So it follows every rule of the conversion without repeating one.
struct WiringProbe {
  /// The release itself.
  let conversion: ComposeConversion
  let job: JobView
  /// By secret, the item that `job` reads.
  let items: [String: String]
  /// By path in the checkout, the files of variables.
  let texts: [String: String]
  let host: ComposeHost
  let convert: (ComposeHost) throws -> (conversion: ComposeConversion, job: JSONObject)

  /// One conversion is enough, unless some variables are fixed. Those that are left untried count as fixed too.
  private static let conversionsMax: Int = 64
  /// With a file's path, it stands for a new line of that file.
  private static let newLine: String = "/"

  func wiring(referenced: Set<String>) -> VariableWiring {
    var wiring: VariableWiring = VariableWiring()
    wiring.referenced = referenced
    wiring.readers = texts.mapValues { _ in [] }
    if !referenced.isEmpty { wiring.readers[".env"] = [] }
    let all: Set<String> = referenced.union(texts.values.flatMap { EnvFile($0).names })
    let names: [String] = all.filter(EnvFile.isSettable).sorted()
    // A marked line would hide that it is made from another variable, so that one is tried alone.
    let parts: [String] = names.filter { name in
      referenced.contains(name) && texts.values.contains { $0.includes("$" + name) || $0.includes("${" + name) }
    }
    let plain: [String] = texts.keys.sorted().map { Self.newLine + $0 } + names.filter { !referenced.contains($0) }
    var open: [[String]] = [plain + names.filter { referenced.contains($0) && !parts.contains($0) }]
    open += parts.map { [$0] }
    for _ in 0..<Self.conversionsMax where !open.isEmpty {
      let group: [String] = open.removeFirst()
      if group.isEmpty || follow(group, into: &wiring) { continue }
      if group.count == 1 {
        wiring.fixed.insert(group[0])
      } else {
        let middle: Int = group.count > plain.count && group.first == plain.first ? plain.count : group.count / 2
        open += [Array(group[..<middle]), Array(group[middle...])]
      }
    }
    wiring.fixed.formUnion(open.joined())
    return wiring
  }

  /// Returns false, and adds nothing, if these variables change more than their own values.
  private func follow(_ names: [String], into wiring: inout VariableWiring) -> Bool {
    let parsed: [String: EnvFile] = texts.mapValues(EnvFile.init)
    var changes: [String: [String: String?]] = [:]
    var marks: [String: String] = [:]
    var host: ComposeHost = host
    for (number, name) in names.enumerated() {
      let isNew: Bool = name.hasPrefix(Self.newLine)
      let files: [String] = isNew ? [String(name.dropFirst())] : wiring.files(of: name, in: parsed)
      let former: String? = files.lazy.compactMap { parsed[$0]?.value(of: name) }.first
      // The former value stays in it, because the conversion looks for the names of services there.
      let mark: String = (former ?? host.environment[name] ?? "") + " probe \(number)."
      marks[mark] = name
      if wiring.referenced.contains(name) { host.environment[name] = nil }
      for path in files { changes[path, default: [:]][isNew ? "NOMADD_PROBE_\(number)" : name] = mark }
    }
    var edited: [String: String] = [:]
    for (path, values) in changes { edited[path] = (parsed[path] ?? EnvFile("")).setting(values) }
    let machine: ComposeHost = self.host
    host.read = { [edited] path in edited[machine.key(of: path)].map { Array($0.utf8) } ?? machine.read(path) }
    host.remembered = { [edited] path in edited[machine.key(of: path)] ?? machine.remembered(path) }
    host.secretItem = { [items] name, _ in items[name] ?? name }
    // A marked value that is refused is an answer too: it stands where not every text may.
    guard let probe = try? convert(host), probe.conversion.builds == conversion.builds,
      probe.conversion.volumes == conversion.volumes,
      Self.withoutEnvironments(.object(probe.job)) == Self.withoutEnvironments(job.json)
    else { return false }

    let slots: [String: String] = JobView(json: .object(probe.job)).environmentSlots
    let slotsByText: [String?: [String]] = Dictionary(grouping: slots.keys) { slots[$0] }
    var expected: [String: String] = job.environmentSlots
    var found: VariableWiring = wiring
    for secret in probe.conversion.secrets {
      if let name: String = marks[secret.value] {
        let reference: String = SecretReferences.reference(to: items[secret.name] ?? secret.name)
        let own: [String] = slotsByText[reference]?.sorted() ?? []
        for slot in own { expected[slot] = reference }
        if name.hasPrefix(Self.newLine) {
          found.readers[String(name.dropFirst())] = own.map { String($0[...($0.lastIndex(of: "/") ?? $0.startIndex)]) }
        } else if found.routes.updateValue(.init(secret: secret.name, slots: own), forKey: name) != nil {
          return false
        }
      } else if let path: String = edited.filter({ $0.value == secret.value }).keys.min() {
        found.mounted[path] = secret.name
      } else if !conversion.secrets.contains(where: { $0.name == secret.name && $0.value == secret.value }) {
        return false
      }
    }
    guard slots == expected else { return false }
    wiring = found
    return true
  }

  private static func withoutEnvironments(_ job: JSONValue) -> JSONValue {
    job.changingEach("TaskGroups") { group in group.changingEach("Tasks") { $0.without("Env", "Secrets") } }
  }
}

extension ComposeHost {
  /// The path under which the cluster remembers a file.
  func key(of path: String) -> String { String(path.trimmingPrefix(directory + "/")) }
  func path(ofKey key: String) -> String { key.hasPrefix("/") ? key : directory + "/" + key }
}
