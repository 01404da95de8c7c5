import Base
import Crypto
import JSON
import MessagePack
import Raft
import Testing

@testable import Archive

/// Operator snapshots: what is written, what is read and what is rejected.
@Suite struct SnapshotArchiveTests {
  static let configuration = RaftConfiguration([
    RaftServer(id: "4634ce77-a7fa-a653-692f-655c4bd2978f", address: "127.0.5.1:14647")
  ])

  private typealias File = (name: String, content: [UInt8])
  private static let state = Array("state of the region".utf8)

  /// The state is handed over in pieces of an odd size.
  private func archive(state: [UInt8] = state) throws -> [UInt8] {
    let metadata = SnapshotArchiveMetadata(
      index: 40, term: 2, configuration: Self.configuration, configurationIndex: 1, unixMilliseconds: 1_795_351_479_315)
    var writer = SnapshotArchive.Writer(into: Spool())
    for start in stride(from: 0, to: state.count, by: 300_001) {
      try writer.add(state.bytes(start..<min(state.count, start + 300_001)))
    }
    return try writer.finish(metadata, checksum: Digest.sha256.of(state), unixSeconds: 1_795_351_479).inMemory
  }

  private func read(_ bytes: [UInt8]) throws -> (metadata: SnapshotArchiveMetadata, state: [UInt8]) {
    var state: [UInt8] = []
    let metadata = try SnapshotArchive.read(Spool(bytes)) { state.append(contentsOf: $0) }
    return (metadata, state)
  }

  private func refusal(of bytes: [UInt8]) -> String {
    do { return "accepted \(try read(bytes).metadata.id)" } catch { return "\(error)" }
  }

  private func untar(_ bytes: [UInt8]) throws -> [File] {
    var (tar, contents) = (TarReader(), [String: [UInt8]]())
    for start in stride(from: 0, to: bytes.count, by: 7) {
      try tar.feed(bytes.bytes(start..<min(bytes.count, start + 7))) {
        contents[$0, default: []].append(contentsOf: $1)
      }
    }
    try tar.finish()
    return tar.names.map { ($0, contents[$0] ?? []) }
  }

  private func files() throws -> [File] {
    var tar: [UInt8] = []
    try Gzip.expand(Spool(try archive()), limit: 1 << 20) { tar.append(contentsOf: $0) }
    return try untar(tar)
  }

  /// The files of an archive, repacked after a change.
  private func changed(_ change: (inout [File]) -> Void) throws -> [UInt8] {
    var files = try files()
    change(&files)
    return try #require(Gzip.compress(files.map { Tar.file($0.name, $0.content, 0) } + [Tar.end]))
  }

  /// The line that Nomad 1.1.2 wrote.
  @Test func `describes a snapshot as Nomad does`() {
    let text =
      #"{"Version":1,"ID":"2-40-1795351479315","Index":40,"Term":2,"Peers":"ka8xMjcuMC41LjE6MTQ2NDc=","#
      + #""Configuration":{"Servers":[{"Suffrage":0,"ID":"4634ce77-a7fa-a653-692f-655c4bd2978f","#
      + #""Address":"127.0.5.1:14647"}]},"ConfigurationIndex":1,"Size":3817}"# + "\n"
    let metadata = SnapshotArchiveMetadata(
      index: 40, term: 2, configuration: Self.configuration, configurationIndex: 1, size: 3817,
      unixMilliseconds: 1_795_351_479_315)
    #expect(String(decoding: metadata.encoded, as: UTF8.self) == text)
  }

  @Test(arguments: [0, 1, 511, 512, 513, 1_200_000]) func `what is written is read back`(size: Int) throws {
    var random = RandomSource(seed: 7)
    let state = (0..<size).map { _ in UInt8(random.below(256)) }
    let (metadata, back) = try read(try archive(state: state))
    #expect(back == state)
    #expect(metadata.size == size && metadata.index == 40 && metadata.configuration == Self.configuration)
  }

  @Test func `the files are in Nomad's order with both checksums`() throws {
    let files = try files()
    #expect(files.map(\.name) == ["meta.json", "state.bin", "SHA256SUMS"])
    let sums = String(decoding: files[2].content, as: UTF8.self).split(separator: "\n")
    #expect(sums.count == 2)
    #expect(sums[0].hasSuffix("  meta.json") && sums[1].hasSuffix("  state.bin"))
    #expect(sums.allSatisfy { $0.utf8.count == 64 + 2 + 9 })
  }

  @Test func `digests have the form of the HTTP header`() throws {
    // FIPS 180-2, "abc".
    let digest = try SnapshotArchive.digest(of: Spool(Array("abc".utf8)))
    #expect(digest == "sha-256=ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=")
  }

  @Test func `accepts checksum lines with one space`() throws {
    let bytes = try changed { files in
      let text = String(decoding: files[2].content, as: UTF8.self)
      files[2].content = Array(text.replacing("  ", with: " ").utf8)
    }
    #expect(refusal(of: bytes) == "accepted 2-40-1795351479315")
  }

