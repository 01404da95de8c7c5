import Foundation
import Testing

@Suite struct CodeTests {
  static let linesMax = 600
  static let columnsMax = 120

  /// Modules and files that may contain unsafe code. The compiler checks everything else.
  static let unsafePlaces = [
    "/Reactor/", "/Durable/", "/Runner/", "/Crypto/", "/Logging/", "/HTTP/", "/Patterns/", "/Daemon/", "/nomad/",
    "/nomad-bench/", "/Harness/", "Base/RawBytes.swift", "MessagePack/MessagePackWriter.swift",
    "Flags/StandardError.swift", "Archive/Gzip.swift", "Configuration/DiskFiles.swift", "JobFile/Values/Number.swift",
    "JobFile/Functions/Secrets.swift", "JobFile/Functions/YAMLEvents.swift", "Allocations/Shared.swift",
    "Dashboard/WebUIFiles.swift", "/Descriptors/", "APIClient/AgentConnection.swift", "Routes/RoutesTask.swift",
  ]

  @Test func `nothing in Sources traps on purpose`() {
    let banned = [#"\btry!"#, #"\bfatalError\("#, #"\bas!"#, #"\bnonisolated\(unsafe\)"#]
    for pattern in banned {
      let found = SourceTree.offences(SourceTree.sources) {
        $0.range(of: pattern, options: .regularExpression) != nil
      }
      #expect(found.isEmpty, "\(pattern): \(found.joined(separator: "\n"))")
    }
  }

  @Test func `no service extends the server's core`() {
    let services = SourceTree.sources.filter { $0.path.contains("/Server/Services/") }
    let found = SourceTree.offences(services) { $0.hasPrefix("extension ServerCore") }
    #expect(!services.isEmpty && found.isEmpty, "\(found.joined(separator: "\n"))")
  }

  /// Exit tests do not go with suites that start and kill processes of their own.
  @Test func `there are no exit tests`() {
    let found = SourceTree.offences(SourceTree.tests) { $0.contains("processExits" + "With") }
    #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
  }

  @Test func `unsafe code stays where it belongs`() {
    let files = SourceTree.sources.filter { file in !Self.unsafePlaces.contains { file.path.contains($0) } }
    let found = SourceTree.offences(files) {
      $0.range(of: #"(^|[^\w."])unsafe\s+[\w(\[{!&]"#, options: .regularExpression) != nil || $0.contains("@unsafe")
        || $0.contains("@unchecked Sendable")
    }
    #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
  }

  /// Code below the shell must not use the process's clocks or randomness: the simulator must be able to repeat every
  /// run.
  @Test func `machines are deterministic`() {
    let shells: Set<String> = [
      "Reactor", "Durable", "Logging", "Daemon", "Configuration", "nomadd", "nomad", "nomad-bench", "nomad-simulate",
      "Harness",
    ]
    let banned = [
      "SystemRandomNumberGenerator", "ContinuousClock", "SuspendingClock", "Date()", "Date.now", "UUID()",
      ".shuffled()", ".randomElement()", ".hashValue",
    ]
    let files = SourceTree.sources.filter { !shells.contains($0.module) }
    for word in banned {
      let found = SourceTree.offences(files) { $0.contains(word) }
      #expect(found.isEmpty, "\(word): \(found.joined(separator: "\n"))")
    }
    let random = SourceTree.offences(files) {
      $0.range(of: #"\.random\(in:[^)]*\)"#, options: .regularExpression) != nil && !$0.contains("using:")
    }
    #expect(random.isEmpty, "\(random.joined(separator: "\n"))")
  }

  @Test func `no two top-level types have the same name`() {
    var places: [String: [String]] = [:]
    let kinds: Set<Substring> = ["struct", "class", "enum", "protocol"]
    for file in SourceTree.sources {
      for line in file.code where !line.hasPrefix(" ") && !line.hasPrefix("import") {
        let words = line.split { !$0.isLetter && !$0.isNumber && $0 != "_" }
        guard let name = words.drop(while: { !kinds.contains($0) }).dropFirst().first else { continue }
        places[String(name), default: []].append(file.path)
      }
    }
    #expect(places["ServerMachine"] == ["Sources/Server/Server/ServerMachine.swift"])
    #expect(places.filter { $0.value.count > 1 } == [:])
  }

  @Test func `no file or line is too long`() {
    for file in SourceTree.sources + SourceTree.tests {
      #expect(file.lines.count <= Self.linesMax + 1, "\(file.path) has \(file.lines.count) lines")
      for (number, line) in file.lines.enumerated() where line.count > Self.columnsMax {
        Issue.record("\(file.path):\(number + 1) has \(line.count) columns")
      }
    }
  }

  @Test func `there are no trailing spaces or tabs`() {
    for file in SourceTree.sources + SourceTree.tests {
      for (number, line) in file.lines.enumerated() where line.hasSuffix(" ") || line.contains("\t") {
        Issue.record("\(file.path):\(number + 1) ends with a space or contains a tab")
      }
    }
  }

  /// The published files must not mention paths on the machine where they were written. The words are assembled here so
  /// that this file does not contain them.
  @Test func `no file mentions local paths`() {
    let words = ["/" + "work/", "shared" + "/spec", "shared" + "/design", "shared" + "/captures", "/tmp/" + "contract"]
    let folders = ["Sources", "Tools", "Tests", "CLibUV", "deploy", "docs", "examples", "scripts"]
    let top = (try? FileManager.default.contentsOfDirectory(atPath: SourceTree.root.path)) ?? []
    let topFiles = top.filter { !$0.hasPrefix(".") }.compactMap { name in
      (try? String(contentsOf: SourceTree.root.appending(path: name), encoding: .utf8)).map {
        SourceTree.File(path: name, lines: $0.components(separatedBy: "\n"))
      }
    }
    for file in folders.flatMap({ SourceTree.files(in: $0) }) + topFiles {
      for (number, line) in file.lines.enumerated() {
        for word in words where line.contains(word) { Issue.record("\(file.path):\(number + 1) names \(word)") }
      }
    }
  }
}
