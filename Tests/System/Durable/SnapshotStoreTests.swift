import Base
import Foundation
import Testing

@testable import Durable

@Suite struct SnapshotStoreTests {
  private func snapshot(_ index: UInt64, term: UInt64 = 1) -> StoredSnapshot {
    StoredSnapshot(
      index: index, term: term, metadata: Array("meta \(index)".utf8),
      state: Spool([UInt8](repeating: UInt8(index), count: 5000)))
  }

  /// With its state read into memory.
  private func loaded(_ snapshot: StoredSnapshot?) throws -> StoredSnapshot? {
    var (copy, state) = (snapshot, Spool())
    try snapshot?.state.forEachChunk { state.append($0) }
    copy?.state = state
    return copy
  }

  @Test(arguments: [100, 5 << 20]) func `a spool becomes a snapshot where it lies`(size: Int) throws {
    let directory = try TemporaryDirectory()
    let store = try SnapshotStore(directory: directory.path)
    func files() throws -> [String] { try FileManager.default.contentsOfDirectory(atPath: directory.path) }
    func inode() throws -> Int? {
      try files().first.map { try FileManager.default.attributesOfItem(atPath: directory.path + "/" + $0) }?[
        .systemFileNumber] as? Int
    }
    let bytes = [UInt8](repeating: 7, count: size)
    var state = store.makeSpool()
    state.append(bytes.bytes)
    state.spill()
    state.append(bytes.bytes(0..<3))
    #expect(try files().count == (size > 100 ? 1 : 0))
    let before = try inode()
    let metadata = [UInt8](repeating: 1, count: SnapshotStore.reservedMetadataBytes)
    let snapshot = StoredSnapshot(index: 5, term: 1, metadata: metadata, state: state)
    try store.save(snapshot)
    #expect(try files().count == 1 && (try before == nil || before == inode()))
    #expect(try loaded(store.newest().snapshot) == loaded(snapshot))
    #expect(try loaded(snapshot)?.state.inMemory == bytes + [7, 7, 7])
  }

  @Test func `a spool that is not saved leaves no file, and a small one outlives a failed save`() throws {
    let directory = try TemporaryDirectory()
    let store = try SnapshotStore(directory: directory.path + "/snapshots")
    let much = [UInt8](repeating: 7, count: 4 << 20)
    do {
      var dropped = store.makeSpool()
      dropped.append(much.bytes)
      dropped.spill()
    }
    #expect(try FileManager.default.contentsOfDirectory(atPath: store.directory).isEmpty)
    try FileManager.default.removeItem(atPath: store.directory)
    var (small, large) = (store.makeSpool(), store.makeSpool())
    small.append(much.bytes(0..<2))
    large.append(much.bytes)
    large.spill()
    let metadata = [UInt8](repeating: 1, count: SnapshotStore.reservedMetadataBytes)
    for state in [small, large] {
      #expect(throws: DurableError.self) { try store.save(.init(index: 5, term: 1, metadata: metadata, state: state)) }
    }
    #expect(try small.chunk(at: 0) == [7, 7])
    #expect(throws: SpoolError.self) { try large.chunk(at: 0) }
  }

  @Test func `the newest snapshot is read and two are kept`() throws {
    let directory = try TemporaryDirectory()
    let store = try SnapshotStore(directory: directory.path + "/snapshots")
    #expect(try store.newest().snapshot == nil)
    for index in UInt64(9)...12 { try store.save(snapshot(index, term: index / 4)) }
    #expect(try loaded(store.newest().snapshot) == snapshot(12, term: 3))
    #expect(try FileManager.default.contentsOfDirectory(atPath: store.directory).count == SnapshotStore.retained)
  }

  @Test(arguments: [UInt64(2), 3])
  func `the snapshot of a rollback replaces one that reaches further`(_ term: UInt64) throws {
    let directory = try TemporaryDirectory()
    let store = try SnapshotStore(directory: directory.path)
    try store.save(snapshot(100, term: 2))
    try store.save(snapshot(7, term: term))
    #expect(try loaded(store.newest().snapshot) == snapshot(7, term: term))
    #expect(try FileManager.default.contentsOfDirectory(atPath: store.directory).count == 1)
  }

  @Test(arguments: [0, 20, 40, 3000, -1])
  func `a damaged snapshot is skipped for the previous one`(_ offset: Int) throws {
    let directory = try TemporaryDirectory()
    let store = try SnapshotStore(directory: directory.path)
    try store.save(snapshot(1))
    try store.save(snapshot(2))
    let name = try FileManager.default.contentsOfDirectory(atPath: directory.path).sorted().last
    try directory.damage(try #require(name), at: offset)
    let result = try SnapshotStore(directory: directory.path).newest()
    #expect(try loaded(result.snapshot) == snapshot(1))
    #expect(result.skipped.count == 1)
  }

  @Test func `a snapshot that its owner cannot read is skipped`() throws {
    let directory = try TemporaryDirectory()
    let store = try SnapshotStore(directory: directory.path)
    try store.save(snapshot(1))
    try store.save(snapshot(2))
    let result = try store.newest { $0.index == 2 ? "no state" : nil }
    #expect(try loaded(result.snapshot) == snapshot(1) && result.skipped.count == 1 && result.lost == 2)
  }

  @Test func `a truncated snapshot is skipped`() throws {
    let directory = try TemporaryDirectory()
    let store = try SnapshotStore(directory: directory.path)
    try store.save(snapshot(1))
    let name = try #require(try FileManager.default.contentsOfDirectory(atPath: directory.path).first)
    let url = URL(fileURLWithPath: directory.path + "/" + name)
    for length in [0, 7, 35, 44, 2000] {
      try Data(contentsOf: url).prefix(length).write(to: url)
      #expect(try store.newest().snapshot == nil)
      try store.save(snapshot(1))
    }
  }

  @Test func `leftovers of an interrupted save are removed`() throws {
    let directory = try TemporaryDirectory()
    let leftover = directory.path + "/0000-0000.snapshot.tmp"
    try Data([1, 2, 3]).write(to: URL(fileURLWithPath: leftover))
    let store = try SnapshotStore(directory: directory.path)
    #expect(!FileManager.default.fileExists(atPath: leftover))
    #expect(try store.newest().snapshot == nil)
  }

  @Test func `a full disk is an error and leaves no partial file`() throws {
    // Every write to /dev/full fails with "no space left".
    #expect {
      try Files.write([[1, 2, 3]], to: "/dev/full")
    } throws: { error in
      guard case .full("/dev/full", _)? = error as? DurableError else { return false }
      return true
    }
  }

  @Test func `the checksum is the standard one`() {
    #expect(CRC64.of(Array("123456789".utf8).bytes) == 0x995d_c9bb_df19_39fa)
    let text = Array("the quick brown fox jumps over the lazy dog".utf8)
    var pieces = CRC64()
    pieces.add(text.bytes(0..<5))
    pieces.add(text.bytes(5..<text.count))
    #expect(pieces.value == CRC64.of(text.bytes))
  }
}