  @Test func `every truncation is rejected`() throws {
    let bytes = try archive()
    for count in 0..<bytes.count {
      let text = refusal(of: Array(bytes[..<count]))
      #expect(!text.hasPrefix("accepted"), "\(count) bytes")
    }
    #expect(refusal(of: []) == "failed to decompress snapshot: EOF")
    #expect(refusal(of: [0x1F]) == "failed to decompress snapshot: unexpected EOF")
    #expect(refusal(of: Array("this is no archive".utf8)) == "failed to decompress snapshot: gzip: invalid header")
    #expect(
      refusal(of: bytes.dropLast(9))
        == "failed to read snapshot file: failed to read or write snapshot data: unexpected EOF")
  }

  @Test func `every changed bit is rejected or harmless`() throws {
    let bytes = try archive()
    let whole = try read(bytes)
    for position in bytes.indices {
      var damaged = bytes
      damaged[position] ^= 0x10
      if let back = try? read(damaged) { #expect(back == whole, "byte \(position)") }
    }
  }

  @Test func `trailing bytes are rejected`() throws {
    let bytes = try archive()
    #expect(refusal(of: bytes + [0]) == "failed to read snapshot file: gzip: invalid checksum")
    #expect(refusal(of: bytes + bytes) == "failed to read snapshot file: gzip: invalid checksum")
  }

  @Test func `a changed state does not match its checksum`() throws {
    let bytes = try changed { $0[1].content[0] ^= 1 }
    #expect(refusal(of: bytes) == "failed checking integrity of snapshot: hash check failed for \"state.bin\"")
  }

  @Test func `missing, duplicate and unexpected files are rejected`() throws {
    #expect(refusal(of: try changed { $0.remove(at: 1) }) == "failed to read snapshot file: it has no state.bin")
    #expect(
      refusal(of: try changed { $0.append($0[1]) })
        == "failed to read snapshot file: it has more than one state.bin")
    #expect(refusal(of: try changed { $0.removeLast() }) == "failed to read snapshot file: it has no SHA256SUMS")
    #expect(
      refusal(of: try changed { $0.append(("../evil", [])) })
        == "failed to read snapshot file: unexpected file \"../evil\" in snapshot")
    #expect(
      refusal(of: try changed { $0[2].content += Array("00  other\n".utf8) })
        == "failed checking integrity of snapshot: list of hashes names \"other\", which is missing")
  }

  /// Small files that expand to huge ones are stopped while they expand.
  @Test func `a zip bomb is stopped`() throws {
    let bomb = try #require(Gzip.compress([[UInt8](repeating: 0, count: 64 << 20)]))
    #expect(bomb.count < 100_000)
    #expect(refusal(of: bomb) == "failed to read snapshot file: the content is too large")
    #expect(throws: Gzip.Failure.tooLarge) { try Gzip.expand(Spool(bomb), limit: 1 << 20) { _ in } }
  }

  @Test(arguments: [
    ("7777777777\u{0}", "failed to read or write snapshot data: unexpected EOF"),
    ("77777777777", "failed to read or write snapshot data: unexpected EOF"),
    ("-0000000001", "archive/tar: invalid tar header (size)"),
    ("00000 00001", "archive/tar: invalid tar header (size)"),
    ("           ", "archive/tar: invalid tar header (size)"),
  ])
  func `wrong sizes are rejected`(size: String, text: String) throws {
    var block = Tar.header("state.bin", 0, 0)
    for (position, byte) in size.utf8.enumerated() { block[124 + position] = byte }
    for position in 148..<156 { block[position] = 0x20 }
    let sum = String(block.reduce(0) { $0 + Int($1) }, radix: 8)
    for (position, byte) in sum.utf8.enumerated() { block[148 + position] = byte }
    let failure = #expect(throws: Tar.Failure.self) { try untar(block + Tar.end) }
    #expect(failure?.text == text)
  }

  @Test func `a binary size that is too large is rejected`() throws {
    var block = Tar.header("state.bin", 0, 0)
    for position in 124..<136 { block[position] = 0xFF }
    block[124] = 0x80
    for position in 148..<156 { block[position] = 0x20 }
    let sum = String(block.reduce(0) { $0 + Int($1) }, radix: 8)
    for (position, byte) in sum.utf8.enumerated() { block[148 + position] = byte }
    #expect(throws: Tar.Failure.badHeader("size")) { try untar(block) }
  }

  @Test func `too many files are rejected`() {
    let files = (0..<17).flatMap { Tar.file("f\($0)", [], 0) }
    #expect(throws: Tar.Failure.tooManyFiles) { try untar(files + Tar.end) }
  }

  @Test(arguments: [
    ("{}", "unknown Version"), ("", "EOF"), (#"{"Version":1}"#, "no ID"),
    (#"{"Version":2,"ID":"x"}"#, "unknown Version"),
    (#"{"Version":1,"ID":"x","Index":0}"#, "no Index"),
    (#"{"Version":1,"ID":"x","Index":18446744073709551615,"Term":1,"Size":0}"#, "no Index"),
    (#"{"Version":1,"ID":"x","Index":5,"Term":1,"Size":-1}"#, "no Size"),
  ])
  func `invalid metadata is rejected`(text: String, reason: String) {
    do {
      _ = try SnapshotArchiveMetadata(decoding: Array(text.utf8))
      Issue.record("accepted")
    } catch {
      #expect("\(error)" == "failed to read snapshot file: failed to decode snapshot metadata: " + reason)
    }
  }
}
