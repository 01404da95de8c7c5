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
    "Programs/SetUp/", "APIClient/LocalAgent.swift", "Migration/RepositoryFile.swift",
    "GRPC/GRPCCall.swift", "/SQLite/", "APIClient/WaitingFile.swift", "Base/CRC32.swift",
  ]

  @Test func `nothing in Sources traps on purpose`() {
    for word in ["try!", "fatalError(", " as!", "nonisolated(unsafe)"] {
      let found = SourceTree.offences(SourceTree.sources) { $0.has(word) }
      #expect(found.isEmpty, "\(word): \(found.joined(separator: "\n"))")
    }
  }

  /// Any other task, actor or sleep would run on threads of Swift's runtime, beside the loop.
  @Test func `only the runner awaits, and only on the loop`() {
    let files = SourceTree.sources.filter { !$0.path.contains("/Reactor/Async/") }
    let leavesLoop = #"(^|[ (])(Task( \{|\(|\.(detached|sleep))|actor \w+ \{|@MainActor|async let)"#
    let found =
      SourceTree.offences(files.filter { $0.path.hasPrefix("Sources") && !["Runner", "nomad"].contains($0.module) }) {
        $0.has(" await ")
      }
      + SourceTree.offences(files.filter { ["Runner", "Reactor", "Daemon"].contains($0.module) }) {
        ($0.has("Task") || $0.has("ctor") || $0.has("async"))
          && $0.range(of: leavesLoop, options: .regularExpression) != nil
      }
    #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
  }

  @Test func `no service extends the server's core`() {
    let services = SourceTree.sources.filter { $0.path.contains("/Server/Services/") }
    let found = SourceTree.offences(services) { $0.hasPrefix("extension ServerCore") }
    #expect(!services.isEmpty && found.isEmpty, "\(found.joined(separator: "\n"))")
  }

  /// Exit tests do not go with suites that start and kill processes of their own.
  @Test func `there are no exit tests`() {
    let found = SourceTree.offences(SourceTree.tests) { $0.has("processExits" + "With") }
    #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
  }

  @Test func `unsafe code stays where it belongs`() {
    let files = SourceTree.sources.filter { file in !Self.unsafePlaces.contains { file.path.contains($0) } }
    let found = SourceTree.offences(files) {
      $0.has("unsafe") && $0.range(of: #"(^|[^\w."])unsafe\s+[\w(\[{!&]"#, options: .regularExpression) != nil
        || $0.has("@unsafe") || $0.has("@unchecked Sendable")
    }
    #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
  }

  /// Code below the shell must not use the process's clocks or randomness: the simulator must be able to repeat every
  /// run.
  @Test func `machines are deterministic`() {
    let shells: Set<String> = [
      "Reactor", "Durable", "Logging", "Daemon", "Configuration", "nomadd", "nomad", "nomad-bench", "nomad-simulate",
      "Harness", "SetUp",
    ]
    let banned = [
      "SystemRandomNumberGenerator", "ContinuousClock", "SuspendingClock", "Date()", "Date.now", "UUID()",
      ".shuffled()", ".randomElement()", ".hashValue",
    ]
    let files = SourceTree.sources.filter { !shells.contains($0.module) }
    for word in banned {
      let found = SourceTree.offences(files) { $0.has(word) }
      #expect(found.isEmpty, "\(word): \(found.joined(separator: "\n"))")
    }
    let random = SourceTree.offences(files) {
      $0.has(".random(in:") && $0.has(")") && !$0.has("using:")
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

  /// In a type whose mutating methods are spread over many files, each of them can change every field that is not
  /// private. Give such state a type of its own, and lower the number here.
  @Test func `no type shares more mutable fields`() {
    let limits = [
      "RaftMachine": 54, "GossipMachine": 44, "AgentMachine": 35, "RegionMachine": 33, "Heartbeats": 30,
      "ServerMachine": 28, "AllocationMachine": 26, "SerfLayer": 25, "ServerCore": 25,
    ]
    let declaration = /\b(?:struct|class|enum|extension) (\w+)/
    let field = /\s\s(?:public |package )?(?:internal\(set\) )?var [^{]*/
    var fields: [String: Int] = [:]
    var changers: [String: Set<String>] = [:]
    for file in SourceTree.sources {
      var type: String?
      for line in file.code {
        if !line.isEmpty, !line.hasPrefix(" "), let match = line.firstMatch(of: declaration) {
          type = String(match.1)
        }
        if let type, line.has(" var "), line.wholeMatch(of: field) != nil { fields[type, default: 0] += 1 }
        if let type, line.has("mutating func") { changers[type, default: []].insert(file.path) }
        if !line.hasPrefix(" "), line.hasSuffix("}") { type = nil }
      }
    }
    for (type, count) in fields where changers[type, default: []].count > 5 {
      #expect(count <= limits[type, default: 20], "\(type) shares \(count) mutable fields")
    }
    for (type, limit) in limits { #expect(fields[type] == limit, "set the limit of \(type) to its number of fields") }
  }

  @Test func `no file or line is too long`() {
    for file in SourceTree.sources + SourceTree.tests {
      #expect(file.lines.count <= Self.linesMax + 1, "\(file.path) has \(file.lines.count) lines")
      for (number, line) in file.lines.enumerated()
      where line.utf8.count > Self.columnsMax && line.count > Self.columnsMax {
        Issue.record("\(file.path):\(number + 1) has \(line.count) columns")
      }
    }
  }

  @Test func `there are no trailing spaces or tabs`() {
    for file in SourceTree.sources + SourceTree.tests {
      for (number, line) in file.lines.enumerated() where line.hasSuffix(" ") || line.has("\t") {
        Issue.record("\(file.path):\(number + 1) ends with a space or contains a tab")
      }
    }
  }
}
