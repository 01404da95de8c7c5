import Base

extension RepositoryFile {
  /// What the file says about Nomad: itself, or the documents that a script or a playbook writes.
  var documents: [RepositoryFile] {
    guard !Self.proseName.matches(path), kind != nil else { return [] }
    let isScript = Self.scriptName.matches(path) || Self.scriptHeader.matches(text)
    let embedded = isScript ? embeddedDocuments.filter { $0.kind != nil } : []
    return embedded.isEmpty ? [self] : embedded
  }

  /// Each begins with empty lines in place of what precedes it, so that errors have the file's line numbers.
  private var embeddedDocuments: [RepositoryFile] {
    let lines = text.numberedLines
    return lines.indices.compactMap { index in
      guard let body = Self.document(openedBy: lines[index], in: lines[(index + 1)...]) else { return nil }
      let padding = String(repeating: "\n", count: index + 1)
      return RepositoryFile(path: path, text: padding + body.joined(separator: "\n") + "\n")
    }
  }

  /// The lines of a here-document or of a block of YAML; nil if `line` opens neither.
  private static func document(openedBy line: String, in following: ArraySlice<String>) -> ArraySlice<String>? {
    if let delimiter = hereDocument.all(in: line).first?[1] { return following.prefix { $0.trimmed() != delimiter } }
    guard yamlBlock.matches(line), let indentation = following.first?.prefix(while: { $0 == " " }) else { return nil }
    return following.prefix { $0.isEmpty || $0.hasPrefix(indentation) }
  }

  /// Such files only quote jobs and settings.
  private static let proseName: TextSearch = #"(?i)\.(mdx?|markdown|rst|adoc|org|html|log|patch|diff|tfstate|bats)$"#
  /// `setup.sh`, `site.yml.j2` or `user-data`.
  private static let scriptName: TextSearch = #"\.(sh|bash|tf|ya?ml)(\.\w+)?$|Vagrantfile$|user[-_]?data"#
  /// `#!/bin/bash`, or a sign of cloud-init.
  private static let scriptHeader: TextSearch = #"^#!.*sh\b|(?m:^(#cloud-config|write_files:))"#
  /// `<<EOF` or `<<-'EOF'`. The group is the delimiter.
  private static let hereDocument: TextSearch = #"<<[-~]? ?['"]?(\w+)"#
  /// `content: |`.
  private static let yamlBlock: TextSearch = #": *\|[-+]?\s*$"#
}
