import Base
import Foundation
import Testing

@testable import Durable

/// Whatever happens to a file of the log, the store either has all that was written, or refuses to open and names it.
@Suite struct DamageTests {
  /// A store with its mark, and what it must hold.
  private final class Bench {
    let directory: TemporaryDirectory
    var limits = LogStore.Limits()
    var expected: [StoredEntry] = []

    init() throws {
      directory = try TemporaryDirectory()
      limits.journalBytes = 1 << 15
    }

    func open() throws -> LogStore {
      let path = directory.path + "/high-water"
      let mark = try HighWaterMark.read(path) ?? HighWaterMark.Content(owner: "s1")
      let store = try LogStore(directory: directory.path, limits: limits, mustReach: mark.log)
      _ = try store.load()
      store.attach(try HighWaterMark(path, mark))
      return store
    }

    func append(_ count: Int, bytes: Int = 100, to store: LogStore) throws {
      let last = expected.last?.index ?? 0
      let entries = LogStoreTests.entries((last + 1)...(last + UInt64(count)), bytes: bytes)
      try store.perform([.append(entries)])
      expected += entries
    }

    /// Leaves a tree of two levels with large records and free pages, and several batches in the journal.
    func fill() throws {
      let store = try open()
      try store.perform([.hardState(StoredHardState(term: 1, vote: [7]))])
      for round in 0..<3 {
        try append(25, to: store)
        try append(1, bytes: 5000, to: store)
        try store.perform([.compact(through: expected[round].index)])
        expected.removeFirst(round + 1)
      }
      for _ in 0..<4 { try append(2, to: store) }
    }

    subscript(name: String) -> Data { get throws { try Data(contentsOf: URL(filePath: directory.path + "/" + name)) } }

    func write(_ bytes: Data, to name: String) throws {
      try bytes.write(to: URL(filePath: directory.path + "/" + name))
    }

    /// Nil if the store opens; then all its entries must be right.
    func refusal(_ comment: Comment) throws -> String? {
      do {
        let store = try open()
        // The owner accepts an unreadable entry only if a snapshot covers it.
        let wanted = expected.filter { $0.index > store.lastUnreadableIndex ?? 0 }
        let bounds = try #require(try store.load().bounds, comment)
        let found = try store.entries(from: bounds.lowerBound, through: bounds.upperBound, byteCountMax: .max)
        #expect(found == wanted, comment)
        #expect(try store.load().hardState == StoredHardState(term: 1, vote: [7]), comment)
        return nil
      } catch DurableError.damaged(let path, _) {
        return String(path.dropFirst(directory.path.count + 1))
      }
    }
  }

  @Test(arguments: UInt64(1)...4) func `an intact store is never taken for a damaged one`(seed: UInt64) throws {
    let bench = try Bench()
    var random = RandomSource(seed: seed)
    try bench.fill()
    for round in 0..<25 {
      do {
        let store = try bench.open()
        for _ in 0...random.below(4) {
          try bench.append(
            1 + random.below(60), bytes: [3, 700, 2020, 9000][random.below(4)] + random.below(9), to: store)
        }
        let position = 1 + random.below(bench.expected.count - 1)
        if random.chance(0.3) {
          try store.perform([.truncate(from: bench.expected[position].index)])
          bench.expected.removeSubrange(position...)
        } else if random.chance(0.5) {
          try store.perform([.compact(through: bench.expected[position - 1].index)])
          bench.expected.removeFirst(position)
        }
      }
      #expect(try bench.refusal("round \(round)") == nil)
    }
  }

  @Test(arguments: [DatabaseFile.name, Journal.name])
  func `a file that was cut, or has a zeroed block, loses nothing in silence`(name: String) throws {
    let bench = try Bench()
    try bench.fill()
    let whole = try bench[name]
    var refusals = 0
    for offset in stride(from: 0, to: whole.count, by: 512) {
      var zeroed = whole
      zeroed.resetBytes(in: offset..<(offset + 512))
      for (how, bytes) in [("cut", whole.prefix(offset)), ("zeroed", zeroed)] {
        try bench.write(bytes, to: name)
        guard let named = try bench.refusal("\(how) at \(offset)") else { continue }
        #expect(named == name, "\(how) at \(offset)")
        refusals += 1
      }
    }
    #expect(refusals > 10)
  }

