// swift-tools-version: 6.2
import PackageDescription

// Dependencies point one way (docs/ARCHITECTURE.md):
// Base <- Wire <- protocol machines <- Server, Client <- Agent <- Daemon, Simulator <- executables.
// Tests/Tidy reads the import statements and enforces it.

let settings: [SwiftSetting] = [
  .swiftLanguageMode(.v6),
  .strictMemorySafety(),
  .enableExperimentalFeature("Lifetimes"),
  .enableUpcomingFeature("ExistentialAny"),
]

func module(_ name: String, _ dependencies: [Target.Dependency] = [], in folder: String = "Sources") -> Target {
  .target(name: name, dependencies: dependencies, path: folder + "/" + name, swiftSettings: settings)
}

func executable(_ name: String, _ dependencies: [Target.Dependency], in folder: String = "Sources") -> Target {
  .executableTarget(name: name, dependencies: dependencies, path: folder + "/" + name, swiftSettings: settings)
}

func tests(_ name: String, _ dependencies: [Target.Dependency], excluding excluded: [String] = []) -> Target {
  .testTarget(
    name: name + "Tests", dependencies: dependencies, path: "Tests/" + name, exclude: excluded, swiftSettings: settings)
}

/// `NOMADD_DOCKER=/path/of/docker.sock` adds the tests that need a Docker engine.
let testsWithoutEngine = Context.environment["NOMADD_DOCKER"] == nil ? ["Docker"] : []

