import Testing

/// Nomad's commands and its API keep Nomad's words. What only nomadd says has those of docs/guide/concepts.md.
@Suite struct MessageTests {
  private static let ownFolders = [
    "Agent/Dashboard", "Client/Runner/Images", "Client/Runner/Volumes", "Languages/Compose", "Model/Diagnostics",
    "Programs/Ingress/Certificates", "Programs/Ingress/Outcome", "Programs/Ingress/Routes", "Programs/nomad/Deploy",
    "Programs/nomad/Images", "Programs/nomad/Ingress", "Programs/nomad/Usage", "Programs/nomad/Verbs",
    "Server/Server/Services/History", "Server/Server/Services/Images", "Server/Server/Services/Reboots",
  ]

  /// What a line of Swift says in Nomad's words, or with a command for which there is a verb.
  private static func faults(in line: String) -> [String] {
    guard line.contains("\""), !line.drop(while: \.isWhitespace).hasPrefix("//") else { return [] }
    let texts = line.replacing(/\\\((?:[^()]|\((?:[^()]|\([^()]*\))*\))*\)/, with: "X")
      .split(separator: "\"", omittingEmptySubsequences: false).enumerated().filter { $0.offset % 2 == 1 }
    return texts.map(\.element).filter { $0.contains(" ") }.flatMap { text in
      let commands = text.matches(of: /nomad (?:job (?:logs|exec|remove|revert|status)|alloc (?:logs|exec|status))/)
      let prose = text.replacing(
        /nomad node|node pool|(?:join-token|as a|NTP) client|Nomad.s client|<node>|-node|-client/, with: "")
      let words = prose.split { " ,;'()".contains($0) }.map { $0.lowercased().replacing(/[.:]$/, with: "") }
      return commands.map { String($0.0) }
        + words.filter(Set(["node", "client", "allocation"].flatMap { [$0, $0 + "s"] }).contains)
    }
  }

  @Test func `nomadd's own messages say host and instance, and name the verbs`() {
    let sample = #"f(node, "Nodes lack \(node.name); see 'nomad node status' or 'nomad job logs'", "node")"#
    #expect(Self.faults(in: sample) == ["nomad job logs", "nodes"])
    for folder in Self.ownFolders {
      let files = SourceTree.files(in: "Sources/" + folder, extensions: ["swift"])
      #expect(!files.isEmpty, "\(folder)")
      for file in files { #expect(file.lines.flatMap(Self.faults) == [], "\(file.path)") }
    }
  }
}
