import Testing

/// Dependencies point in one direction: Base <- Wire <- protocol machines <- Server, Client <- Agent
/// <- Daemon, Simulator <- executables.
@Suite struct LayeringTests {
  /// The modules of this package that each module may import. A module that is missing here has no place in the design
  /// yet.
  static let allowed: [String: Set<String>] = {
    let machines: Set<String> = ["Gossip", "Membership", "Raft", "RPC", "HTTP", "State"]
    let foundations: Set<String> = ["Base", "Monitoring", "Wire"]
    let roles: Set<String> = ["Region", "Server", "Client"]
    let shells: Set<String> = ["Configuration", "API", "Reactor", "Durable", "Telemetry"]
    return [
      "Base": [],
      "Wire": ["Base"],
      "Monitoring": ["Base"],
      "Flags": ["Base"],
      "Patterns": ["CPatterns"],
      "Workload": foundations,
      "Scheduler": foundations.union(["Patterns", "Workload"]),
      "Gossip": foundations,
      "Membership": foundations.union(["Gossip"]),
      "Raft": foundations,
      "RPC": foundations,
      "JSON": ["Base"],
      "HTTP": foundations.union(["JSON", "CHTTPParser"]),
      // A job is a JSON tree.
      "JobFile": ["Base", "JSON", "Patterns", "CJobFile"],
      "JobRules": foundations.union(["JSON"]),
      "Templates": foundations.union(["JSON", "JobFile", "Patterns", "Security"]),
      "State": foundations.union(["Workload"]),
      "Security": ["Base", "COpenSSL"],
      // Its metadata is JSON, which the HTTP module reads and writes.
      "Archive": foundations.union(["HTTP", "Security", "CZlib"]),
      "Region": foundations.union(["Gossip", "Membership", "Raft", "Security"]),
      "Server": foundations.union(machines).union([
        "JSON", "JobRules", "Patterns", "Region", "Scheduler", "Security", "Workload",
      ])
      .subtracting(["HTTP"]),
      "Client": foundations.union(["JSON", "JobFile", "RPC", "Security", "Templates", "Workload"]),
      "Configuration": ["Base", "Flags"],
      "API": foundations.union(machines).union(roles).union(["JobRules"]),
      "Reactor": ["Base", "CLibUV", "CSystem"],
      "Runner": foundations.union(["Client", "HTTP", "Reactor", "Workload"]),
      "Durable": ["Base", "CLMDB"],
      "Telemetry": ["Base"],
      "RaftSimulator": foundations.union(["Raft"]),
      "Agent": foundations.union(machines).union(roles).union([
        "API", "Archive", "JobFile", "Security", "Telemetry", "Workload",
      ]),
      "Simulator": foundations.union(machines).union(roles).union(["API", "Agent", "Workload"]),
      "Daemon": foundations.union(machines).union(roles).union(shells).union([
        "Agent", "Flags", "JobRules", "Runner", "Security", "Workload",
      ]),
      "nomadd": ["Daemon"],
      "nomad": ["Archive", "Base", "Flags", "HTTP", "JobFile", "JobRules", "Patterns", "Templates"],
      "nomad-experiments": foundations.union(["Flags", "Gossip", "Raft"]),
      "nomad-simulate": ["Flags", "Raft", "RaftSimulator", "Simulator"],
      // Real processes for the end-to-end tests and the bench.
      "Harness": ["Base", "HTTP"],
      "nomad-bench": foundations.union([
        "Flags", "Gossip", "HTTP", "RPC", "Reactor", "Harness", "Membership", "Raft", "Region", "Scheduler",
        "Server", "State", "Workload",
      ]),
      "nomad-fuzz": foundations.union(["Flags", "Gossip", "Membership", "Region", "Security", "Server", "Harness"]),
    ]
  }()

  static let platform: Set<String> = ["Foundation", "FoundationEssentials", "Dispatch", "Glibc", "Musl"]
  static let ours = Set(allowed.keys).union([
    "CLibUV", "CSystem", "CLMDB", "COpenSSL", "CHTTPParser", "CZlib", "CMPFR", "CRE2", "CPatterns", "CJobFile",
  ])

  @Test func `every module belongs to a layer`() {
    for module in Set(SourceTree.sources.map(\.module)).sorted() {
      #expect(Self.allowed[module] != nil, "\(module) is not in the table of layers")
    }
  }

  @Test func `imports follow the layers`() {
    for file in SourceTree.sources {
      for name in file.imports where Self.ours.contains(name) && name != file.module {
        #expect(Self.allowed[file.module]?.contains(name) == true, "\(file.path) imports \(name)")
      }
    }
  }

  @Test func `only the reactor imports libuv`() {
    for file in SourceTree.sources + SourceTree.tests where file.imports.contains("CLibUV") {
      #expect(file.module == "Reactor", "\(file.path) imports CLibUV")
    }
  }

  /// Machines use no clock, socket, file or environment, so they import nothing that could.
  @Test func `machines do not import the platform`() {
    let withFoundation: Set<String> = [
      "Configuration", "API", "Daemon", "nomadd", "nomad", "nomad-bench", "nomad-fuzz", "Harness",
    ]
    let withLibrary: Set<String> = [
      "Flags", "Reactor", "Runner", "Durable", "Telemetry", "nomad-experiments", "nomad-simulate",
    ]
    for file in SourceTree.sources where !withFoundation.contains(file.module) {
      for name in file.imports where Self.platform.contains(name) {
        #expect(["Glibc", "Musl"].contains(name) && withLibrary.contains(file.module), "\(file.path) imports \(name)")
      }
    }
  }
}
