import Archive
import Base
import Crypto
import Raft
import State
import Wire

@testable import Server

extension LoneServer {
  /// The content of `state.bin` in a snapshot of this server.
  func snapshotRecords() throws -> [UInt8] {
    var records: [UInt8] = []
    try state.writeSnapshot { records.append(contentsOf: $0) }
    return records
  }

  /// Uploads a snapshot with these records, and returns the answer as text.
  func restore(records: [UInt8], as token: String = "") throws -> String {
    let metadata = SnapshotArchiveMetadata(
      index: 77, term: 2, configuration: RaftConfiguration(), configurationIndex: 1, unixMilliseconds: 0)
    var writer = SnapshotArchive.Writer(into: Spool())
    try writer.add(records.bytes)
    let archive = try writer.finish(metadata, checksum: Digest.sha256.of(records), unixSeconds: 0).inMemory
    var upload: [UInt8] = []
    StreamChunk.encode(archive, isLast: true, into: &upload)
    let (stream, start) = open(.operatorSnapshotRestore, [:], as: token)
    drive { $0.sendStream(stream, upload, at: $1, effects: &$2) }
    pass(.seconds(1))
    return String(decoding: streamed[start...], as: UTF8.self)
  }
}
