import Base
import Foundation
import Testing

@testable import Durable

@Suite struct LogStoreTests {
  static func entries(_ range: ClosedRange<UInt64>, term: UInt64 = 1, bytes: Int = 10) -> [StoredEntry] {
    range.map {
      StoredEntry(
        index: $0, term: term, kind: UInt8($0 % 6),
        data: [UInt8](repeating: UInt8(truncatingIfNeeded: $0), count: bytes))
    }
  }

  @Test func `an empty store contains nothing and writes nothing`() throws {
    let directory = try TemporaryDirectory()
    let store = try LogStore(directory: directory.path + "/a/b")
    #expect(try store.load() == StoredState())
    #expect(try store.entries(from: 1, through: 10, byteCountMax: 1000).isEmpty)
    #expect(try store.term(at: 1) == nil)
  }

  @Test func `no child process inherits a file of the log`() throws {
    let directory = try TemporaryDirectory()
    let store = try LogStore(directory: directory.path)
    defer { withExtendedLifetime(store) {} }
    let name = URL(fileURLWithPath: directory.path).lastPathComponent
    var files: [String] = []
    for descriptor in try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").compactMap({ Int32($0) }) {
      // Other tests close their descriptors meanwhile.
      let path = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/fd/\(descriptor)")
      guard let path, path.contains(name) else { continue }
      files.append(path)
      #expect(fcntl(descriptor, F_GETFD) == FD_CLOEXEC, "\(path)")
    }
    #expect(files.contains { $0.hasSuffix("/data.mdb") })
  }

  @Test func `completed writes survive reopening`() throws {
    let directory = try TemporaryDirectory()
    let entries = Self.entries(1...100)
    do {
      let store = try LogStore(directory: directory.path)
      try store.perform([.hardState(StoredHardState(term: 3, vote: Array("127.0.0.1:4647".utf8))), .append(entries)])
    }
    let store = try LogStore(directory: directory.path)
    let state = try store.load()
    #expect(state.hardState == StoredHardState(term: 3, vote: Array("127.0.0.1:4647".utf8)))
    #expect(state.bounds == 1...100)
    #expect(try store.entries(from: 1, through: 100, byteCountMax: .max) == entries)
    #expect(try store.term(at: 100) == 1)
    #expect(try store.term(at: 101) == nil)
  }

  @Test func `a vote cannot change within a term`() throws {
    let directory = try TemporaryDirectory()
    func vote(_ term: UInt64, _ text: String?) -> StoreOperation {
      .hardState(StoredHardState(term: term, vote: text.map { Array($0.utf8) }))
    }
    do {
      let store = try LogStore(directory: directory.path)
      try store.perform([vote(3, nil)])
      try store.perform([vote(3, "a")])
    }
    let store = try LogStore(directory: directory.path)
    _ = try store.load()
    for wrong in [vote(3, "b"), vote(3, nil), vote(2, "a")] {
      #expect(throws: DurableError.self) { try store.perform([wrong]) }
    }
    try store.perform([vote(3, "a"), vote(4, "b")])
    #expect(try store.load().hardState == StoredHardState(term: 4, vote: Array("b".utf8)))
  }

  @Test func `reading stops at the limit but returns at least one entry`() throws {
    let directory = try TemporaryDirectory()
    let store = try LogStore(directory: directory.path)
    try store.perform([.append(Self.entries(1...10, bytes: 1000))])
    #expect(try store.entries(from: 3, through: 10, byteCountMax: 1).map(\.index) == [3])
    #expect(try store.entries(from: 3, through: 10, byteCountMax: 2500).map(\.index) == [3, 4, 5])
    #expect(try store.entries(from: 9, through: 20, byteCountMax: .max).map(\.index) == [9, 10])
  }

  @Test func `truncation and append in one batch replace the tail`() throws {
    let directory = try TemporaryDirectory()
    let store = try LogStore(directory: directory.path)
    try store.perform([.append(Self.entries(1...20))])
    try store.perform([.truncate(from: 11), .append(Self.entries(11...12, term: 2))])
    #expect(try store.load().bounds == 1...12)
    #expect(try store.term(at: 10) == 1)
    #expect(try store.term(at: 11) == 2)
  }

  @Test func `compaction keeps the rest`() throws {
    let directory = try TemporaryDirectory()
    let store = try LogStore(directory: directory.path)
    try store.perform([.hardState(StoredHardState(term: 1)), .append(Self.entries(1...3000))])
    try store.perform([.compact(through: 2000)])
    #expect(try store.load() == StoredState(hardState: StoredHardState(term: 1), bounds: 2001...3000))
    #expect(try store.term(at: 2000) == nil)
  }

  @Test func `an emptied log may start anywhere`() throws {
    let directory = try TemporaryDirectory()
    let store = try LogStore(directory: directory.path)
    try store.perform([.append(Self.entries(1...5))])
    try store.perform([.truncate(from: 1), .append(Self.entries(900...901))])
    #expect(try store.load().bounds == 900...901)
  }

  @Test func `a batch that cannot be applied changes nothing`() throws {
    let directory = try TemporaryDirectory()
    let store = try LogStore(directory: directory.path)
    try store.perform([.append(Self.entries(1...5))])
    // Index 3 is not after 5, so the whole batch is rejected, including the term and vote.
    #expect(throws: DurableError.self) {
      try store.perform([.hardState(StoredHardState(term: 9)), .append(Self.entries(3...3))])
    }
    #expect(try store.load() == StoredState(bounds: 1...5))
    try store.perform([.append(Self.entries(6...6))])
    #expect(try store.load().bounds == 1...6)
  }

  @Test func `the map grows with the log`() throws {
    let directory = try TemporaryDirectory()
    var limits = LogStore.Limits()
    limits.initialMapBytes = 1 << 16
    limits.journalBytes = 1 << 20
    let store = try LogStore(directory: directory.path, limits: limits)
    for start in stride(from: UInt64(1), to: 401, by: 100) {
      try store.perform([.append(Self.entries(start...(start + 99), bytes: 5000))])
    }
    #expect(try store.load().bounds == 1...400)
    #expect(store.usedBytes > 1 << 20)
  }

  @Test func `reaching the maximum is an error that names the path and keeps the log`() throws {
    let directory = try TemporaryDirectory()
    var limits = LogStore.Limits()
    limits.initialMapBytes = 1 << 16
    limits.mapBytesMax = 1 << 18
    let store = try LogStore(directory: directory.path, limits: limits)
    try store.perform([.append(Self.entries(1...2))])
    do {
      try store.perform([.append(Self.entries(3...400, bytes: 5000))])
      Issue.record("the write must fail")
    } catch DurableError.full(let path, _) {
      #expect(path == directory.path)
    }
    #expect(try store.load().bounds == 1...2)
    try store.perform([.append(Self.entries(3...4))])
  }

  @Test func `a second process is rejected`() throws {
    let directory = try TemporaryDirectory()
    let first = try LogStore(directory: directory.path)
    #expect(throws: DurableError.inUse(path: directory.path)) { try LogStore(directory: directory.path) }
    _ = first
  }

  @Test func `an unusable directory is an error that names it`() throws {
    #expect {
      try LogStore(directory: "/proc/nothing/here")
    } throws: { error in
      "\(error)".contains("/proc/nothing")
    }
  }

  @Test func `a damaged entry is found when read`() throws {
    let directory = try TemporaryDirectory()
    do {
      let store = try LogStore(directory: directory.path)
      try store.perform([
        .append(Self.entries(1...3, bytes: 1)),
        .append([StoredEntry(index: 4, term: 1, kind: 0, data: Array("find me in the file".utf8))]),
        .append(Self.entries(5...5)),
      ])
    }
    let url = URL(fileURLWithPath: directory.path + "/data.mdb")
    var bytes = try Data(contentsOf: url)
    while let range = bytes.range(of: Data("find me".utf8)) { bytes[range.lowerBound] = 0 }
    try bytes.write(to: url)
    let store = try LogStore(directory: directory.path)
    #expect(store.lastUnreadableIndex == 4)
    #expect(try store.load().bounds == 5...5)
    #expect(try store.term(at: 3) == 1)
    #expect {
      try store.term(at: 4)
    } throws: { error in
      "\(error)".contains(directory.path) && "\(error)".contains("entry 4")
    }
  }

  @Test func `an unrelated file is rejected`() throws {
    let directory = try TemporaryDirectory()
    try Data(repeating: 0x55, count: 16384).write(to: URL(fileURLWithPath: directory.path + "/data.mdb"))
    #expect {
      try LogStore(directory: directory.path)
    } throws: { error in
      "\(error)".contains(directory.path) && "\(error)".contains("damaged")
    }
  }

  /// The loop reads while a worker thread writes and grows the memory map.
  @Test func `readers and the writer do not affect each other`() async throws {
    let directory = try TemporaryDirectory()
    var limits = LogStore.Limits()
    limits.initialMapBytes = 1 << 16
    let store = try LogStore(directory: directory.path, limits: limits)
    try store.perform([.append(Self.entries(1...1))])
    let writing = Task.detached {
      for index in UInt64(2)...300 { try store.perform([.append(LogStoreTests.entries(index...index, bytes: 3000))]) }
    }
    var last: UInt64 = 1
    while last < 300 {
      let read = try store.entries(from: last, through: 300, byteCountMax: 1 << 20)
      #expect(read.first?.index == last)
      last = read.last?.index ?? last
      await Task.yield()
    }
    try await writing.value
  }

  /// Forming a cluster waits for this: a new store, the bootstrap entry and a vote.
  @Test func `first writes take milliseconds`() throws {
    let directory = try TemporaryDirectory()
    let clock = ContinuousClock()
    let time = try clock.measure {
      let store = try LogStore(directory: directory.path)
      _ = try store.load()
      try store.perform([.hardState(StoredHardState(term: 1)), .append(Self.entries(1...1))])
      try store.perform([.hardState(StoredHardState(term: 2, vote: [1]))])
    }
    // A generous limit, because the disk of a build machine is shared.
    #expect(time < .seconds(2))
    print("first writes took \(time)")
  }
}