let package = Package(
  name: "nomadd",
  targets: [
    .systemLibrary(name: "CLibUV", path: "CLibUV", providers: [.apt(["libuv1-dev"])]),
    .systemLibrary(name: "CLMDB", providers: [.apt(["liblmdb-dev"])]),
    .systemLibrary(name: "COpenSSL", providers: [.apt(["libssl-dev"])]),
    .systemLibrary(name: "CHTTPParser", providers: [.apt(["libhttp-parser-dev"])]),
    .systemLibrary(name: "CZlib", providers: [.apt(["zlib1g-dev"])]),
    .systemLibrary(name: "CMPFR", providers: [.apt(["libmpfr-dev"])]),
    .systemLibrary(name: "CRE2", providers: [.apt(["libre2-dev"])]),
    .target(name: "CSystem", linkerSettings: [.linkedLibrary("resolv")]),
    // RE2 is C++, and Swift sees a C header.
    .target(name: "CPatterns", dependencies: ["CRE2"], linkerSettings: [.linkedLibrary("re2")]),
    .target(
      name: "CJobFile", dependencies: ["CMPFR", "COpenSSL"],
      linkerSettings: ["mpfr", "gmp", "crypto", "crypt", "m"].map { .linkedLibrary($0) }),

    module("Base"),
    module("Wire", ["Base"]),
    module("Flags", ["Base"]),
    module("Monitoring", ["Base"]),
    module("Patterns", ["CPatterns"]),
    module("Workload", ["Wire"]),
    module("Scheduler", ["Patterns", "Workload"]),

    module("Gossip", ["Monitoring", "Wire"]),
    module("Membership", ["Gossip"]),
    module("Raft", ["Monitoring", "Wire"]),
    module("RPC", ["Wire"]),
    module("Security", ["Base", "COpenSSL"]),
    module("JSON", ["Base"]),
    module("HTTP", ["JSON", "Wire", "CHTTPParser"]),
    module("JobFile", ["JSON", "Patterns", "CJobFile"]),
    module("Templates", ["JSON", "JobFile", "Patterns", "Security", "Wire"]),
    module("State", ["Workload"]),
    module("JobRules", ["JSON", "Wire"]),
    module("Archive", ["HTTP", "Security", "CZlib"]),

    module("Region", ["Membership", "Raft", "Security"]),
    module("Server", ["JobRules", "Monitoring", "RPC", "Region", "Scheduler", "Security", "State"]),
    module("Client", ["JobFile", "Monitoring", "RPC", "Templates", "Workload"]),
    module("Configuration", ["Flags"]),
    module("API", ["HTTP", "JobRules"]),

    module("Reactor", ["Base", "CLibUV", "CSystem"]),
    module("Runner", ["Client", "HTTP", "Reactor"]),
    module("Durable", ["Base", "CLMDB"]),
    module("Telemetry", ["Base"]),
    module("Agent", ["API", "Archive", "Client", "JobFile", "Region", "Security", "Server", "Telemetry"]),
    module(
      "Daemon",
      ["Agent", "Configuration", "Durable", "Flags", "JobRules", "Reactor", "Region", "Runner", "Security"]),

    executable("nomadd", ["Daemon"]),
    executable("nomad", ["Archive", "Flags", "HTTP", "JobFile", "JobRules", "Patterns", "Templates"]),

    // The baseline of the gossip bench.
    .target(name: "CBench", path: "Tools/CBench", linkerSettings: [.linkedLibrary("uv")]),
    // Counts what a program allocates.
    .target(name: "CAllocations", path: "Tools/CAllocations"),
    module("Harness", ["HTTP"], in: "Tools"),
    module("RaftSimulator", ["Raft"], in: "Tools"),
    module("Simulator", ["Agent"], in: "Tools"),
    executable("nomad-bench", ["CAllocations", "CBench", "Flags", "Harness", "Reactor", "Server"], in: "Tools"),
    executable("nomad-fuzz", ["Flags", "Harness", "Region"], in: "Tools"),
    executable("nomad-experiments", ["Flags", "Gossip", "Raft"], in: "Tools"),
    executable("nomad-simulate", ["Flags", "RaftSimulator", "Simulator"], in: "Tools"),

    tests("Base", ["Base"]),
    tests("Wire", ["Wire"]),
    tests("Flags", ["Flags"]),
    tests("Workload", ["Workload"], excluding: ["Corpus"]),
    tests("Scheduler", ["JSON", "JobRules", "Scheduler"], excluding: ["Corpus"]),
    tests("Gossip", ["Gossip"]),
    tests("Membership", ["Membership"]),
    tests("Raft", ["Raft", "RaftSimulator"]),
    tests("RPC", ["RPC"]),
    tests("Security", ["Region", "Security"]),
    tests("HTTP", ["HTTP"]),
    tests("Patterns", ["Patterns"]),
    tests("JobFile", ["JobFile", "JobRules"], excluding: ["Corpus"]),
    tests("Templates", ["Configuration", "Templates"], excluding: ["Corpus"]),
    tests("State", ["State"]),
    tests("JobRules", ["JSON", "JobRules"], excluding: ["Corpus"]),
    tests("Archive", ["Archive"]),
    tests("Region", ["Region"]),
    tests("Server", ["JobRules", "Server"], excluding: ["Corpus"]),
    tests("Client", ["Client"]),
    tests("Configuration", ["Configuration"], excluding: ["CommandLines.txt"]),
    tests("API", ["API", "Archive", "nomad"], excluding: ["Corpus"]),
    tests("Command", ["HTTP", "nomad"], excluding: ["Corpus"]),
    tests("Reactor", ["Reactor"]),
    // The program becomes the parent of the processes that the tests start.
    tests("Runner", ["HTTP", "Runner", "nomadd"], excluding: ["Corpus"] + testsWithoutEngine),
    tests("Telemetry", ["Monitoring", "Telemetry"]),
    tests("Durable", ["Durable"]),
    tests("Simulation", ["Simulator"]),
    tests("Bench", ["Base", "nomad-bench"]),
    tests("EndToEnd", ["Harness", "HTTP"]),
    tests("Interop", ["HTTP", "Harness", "Membership", "Raft", "Reactor", "Region"], excluding: ["go", "python"]),
    tests("Tidy", []),
  ]
)

// The package manager rebuilds a target only when a direct dependency has changed, which leaves code behind that was
// compiled for an old layout of a type further down. So every target names all that it reaches. They are listed from
// the bottom up.
var reached: [String: [String]] = [:]
for target in package.targets where target.type != .system {
  var names: [String] = []
  for case .byNameItem(let name, _) in target.dependencies { names += [name] + reached[name, default: []] }
  reached[target.name] = Set(names).sorted()
  target.dependencies = Set(names).sorted().map { .byName(name: $0) }
}
