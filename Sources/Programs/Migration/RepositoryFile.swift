import Base
import Configuration
import Descriptors
import Glibc

/// A text file in the folder that is checked, or a document inside of one.
struct RepositoryFile {
  /// What the content looks like. Names say little: jobs, policies and Consul's settings all end in `.hcl`.
  enum Kind {
    case job, jobInJSON, policy, volume
    /// It enables a server or a client.
    case agent
    /// It has a key that agents have, but may be another program's.
    case settings
  }

  var path: String
  var text: String

  private static let bytesMax = 4 << 20
  private static let skippedFolders: Set = [".git/", ".terraform/", ".terragrunt-cache/", ".venv/", "node_modules/"]
  private static let prose: TextSearch = #"(?i)\.(mdx?|markdown|rst|adoc|org|html|log|patch|diff|tfstate|bats)$"#
  private static let script: TextSearch = #"\.(sh|bash|tf|ya?ml)(\.\w+)?$|Vagrantfile$|user[-_]?data"#
  private static let scriptContent: TextSearch = #"^#!.*sh\b|(?m:^(#cloud-config|write_files:))"#
  private static let heredoc: TextSearch = #"<<[-~]? ?['"]?(\w+)"#
  private static let blockScalar: TextSearch = #": *\|[-+]?\s*$"#

  private static let signs: [(kind: Kind, searches: [TextSearch])] = [
    (.job, [#"(?m)^\s*job\s+[^=\s].*\{"#, #"\b(group|task)\b"#]),
    (.job, [#"^\s*\{\s*"job"\s*:"#, #""task"\s*:"#]),
    (.jobInJSON, [#"^\s*\{"#, #""TaskGroups"\s*:\s*\["#]),
    (.agent, [#"(?m)(^|[{,])\s*"?(client|server)"?\s*[=:]?[\s\[]*\{([^{}]|\{\{.*\}\})*\benabled"?\s*[=:]"#]),
    (
      .policy,
      [
        #"(?m)^((namespace|host_volume|node_pool) +".*"|node|agent|operator|plugin|quota) *\{"#,
        #"\b(policy|capabilities)\s*="#,
      ]
    ),
    (.volume, [#"(?m)^type\s*=\s*"(csi|host)""#]),
    (.settings, [#"(?m)(^|\{)\s*"?(client|server|plugin|consul|vault|acl|tls|ui|telemetry|keyring)\b.*[{\[]"#]),
    (.settings, [#"(?m)^\s*"?(advertise|addresses|ports|limits|autopilot|audit)\b.*\{"#]),
    (.settings, [#"(?m)^\s*(data_dir|datacenter|region|bind_addr|trusted_networks|http_api_hosts)\s*="#]),
  ]

  var kind: Kind? { Self.signs.first { $0.searches.allSatisfy { $0.matches(text) } }?.kind }
  var folders: [Substring] { path.split(separator: "/").dropLast() }
  var name: Substring { path.split(separator: "/").last ?? "" }

  /// What the file says about Nomad: itself, or the documents that a script or a playbook writes. Those keep their line
  /// numbers.
  var documents: [RepositoryFile] {
    guard !Self.prose.matches(path), kind != nil else { return [] }
    guard Self.script.matches(path) || Self.scriptContent.matches(text) else { return [self] }
    let lines = text.numberedLines
    let found = lines.indices.compactMap { number -> RepositoryFile? in
      var body = lines[(number + 1)...]
      if let end = Self.heredoc.all(in: lines[number]).first?[1] {
        body = body.prefix { $0.trimmed() != end }
      } else if Self.blockScalar.matches(lines[number]), let indent = body.first?.prefix(while: { $0 == " " }) {
        body = body.prefix { $0.isEmpty || $0.hasPrefix(indent) }
      } else {
        return nil
      }
      let text = String(repeating: "\n", count: number + 1) + body.joined(separator: "\n") + "\n"
      return RepositoryFile(path: path, text: text)
    }.filter { $0.kind != nil }
    return found.isEmpty ? [self] : found
  }

  /// Visits the text files at or below `path` in the order of their names. Links to folders are followed only at the
  /// top, so there are no cycles.
  static func walk(_ path: String, unreadable: (String) -> Void, visit: (RepositoryFile) -> Void) {
    let disk = DiskFiles()
    switch disk.kind(of: path) {
    case .directory:
      guard disk.names(in: path) != nil else { return unreadable(path) }
      for name in listDirectory(path).sorted() where !skippedFolders.contains(name) {
        let inner = "\(path)/\(name)".canonicalPath
        guard name.hasSuffix("/") || disk.kind(of: inner) == .file else { continue }
        walk(inner, unreadable: unreadable, visit: visit)
      }
    case .file:
      var status = stat()
      guard unsafe stat(path, &status) == 0, status.st_size <= bytesMax else { return }
      guard let bytes = disk.contents(of: path) else { return unreadable(path) }
      guard !bytes.prefix(1024).contains(0) else { return }
      visit(RepositoryFile(path: path, text: String(decoding: bytes, as: UTF8.self)))
    case .special, nil: unreadable(path)
    }
  }
}
