import Foundation
import Testing

/// The folders of `Sources` are the layers of the architecture, and imports only point down.
@Suite struct LayeringTests {
  /// The other groups that the modules of a group may import. `Tools` may import everything.
  static let allowed: [String: Set<String>] = [
    "Support": ["Libraries"],
    "Model": ["Support"],
    "Protocols": ["Libraries", "Support", "Model"],
    "Languages": ["Libraries", "Support", "Model"],
    "System": ["Libraries", "Support", "Protocols"],
    "Server": ["Support", "Model", "Protocols", "Languages"],
    "Client": ["Support", "Model", "Protocols", "Languages", "System"],
    "Agent": ["Support", "Model", "Protocols", "Languages", "System", "Server", "Client"],
    "Programs": ["Support", "Model", "Protocols", "Languages", "System", "Server", "Client", "Agent"],
  ]

  /// Modules that perform input and output. No machine imports them.
  static let shells: Set<String> = ["Reactor", "Durable", "SQLite", "Runner", "Daemon", "SetUp"]
  static let platform: Set<String> = ["Foundation", "FoundationEssentials", "Dispatch", "Glibc", "Musl"]

  static let groups = Dictionary(
    SourceTree.files(in: "Sources").map { ($0.module, $0.group) } + [("CLibUV", "Libraries")]
  ) { first, _ in first }
  static let product = SourceTree.sources.filter { $0.group != "Tools" }

  @Test func `imports follow the layers`() {
    for file in Self.product {
      #expect(Self.allowed[file.group] != nil, "\(file.group) is not in the table of layers")
      for name in file.imports {
        guard let group = Self.groups[name], group != file.group else { continue }
        #expect(Self.allowed[file.group]?.contains(group) == true, "\(file.path) imports \(name)")
      }
    }
  }

  /// The compiler finds every module that happens to be built already, so such a mistake would fail only some builds.
  @Test func `a module imports only what it depends on`() throws {
    let manifest = try String(contentsOf: SourceTree.root.appending(path: "Package.swift"), encoding: .utf8)
    var direct: [String: [String]] = [:]
    for target in manifest.matches(of: /(?:module|executable)\(\s*"\w+\/([\w-]+)"(?:,\s*\[([^\]]*)\])?/) {
      direct[String(target.1)] = (target.2 ?? "").matches(of: /[\w-]+/).map { String($0.0) }
    }
    var reached = direct.mapValues(Set.init)
    for _ in direct { reached = reached.mapValues { $0.union($0.flatMap { direct[$0] ?? [] }) } }
    #expect(reached["Raft"] == ["Base", "CZlib", "MessagePack", "Metrics"])
    for file in SourceTree.sources {
      let stray = file.imports.filter { direct[$0] != nil && reached[file.module]?.contains($0) != true }
      #expect(stray == [], "\(file.path) imports a module on which \(file.module) does not depend")
    }
  }

  @Test func `only shells and programs import shells`() {
    for file in Self.product where !Self.shells.contains(file.module) && file.group != "Programs" {
      #expect(Self.shells.isDisjoint(with: file.imports), "\(file.path) imports a shell")
    }
  }

  /// Otherwise a new RPC would rebuild them.
  @Test func `gossip and Raft know nothing of the model`() {
    for file in Self.product where ["Gossip", "Membership", "Raft"].contains(file.module) {
      #expect(!file.imports.contains { Self.groups[$0] == "Model" }, "\(file.path) imports the model")
    }
  }

  @Test func `only the reactor imports libuv`() {
    for file in SourceTree.sources + SourceTree.tests where file.imports.contains("CLibUV") {
      #expect(file.module == "Reactor", "\(file.path) imports CLibUV")
    }
  }

  /// Machines use no clock, socket, file or environment, so they import nothing that could. No program
  /// needs Foundation, which is large, and makes the linker warn.
  @Test func `machines do not import the platform`() {
    let withLibrary: Set<String> = [
      "Flags", "Reactor", "Runner", "Durable", "Logging", "Configuration", "Daemon", "nomadd", "nomad", "Harness",
      "nomad-bench", "nomad-fuzz", "nomad-simulate", "Descriptors", "APIClient", "Ingress", "SetUp", "Migration",
      "SQLite",
    ]
    for file in SourceTree.sources {
      for name in file.imports where Self.platform.contains(name) {
        #expect(["Glibc", "Musl"].contains(name) && withLibrary.contains(file.module), "\(file.path) imports \(name)")
      }
    }
  }
}
