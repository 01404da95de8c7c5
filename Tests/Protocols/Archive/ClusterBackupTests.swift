import Base
import Testing

@testable import Archive

/// The file that brings a cluster back: what is written, what is read and what is rejected.
@Suite struct ClusterBackupTests {
  private static let manifest = ClusterBackup.Manifest(
    region: "eu", cluster: "9d0a", server: "s1", index: 40, unixSeconds: 1_795_351_479)

  private func file(
    snapshot: [UInt8] = [1, 2, 3], authority: String? = "key\ncertificate\n", keys: [[UInt8]] = [[4, 5], [6]]
  ) throws -> [UInt8] {
    var bytes: [UInt8] = []
    try ClusterBackup(manifest: Self.manifest, authority: authority, gossipKeys: keys, snapshot: Spool(snapshot))
      .write { bytes.append(contentsOf: $0) }
    return bytes
  }

  private func bytes(of spool: Spool) throws -> [UInt8] {
    var bytes: [UInt8] = []
    try spool.forEachChunk { bytes.append(contentsOf: $0) }
    return bytes
  }

  @Test func `reads what was written, with a snapshot of several pieces`() throws {
    let snapshot = Array(repeating: Array(UInt8(0)...250), count: 9000).flatMap { $0 }
    let backup = try ClusterBackup(reading: Spool(file(snapshot: snapshot)))
    #expect(backup.manifest == Self.manifest)
    #expect(backup.authority == "key\ncertificate\n")
    #expect(backup.gossipKeys == [[4, 5], [6]])
    #expect(backup.snapshot.inMemory.isEmpty)
    #expect(try bytes(of: backup.snapshot) == snapshot)
  }

  @Test func `a cluster without keys has a backup without them`() throws {
    let backup = try ClusterBackup(reading: Spool(file(authority: nil, keys: [])))
    #expect(backup.authority == nil)
    #expect(backup.gossipKeys.isEmpty)
  }

  @Test func `is a plain tar file`() throws {
    var tar = TarReader()
    let whole = try file()
    try tar.feed(whole.bytes) { _, _ in }
    try tar.finish()
    #expect(tar.names == ["backup.json", "ca-key.pem", "serf.keyring", "snapshot.snap", "SHA256SUMS"])
  }

  @Test func `the snapshot is taken from a backup, and a bare archive is left as it is`() throws {
    #expect(try bytes(of: ClusterBackup.snapshot(in: Spool(file()))) == [1, 2, 3])
    #expect(try ClusterBackup.snapshot(in: [0x1F, 0x8B]) == [0x1F, 0x8B])
    #expect(try ClusterBackup.snapshot(in: []) == [])
  }

  @Test func `a file that was cut before its end mark is refused`() throws {
    let whole = try file()
    for count in stride(from: 0, to: whole.count - Tar.blockBytes, by: 61) {
      #expect(throws: ClusterBackup.Failure.self) { try ClusterBackup(reading: Spool(Array(whole.prefix(count)))) }
    }
  }

  /// Only the padding between the members carries no meaning.
  @Test func `a changed byte in any header or member is refused`() throws {
    let whole = try file()
    for offset in whole.indices where whole[offset] != 0 {
      var changed = whole
      changed[offset] ^= 0x41
      #expect(throws: ClusterBackup.Failure.self, "byte \(offset)") { try ClusterBackup(reading: Spool(changed)) }
    }
  }
}
