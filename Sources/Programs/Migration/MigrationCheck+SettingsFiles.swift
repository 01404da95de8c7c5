import Base
import Configuration

/// A parsed configuration file.
struct SettingsFile {
  var file: RepositoryFile
  /// One document for each way through a template's conditions.
  var variants: [Block]

  /// Whether this is an agent's main file, and not one that agents share.
  var hasRole: Bool { variants.contains(where: \.enablesRole) }
}

/// Finds the agents' files in a repository, and which of them belong together.
extension MigrationCheck {
  private static let product: TextSearch = "(?i)nomad|consul|vault"
  /// Programs that have `consul` and `vault` blocks of their own.
  private static let companion: TextSearch = "consul.template|vault.agent|envconsul|autoscaler"

  /// Adds the file to `settingsFiles` if it configures an agent of Nomad.
  mutating func readSettings(_ file: RepositoryFile) {
    // Packer's files build the hosts, and are often named after Nomad.
    guard !file.name.contains(".pkr") else { return }
    let outlines = TemplateOutline.all(of: file, placeholders)
    let nearPath = (file.folders.suffix(2) + [file.name]).joined(separator: "/")
    let owner = Self.product.all(in: nearPath).last?[0].lowercased()
    var found = SettingsFile(file: file, variants: [])
    for outline in outlines {
      do {
        let document = try Block(parsing: Array(outline.text.utf8), path: file.path)
        found.variants.append(outline.text == file.text ? document : document.mergingRepeats)
      } catch {
        guard file.kind == .agent || owner == "nomad" && file.path.contains(".hcl") else { continue }
        report.add(.unchecked, file.path, "Cannot be read; check the file that the agent gets: \(error)")
      }
    }
    guard Self.isForNomad(found, owner: owner) else { return }
    settingsFiles.append(found)
    for outline in outlines { reportOmissions(of: outline, in: file) }
  }

  /// The less else speaks for a file, the more of its keys must be known. `owner` is the product that its path names.
  private static func isForNomad(_ found: SettingsFile, owner: String?) -> Bool {
    guard let document = found.variants.first else { return false }
    let known = AgentConfiguration.shareOfKnownKeys(in: document)
    if found.hasRole { return known > 0.5 }
    if companion.matches(found.file.path) { return false }
    if owner == "nomad" { return known > 0.6 }
    // Consul and Vault have many of the same keys, but none of these blocks.
    let hasOwnBlock = document.items.contains {
      ["client", "server", "plugin", "keyring", "consul", "vault"].contains($0.key) && $0.value.asBlock != nil
    }
    return hasOwnBlock ? known > 0.75 : known == 1 && owner == nil
  }

  /// Checks each agent once for each way through its templates.
  mutating func checkSettingsFiles() {
    for group in filesByAgent {
      let main = group[0].file
      let files = group.sorted { $0.file.name < $1.file.name }
      for variant in 0..<(files.map(\.variants.count).max() ?? 0) {
        var documents = files.map { $0.variants[min(variant, $0.variants.count - 1)] }
        if !documents.contains(where: \.enablesRole) { documents.append(Self.bothRoles) }
        for warning in checkAgent(main.path, documents) { note(warning, of: main.path) }
      }
      for each in files { report.add(.works, each.file.path, "Agent configuration") }
    }
  }

  /// Each file with a role is one agent. Any other file belongs to the agents that are nearest: in the same script,
  /// or else in the folder tree.
  private var filesByAgent: [[SettingsFile]] {
    let mains = settingsFiles.filter(\.hasRole)
    var groups = mains.map { [$0] }
    for part in settingsFiles where !part.hasRole {
      let nearness = mains.map { main in
        zip(main.file.folders + [main.file.name], part.file.folders + [part.file.name]).prefix { $0 == $1 }.count
      }
      let hasBlocks = part.variants[0].items.contains { $0.value.asBlock != nil }
      // Far from any agent, a file with a few plain keys such as `datacenter` rather holds a job's variables.
      guard hasBlocks || nearness.contains(where: { $0 + 2 >= part.file.folders.count }) else { continue }
      if groups.isEmpty { groups = [[]] }
      for index in groups.indices where mains.isEmpty || nearness[index] == nearness.max() {
        groups[index].append(part)
      }
    }
    return groups
  }

  /// For files that leave the role to the command line.
  private static var bothRoles: Block {
    func item(_ key: String, _ kind: ConfigurationValue.Kind) -> Block.Item {
      Block.Item(key: key, place: .developmentMode, value: ConfigurationValue(kind, at: .developmentMode))
    }
    return Block(items: ["server", "client"].map { item($0, .block(Block(items: [item("enabled", .boolean(true))]))) })
  }
}

extension Block {
  fileprivate var enablesRole: Bool {
    items.filter { ["client", "server"].contains($0.key) }.flatMap { $0.value.asBlock?.items ?? [] }
      .contains { $0.key == "enabled" && $0.value.flag != false }
  }
}
