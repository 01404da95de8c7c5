// swift-tools-version: 6.2
import PackageDescription

// The groups below are the folders of Sources. Dependencies point one way, from the later to the earlier
// (docs/ARCHITECTURE.md). Tests/Tidy reads the import statements and enforces it.

/// These shorten an unoptimised build, and change nothing in what it does (docs/internals/build-time.md).
let quickly: [String] = [
  // One compiler for a module, its interface included, instead of many that each read the whole module again.
  "-whole-module-optimization", "-disable-batch-mode", "-no-emit-module-separately-wmo", "-suppress-remarks",
  "-num-threads", "2", "-index-ignore-system-modules",
  // Values are copied by a description of their layout instead of by code. It is experimental, so no release has it.
  "-enable-experimental-feature", "LayoutStringValueWitnesses", "-Xfrontend", "-enable-layout-string-value-witnesses",
]

/// These shorten every build.
let lean: [String] = [
  // The helpers that copy and destroy values are made once for a module, and not for each of its files.
  "-Xfrontend", "-enable-single-module-llvm-emission",
  // The compiler neither checks its own intermediate code nor hashes it.
  "-Xfrontend", "-disable-llvm-verify", "-Xfrontend", "-disable-incremental-llvm-codegen",
  // Looking for vector instructions in the copies of large records takes long, and nothing here computes in bulk.
  "-Xllvm", "-vectorize-slp=false", "-Xcc", "-fno-slp-vectorize",
]

// Swift 6.3 infers that a reader which a function mutates still borrows the same bytes. Swift 6.2 must be told to.
#if compiler(>=6.3)
  let inference: [String] = []
#else
  let inference = ["-Xfrontend", "-enable-experimental-lifetime-dependence-inference"]
#endif

let settings: [SwiftSetting] = [
  .swiftLanguageMode(.v6),
  .strictMemorySafety(),
  .enableExperimentalFeature("Lifetimes"),
  .enableUpcomingFeature("ExistentialAny"),
  .unsafeFlags(lean + inference),
  .unsafeFlags(quickly, .when(configuration: .debug)),
]

func module(_ path: String, _ dependencies: [Target.Dependency] = [], in folder: String = "Sources") -> Target {
  .target(name: name(at: path), dependencies: dependencies, path: folder + "/" + path, swiftSettings: settings)
}

func executable(_ path: String, _ dependencies: [Target.Dependency], in folder: String = "Sources") -> Target {
  .executableTarget(
    name: name(at: path), dependencies: dependencies, path: folder + "/" + path, swiftSettings: settings)
}

/// Wraps a library of the distribution.
func library(_ name: String, _ package: String) -> Target {
  .systemLibrary(name: name, path: "Sources/Libraries/" + name, providers: [.apt([package])])
}

/// C of our own, for what Swift cannot express.
func shim(_ name: String, _ dependencies: [Target.Dependency] = [], linking libraries: [String]) -> Target {
  .target(
    name: name, dependencies: dependencies, path: "Sources/Libraries/" + name,
    linkerSettings: libraries.map { .linkedLibrary($0) })
}

func name(at path: String) -> String { String(path.reversed().prefix { $0 != "/" }.reversed()) }

func tests(_ path: String, _ dependencies: [Target.Dependency], excluding excluded: [String] = []) -> Target {
  .testTarget(
    name: name(at: path) + "Tests", dependencies: dependencies, path: "Tests/" + path, exclude: excluded,
    swiftSettings: settings)
}

/// `NOMADD_DOCKER=/path/of/docker.sock` adds the tests that need a Docker engine.
let testsWithoutEngine = Context.environment["NOMADD_DOCKER"] == nil ? ["Docker"] : []

