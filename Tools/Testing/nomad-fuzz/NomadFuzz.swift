import Base
import Flags
import Glibc
import Harness

@main struct NomadFuzz {
  static let command = Command(
    "nomad-fuzz", synopsis: "Send almost valid gossip packets and streams to pool members",
    help: """
      Three members receive the inputs in turn: one without encryption, one with it, and
      one with encryption and a label. The limits of all tables are checked after every
      input; a violation or a crash stops the program. The same seed gives the same inputs.
      Exits 1 if memory grows by more than -growth after the first tenth.
      """,
    options: [
      Option("inputs", .integer(0 ... .max), "<n>", default: "0", "Number of inputs; 0 for no limit."),
      Option("minutes", .decimal, "<n>", default: "0", "Running time in minutes; 0 for no limit."),
      Option("seed", .integer(0 ... .max), "<n>", default: "1", "Random seed."),
      Option("corpus", .string, "<directory>", "Directory of .txt files with one hexadecimal input per line."),
      Option(
        "growth", .integer(0...1_000_000), "<megabytes>", default: "16",
        "Allowed memory growth after the first tenth."),
    ])

  static let inputsPerReport = 1_000_000

  let inputs: Int
  let minutes: Double

  static func main() {
    do {
      let flags = try Flags(CommandLine.arguments.dropFirst(), of: command)
      let fuzz = NomadFuzz(inputs: flags.integer("inputs"), minutes: flags.decimal("minutes"))
      guard fuzz.inputs > 0 || fuzz.minutes > 0 else { throw FlagError.misuse("set -inputs or -minutes") }
      try fuzz.run(flags)
    } catch {
      exit(exitStatus(of: "nomad-fuzz", after: error))
    }
  }

  private func run(_ flags: Flags) throws {
    let seed = UInt64(flags.integer("seed"))
    var maker = InputMaker(
      seed: seed, corpus: try flags.ifGiven("corpus", flags.string).map { try Self.read($0) } ?? [])
    var targets = [
      FuzzTarget(seed: seed, isEncrypted: false, label: []), FuzzTarget(seed: seed, isEncrypted: true, label: []),
      FuzzTarget(seed: seed, isEncrypted: true, label: Array("pool".utf8)),
    ]
    let start = MonotonicClock.now()
    let end = start + .seconds(fraction: minutes * 60)
    var done = 0
    var settled: Int?
    report(0, start, targets)
    while inputs == 0 || done < inputs {
      if minutes > 0, done & 1023 == 0, MonotonicClock.now() >= end { break }
      let position = done % 4 == 0 ? 1 + (done / 4) % 2 : 0
      if maker.below(4) > 0 {
        let packet = maker.packet(for: targets[position].wrapping)
        targets[position].receive(packet, &maker)
      } else {
        let bytes = maker.stream(for: targets[position].wrapping)
        targets[position].stream(bytes, &maker)
      }
      if maker.below(16) == 0 { for index in targets.indices { targets[index].advance(&maker) } }
      done += 1
      if settled == nil, isWarm(done, start, end) { settled = Self.residentKilobytes() }
      if done % Self.inputsPerReport == 0 { report(done, start, targets) }
    }
    report(done, start, targets)
    let grown = Self.residentKilobytes() - (settled ?? 0)
    print("no crash; memory grew by \(grown) kB after the first tenth; reproduce with -seed \(seed) -inputs \(done)")
    guard grown <= flags.integer("growth") * 1024 else { throw ExitStatus(1) }
  }

  private func isWarm(_ done: Int, _ start: Instant, _ end: Instant) -> Bool {
    if inputs > 0 { return done >= inputs / 10 }
    return done & 1023 == 0 && MonotonicClock.now() >= start + (end - start) / 10
  }

  private func report(_ done: Int, _ start: Instant, _ targets: [FuzzTarget]) {
    let seconds = max(0.001, (MonotonicClock.now() - start).seconds)
    let nodes = targets.map { "\($0.machine.gossip.nodes.count)" }.joined(separator: "/")
    let members = targets.map { "\($0.machine.memberCount)" }.joined(separator: "/")
    let sent = targets.reduce(0) { $0 + $1.packetsSent }
    let lines = targets.reduce(0) { $0 + $1.logLines }
    StandardError.print(
      "\(done) inputs, \(Int(seconds)) s, \(Int(Double(done) / seconds)) per second, \(Self.residentKilobytes()) kB; "
        + "nodes \(nodes), members \(members), \(sent) packets and \(lines) log lines out")
  }

  private static func residentKilobytes() -> Int {
    guard let status = try? FileText.read("/proc/self/status") else { return 0 }
    for line in status.split(separator: "\n") where line.hasPrefix("VmRSS:") {
      return line.split(whereSeparator: \.isWhitespace).dropFirst().first.flatMap { Int($0) } ?? 0
    }
    return 0
  }

  /// Reads one hexadecimal input per line; the rest of a line after `#` is a comment.
  private static func read(_ directory: String) throws -> [[UInt8]] {
    var result: [[UInt8]] = []
    for file in try FileText.names(in: directory) where file.hasSuffix(".txt") {
      for line in try FileText.read("\(directory)/\(file)").split(separator: "\n") {
        let digits = line.prefix { $0 != "#" }.filter { !$0.isWhitespace }.utf8.compactMap { Self.digit($0) }
        guard !digits.isEmpty else { continue }
        result.append(stride(from: 0, to: digits.count - 1, by: 2).map { digits[$0] << 4 | digits[$0 + 1] })
      }
    }
    return result
  }

  private static func digit(_ byte: UInt8) -> UInt8? {
    switch byte {
    case 48...57: byte - 48
    case 97...102: byte - 87
    default: nil
    }
  }
}
