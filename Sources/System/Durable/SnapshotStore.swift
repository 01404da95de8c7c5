import Base

/// A snapshot as plain data; `metadata` is defined by the owner.
public struct StoredSnapshot: Hashable, Sendable {
  /// The index of the last log entry that the snapshot covers.
  public var index: UInt64
  /// The term of the last log entry that the snapshot covers.
  public var term: UInt64
  public var metadata: [UInt8]
  public var state: [UInt8]

  public init(index: UInt64, term: UInt64, metadata: [UInt8], state: [UInt8]) {
    self.index = index
    self.term = term
    self.metadata = metadata
    self.state = state
  }
}

/// Snapshot files in their own directory. A file gets its final name only once it is complete and durable; the two
/// newest are kept. All calls block, so use them on a worker thread or before the loop starts.
public struct SnapshotStore: Sendable {
  public let directory: String

  /// Number of files kept.
  public static let retained = 2
  private static let signature = Array("nomadsn1".utf8)
  private static let headerBytes = 8 + 8 + 8 + 4 + 8
  private static let suffix = ".snapshot"

  /// Creates the directory if needed, and removes the leftovers of an interrupted save.
  public init(directory: String) throws(DurableError) {
    self.directory = directory
    try Files.makeDirectory(directory)
    for name in try Files.names(in: directory) where name.hasSuffix(".tmp") {
      try Files.remove(directory + "/" + name)
    }
  }

  /// Makes a snapshot durable, then removes those no longer needed.
  public func save(_ snapshot: StoredSnapshot) throws(DurableError) {
    var header = Self.signature
    header.append(bigEndian: snapshot.index)
    header.append(bigEndian: snapshot.term)
    header.append(bigEndian: UInt32(clamping: snapshot.metadata.count))
    header.append(bigEndian: UInt64(snapshot.state.count))
    var checksum = CRC64()
    for part in [header, snapshot.metadata, snapshot.state] { checksum.add(part.bytes) }
    var trailer: [UInt8] = []
    trailer.append(bigEndian: checksum.value)

    let path = directory + "/" + Self.name(index: snapshot.index, term: snapshot.term)
    let temporary = path + ".tmp"
    do throws(DurableError) {
      try Files.write([header, snapshot.metadata, snapshot.state, trailer], to: temporary)
      try Files.rename(temporary, to: path)
    } catch {
      // A partial file is useless and takes space on a full disk. If removing it fails too, report the first error.
      do throws(DurableError) { try Files.remove(temporary) } catch {}
      throw error
    }
    try Files.synchronizeDirectory(directory)
    for name in try names().dropFirst(Self.retained) { try Files.remove(directory + "/" + name) }
  }

  /// The newest snapshot that is intact and passes the `defect` check, and the errors of newer ones. `lost` is the
  /// highest index of those: an older snapshot can replace them only together with the log.
  public func newest(
    _ defect: (StoredSnapshot) -> String? = { _ in nil }
  ) throws(DurableError) -> (snapshot: StoredSnapshot?, skipped: [DurableError], lost: UInt64?) {
    var skipped: [DurableError] = []
    var lost: UInt64?
    for name in try names() {
      let path = directory + "/" + name
      guard let bytes = try Files.read(path) else { continue }
      var what = "length or checksum is wrong"
      if let snapshot = Self.decode(bytes) {
        guard let found = defect(snapshot) else { return (snapshot, skipped, lost) }
        what = found
      }
      skipped.append(.damaged(path: path, what: what))
      lost = max(lost ?? 0, Self.index(of: name))
    }
    return (nil, skipped, lost)
  }

  /// Newest first, by term and index, which are in the name with a fixed width.
  private func names() throws(DurableError) -> [String] {
    try Files.names(in: directory).filter { $0.hasSuffix(Self.suffix) }.reversed()
  }

  private static func name(index: UInt64, term: UInt64) -> String {
    func hex(_ value: UInt64) -> String {
      let digits = String(value, radix: 16)
      return String(repeating: "0", count: 16 - digits.count) + digits
    }
    return hex(term) + "-" + hex(index) + suffix
  }

  private static func index(of name: String) -> UInt64 {
    UInt64(name.dropFirst(17).prefix(16), radix: 16) ?? .max
  }

  private static func decode(_ bytes: [UInt8]) -> StoredSnapshot? {
    guard bytes.count >= headerBytes + 8, bytes.starts(with: signature) else { return nil }
    let span = bytes.bytes
    let body = span.extracting(0..<(bytes.count - 8))
    guard CRC64.of(body) == span.uint64(at: bytes.count - 8) else { return nil }
    do throws(ByteError) {
      var reader = ByteReader(body, at: signature.count)
      let index = try reader.readUInt64()
      let term = try reader.readUInt64()
      let metadataCount = Int(try reader.readUInt32())
      let stateCount = Int(clamping: try reader.readUInt64())
      let metadata = try reader.readBytes(metadataCount)
      let state = try reader.readBytes(stateCount)
      guard reader.isAtEnd else { return nil }
      return StoredSnapshot(index: index, term: term, metadata: metadata, state: state)
    } catch {
      return nil
    }
  }
}