let package = Package(
  name: "nomadd",
  targets: [
    .systemLibrary(name: "CLibUV", path: "CLibUV", providers: [.apt(["libuv1-dev"])]),
    library("CLMDB", "liblmdb-dev"),
    library("CSQLite", "libsqlite3-dev"),
    library("COpenSSL", "libssl-dev"),
    library("CHTTPParser", "libhttp-parser-dev"),
    library("CZlib", "zlib1g-dev"),
    library("CMPFR", "libmpfr-dev"),
    library("CRE2", "libre2-dev"),
    library("CYAML", "libyaml-dev"),
    library("CNghttp2", "libnghttp2-dev"),
    shim("CSystem", linking: ["resolv"]),
    shim("CSupervisor", ["CSystem"], linking: []),
    shim("CSubreaper", linking: []),
    shim("CPeek", linking: []),
    // RE2 is C++, and Swift sees a C header.
    shim("CPatterns", ["CRE2"], linking: ["re2", "m"]),
    shim("CLogSearch", ["CRE2"], linking: ["re2", "m"]),
    shim("CJobFile", ["CMPFR", "COpenSSL"], linking: ["mpfr", "gmp", "crypto", "crypt", "m"]),

    module("Support/Base", ["CZlib"]),
    module("Support/SavedText"),
    module("Support/Descriptors", ["SavedText"]),
    module("Support/Subreaper", ["CSubreaper"]),
    module("Support/Peek", ["CPeek"]),
    module("Support/Lanes"),
    module("Support/Flags", ["Base"]),
    module("Support/Patterns", ["CPatterns"]),
    module("Support/Crypto", ["Base", "COpenSSL"]),
    module("Support/Logging", ["Base", "Descriptors"]),
    module("Support/Metrics", ["Base"]),
    module("Support/MessagePack", ["Base"]),
    module("Support/JSON", ["Base"]),
    module("Support/Records", ["MessagePack"]),

    module("Model/Wire", ["Records"]),
    module("Model/ACL", ["Wire"]),
    module("Model/ACLRecords", ["ACL"]),
    module("Model/Audit", ["ACL", "JSON"]),
    module("Model/JobSchema", ["JSON", "Records"]),
    module("Model/Workload", ["JobSchema", "Wire"]),
    module("Model/CSI", ["Workload"]),
    module("Model/History", ["Workload"]),
    module("Model/JobRules", ["JobSchema"]),
    module("Model/IngressRecords", ["JSON"]),
    module("Model/Diagnostics", ["ACL", "CSI", "History", "IngressRecords", "JobRules", "Workload"]),

    module("Protocols/Gossip", ["MessagePack", "Metrics"]),
    module("Protocols/Membership", ["Gossip", "Patterns"]),
    module("Protocols/Raft", ["MessagePack", "Metrics"]),
    module("Protocols/RPC", ["Wire"]),
    module("Protocols/Joining", ["Crypto", "Records"]),
    module("Protocols/Cloud", ["Crypto", "JSON"]),
    module("Protocols/HTTP", ["JSON", "CHTTPParser"]),
    module("Protocols/GRPC", ["HTTP", "CNghttp2"]),
    module("Protocols/Archive", ["Crypto", "JSON", "Raft", "CZlib"]),

    module("Languages/HCL", ["JSON", "SavedText"]),
    module("Languages/Policies", ["ACL", "HCL"]),
    module("Languages/JobFile", ["Crypto", "JobSchema", "Patterns", "CJobFile", "CYAML"]),
    module("Languages/Compose", ["IngressRecords", "JobFile", "SavedText", "Workload"]),
    module("Languages/Templates", ["JobFile"]),

    module("Server/Region", ["Crypto", "Membership", "Raft", "Wire"]),
    module("Server/State", ["ACLRecords", "CSI", "Policies", "Raft", "Workload"]),
    module("Server/Scheduler", ["CSI", "Patterns"]),
    module(
      "Server/Server",
      [
        "Archive", "Audit", "Diagnostics", "History", "JobRules", "Joining", "Lanes", "RPC", "Region", "Scheduler",
        "State",
      ]),

    module("System/Reactor", ["CLibUV", "CLogSearch", "CSupervisor", "Crypto", "Descriptors", "Lanes"]),
    module("System/Durable", ["Base", "CLMDB", "Descriptors"]),
    module("System/SQLite", ["Base", "CSQLite"]),

    module(
      "Client/Client",
      ["ACLRecords", "Audit", "History", "Policies", "JobFile", "Metrics", "RPC", "Templates", "CSI"]),
    module("Client/Discovery", ["HTTP", "Workload"]),
    module("Client/Mesh", ["Workload"]),
    module(
      "Client/Runner",
      ["Archive", "Client", "Descriptors", "Discovery", "GRPC", "History", "Mesh", "Reactor", "SQLite"]),

    module("Agent/API", ["ACLRecords", "Audit", "Crypto", "CSI", "History", "HTTP", "JobRules"]),
    // The files of the web page, as constants.
    .target(name: "CPage", path: "Sources/Agent/Page", exclude: ["Files"]),
    module("Agent/Dashboard", ["API", "CPage", "Diagnostics"]),
    module("Agent/AgentSettings", ["Dashboard", "Metrics", "RPC"]),
    module("Agent/Agent", ["Archive", "Client", "Logging", "Server", "AgentSettings"]),
    module("Agent/Configuration", ["Client", "Cloud", "Discovery", "Flags", "HCL", "Server", "AgentSettings"]),

    module("Programs/Daemon", ["Agent", "Configuration", "Durable", "Runner"]),
    module("Programs/APIClient", ["Archive", "Descriptors", "Flags", "HTTP"]),
    module("Programs/SetUp", ["APIClient", "Daemon"]),
    module("Programs/Migration", ["APIClient", "Daemon"]),
    executable("Programs/nomadd", ["Migration", "SetUp"]),
    module("Programs/Ingress", ["APIClient", "IngressRecords", "JobFile", "Workload"]),
    executable(
      "Programs/nomad",
      ["Compose", "Flags", "HCL", "History", "Ingress", "JobRules", "Peek", "Subreaper", "Templates"]),
    // This C program runs inside containers, so it needs neither shared libraries nor the start of Swift's runtime.
    .executableTarget(
      name: "nomadd-entrypoint", path: "Sources/Programs/nomadd-entrypoint",
      linkerSettings: [.unsafeFlags(["-static-executable", "-nostartfiles"])]),

    module("Build/Product", ["nomad", "nomadd", "nomadd-entrypoint"], in: "Tools"),
    // The baseline of the gossip bench.
    .target(name: "CBench", path: "Tools/Bench/CBench", linkerSettings: [.linkedLibrary("uv")]),
    // Counts what a program allocates.
    .target(name: "CAllocations", path: "Tools/Bench/CAllocations"),
    module("Testing/Harness", ["Crypto", "HTTP"], in: "Tools"),
    module("Simulators/RaftSimulator", ["Raft"], in: "Tools"),
    module("Simulators/Simulator", ["Agent", "Compose", "Discovery"], in: "Tools"),
    executable(
      "Bench/nomad-bench",
      [
        "APIClient", "CAllocations", "CBench", "Discovery", "Harness", "Joining", "Membership", "RPC", "Reactor",
        "Workload",
      ],
      in: "Tools"),
    module("Build/Distribution", ["Product", "nomad-bench"], in: "Tools"),
    executable("Testing/nomad-fuzz", ["Flags", "Harness", "Region"], in: "Tools"),
    executable("Simulators/nomad-simulate", ["Flags", "RaftSimulator", "Simulator"], in: "Tools"),

    tests("Support/Base", ["Base"]),
    tests("Support/Flags", ["Flags"]),
    tests("Support/Crypto", ["Crypto", "Region"]),
    tests("Support/Patterns", ["Patterns"]),
    tests("Support/Logging", ["Logging"]),
    tests("Support/Metrics", ["Metrics"]),

    tests("Model/Wire", ["RPC", "Workload"]),
    tests("Model/Workload", ["Workload"], excluding: ["Corpus"]),
    tests("Model/Audit", ["Audit", "Workload"]),
    tests("Model/JobRules", ["JobRules", "Workload"], excluding: ["Corpus"]),
    tests("Model/History", ["History"]),
    tests("Model/Diagnostics", ["Diagnostics"]),

    tests("Protocols/Gossip", ["Membership"]),
    tests("Protocols/Membership", ["Membership"]),
    tests("Protocols/Raft", ["Raft", "RaftSimulator"]),
    tests("Protocols/RPC", ["RPC"]),
    tests("Protocols/Joining", ["Joining"]),
    tests("Protocols/Cloud", ["Cloud"]),
    tests("Protocols/HTTP", ["GRPC"]),
    tests("Protocols/Archive", ["Archive"]),

    tests("Languages/JobFile", ["JobFile", "JobRules"], excluding: ["Corpus"]),
    tests("Languages/Templates", ["Configuration", "Templates"], excluding: ["Corpus"]),
    tests("Languages/Compose", ["Compose"], excluding: ["Corpus"]),
    tests("Languages/Policies", ["Policies"]),

    tests("Server/Region", ["Region"]),
    tests("Server/State", ["State"], excluding: ["Corpus"]),
    tests("Server/Scheduler", ["JSON", "JobRules", "Scheduler"], excluding: ["Corpus"]),
    tests("Server/Server", ["Discovery", "JobRules", "Server"], excluding: ["Corpus"]),

    tests("System/Reactor", ["Reactor"]),
    tests("System/Durable", ["Durable"]),
    tests("System/SQLite", ["SQLite"]),

    tests("Client/Client", ["Client"]),
    tests("Client/Discovery", ["Discovery"]),
    tests("Client/Mesh", ["Mesh"]),
    // The program becomes the parent of the processes that the tests start.
    tests("Client/Runner", ["HTTP", "Runner", "nomadd"], excluding: ["Corpus"] + testsWithoutEngine),

    tests("Agent/API", ["API", "Archive", "nomad"], excluding: ["Corpus"]),
    tests("Agent/Dashboard", ["Dashboard"]),
    tests("Agent/Configuration", ["Configuration"], excluding: ["CommandLines.txt"]),

    tests("Programs/Command", ["HTTP", "Policies", "nomad"], excluding: ["Corpus"]),
    tests("Programs/Daemon", ["Daemon"]),
    tests("Programs/Ingress", ["Ingress"]),
    tests("Programs/Migration", ["Migration"]),
    tests("Programs/SetUp", ["SetUp"]),
    tests("Programs/Smoke", ["Harness", "Simulator"]),
    tests("Programs/Bench", ["Base", "nomad-bench"]),

    tests("Simulation", ["Cloud", "Simulator"]),
    tests("EndToEnd", ["Gossip", "Harness", "RPC", "Raft"]),
    tests("Interop", ["HTTP", "Harness", "Membership", "Raft", "Reactor", "Region"], excluding: ["go", "python"]),
    tests("Tidy", [], excluding: ["security-promises.md"]),
  ]
)