  /// The heads of LMDB's pages say where everything else is, so each of their bytes is tried, and a sample of the rest.
  @Test(arguments: [DatabaseFile.name, Journal.name])
  func `a changed byte loses nothing in silence`(name: String) throws {
    let bench = try Bench()
    try bench.fill()
    let whole = try bench[name]
    let used = try #require(whole.lastIndex { $0 != 0 })
    let offsets = (0...used).filter { $0 % 4096 < ($0 < 8192 ? 152 : 20) || $0 % 97 == 0 || $0 == used }
    for offset in offsets {
      var bytes = whole
      bytes[offset] ^= 1 << UInt8(offset % 7)
      try bench.write(bytes, to: name)
      let mark = try bench["high-water"]
      _ = try bench.refusal("byte \(offset)")
      try bench.write(mark, to: "high-water")
    }
  }

  @Test(arguments: [DatabaseFile.name, Journal.name])
  func `a file that is replaced under an open store is noticed`(name: String) throws {
    let bench = try Bench()
    try bench.fill()
    let store = try bench.open()
    #expect(store.removedOrReplacedFile == nil)
    let path = bench.directory.path + "/" + name
    try SmallFile(path).replace(Array(bench[name]))
    #expect(store.removedOrReplacedFile == path)
  }

  @Test(arguments: [DatabaseFile.name, Journal.name])
  func `an older copy of one file, or none, is refused`(name: String) throws {
    let bench = try Bench()
    try bench.fill()
    let older = try bench[name]
    do {
      let store = try bench.open()
      try store.perform([.compact(through: bench.expected.removeFirst().index)])
      try bench.append(1, to: store)
    }
    try bench.write(older, to: name)
    #expect(try bench.refusal("older") == name)
    try FileManager.default.removeItem(atPath: bench.directory.path + "/" + name)
    #expect(try bench.refusal("missing") == name)
  }

  @Test func `without a mark a cut journal is refused if it has lost a batch, and mended if not`() throws {
    let bench = try Bench()
    try bench.fill()
    let whole = try bench[Journal.name]
    try FileManager.default.removeItem(atPath: bench.directory.path + "/high-water")
    try bench.write(whole.prefix(Journal.headerBytes + 600), to: Journal.name)
    #expect(try bench.refusal("within the batches") == Journal.name)
    try bench.write(whole.dropLast(4096), to: Journal.name)
    #expect(try bench.refusal("behind the batches") == nil)
    #expect(try bench[Journal.name].count == whole.count)
  }

  @Test func `a mark that lags, as after a power cut, refuses nothing`() throws {
    let bench = try Bench()
    try bench.fill()
    let older = try bench["high-water"]
    do {
      let store = try bench.open()
      try store.perform([.truncate(from: bench.expected.removeLast().index)])
    }
    try bench.write(older, to: "high-water")
    #expect(try bench.refusal("older mark") == nil)
  }

  @Test func `the remains of a log are its entries up to the first gap`() throws {
    let bench = try Bench()
    try bench.fill()
    let before = bench.expected[0].index - 1
    let journal = try bench[Journal.name]
    try bench.write(journal.prefix(Journal.headerBytes + 600), to: Journal.name)
    let remains = try SalvagedLog(directory: bench.directory.path, after: before)
    #expect(remains.entries(after: before, term: 1) == bench.expected.dropLast(4))
    #expect(remains.entries(after: before, term: 2).isEmpty)

    try bench.write(journal, to: Journal.name)
    try bench.write(Data(), to: DatabaseFile.name)
    let onlyJournal = try SalvagedLog(directory: bench.directory.path, after: before)
    #expect(onlyJournal.entries(after: before, term: 1).isEmpty)
    #expect(
      onlyJournal.entries(after: bench.expected.dropLast(8).last?.index ?? 0, term: 1) == bench.expected.suffix(8))
  }
}