// No hot path leads through these modules, so a release optimises them for size, which is also quicker to build.
let coldModules = [
  "APIClient", "Client", "Cloud", "Configuration", "Dashboard", "Flags", "Ingress", "Joining", "Runner", "SetUp",
  "Templates", "Mesh", "Compose", "Migration", "CSI", "GRPC", "nomad", "History", "SQLite",
]
for target in package.targets where coldModules.contains(target.name) {
  target.swiftSettings = settings + [.unsafeFlags(["-Osize"], .when(configuration: .release))]
}

// Warnings fail .ci/run but no build, because a newer compiler may have new ones.
for target in package.targets where target.type != .system && target.swiftSettings == nil {
  target.cSettings = [.enableWarning("all"), .enableWarning("extra")]
  target.cxxSettings = [.enableWarning("all"), .enableWarning("extra")]
}

// A release has no planted bugs (Base/PlantedBugs.swift), unless `make sim-flaws` asks for them.
let plantedBugs: BuildSettingCondition? =
  Context.environment["NOMADD_PLANTED_BUGS"] == "1" ? nil : .when(configuration: .debug)
for target in package.targets where target.name == "Base" {
  target.swiftSettings = settings + [.define("PLANTED_BUGS", plantedBugs)]
}

// `make test` leaves out the suites that `make test-slow` runs, and the programs that no quick test needs.
if Context.environment["NOMADD_QUICK"] == "1" {
  let slow = ["SimulationTests", "EndToEndTests", "InteropTests", "BenchTests"]
  let tools = ["nomad-bench", "nomad-fuzz", "nomad-simulate", "Distribution"]
  package.targets.removeAll { (slow + tools).contains($0.name) }
}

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

// These suites run programs that they do not link.
let suitesWithPrograms = ["SmokeTests", "EndToEndTests", "InteropTests"]

// `make test SUITE=Raft,Server` keeps only what those suites reach. A filter alone would still compile everything.
if let names = Context.environment["NOMADD_SUITES"], !names.isEmpty {
  let suites = names.split(separator: ",").map { "\($0)Tests" }
  let roots = suites + (suites.contains(where: suitesWithPrograms.contains) ? ["Product"] : [])
  let needed = Set(roots + roots.flatMap { reached[$0, default: []] })
  package.targets.removeAll { !needed.contains($0.name) }
}
