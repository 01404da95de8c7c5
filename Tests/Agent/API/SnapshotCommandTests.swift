import Archive
import Base
import Crypto
import Foundation
import HTTP
import Raft
import Testing
import Wire

@testable import nomad

/// `nomad operator snapshot` and the help of `operator raft recover`.
@Suite struct SnapshotCommandTests {
  private func archive(_ state: [UInt8] = [UInt8](repeating: 0x80, count: 4233)) throws -> [UInt8] {
    let metadata = SnapshotArchiveMetadata(
      index: 77, term: 2, configuration: RaftConfiguration(), configurationIndex: 1, unixMilliseconds: 1_795_350_595_847
    )
    var writer = SnapshotArchive.Writer(into: Spool())
    try writer.add(state.bytes)
    return try writer.finish(metadata, checksum: Digest.sha256.of(state), unixSeconds: 0).inMemory
  }

  /// Passes `body` the path of a file with these bytes, and removes the file afterwards.
  private func withFile(_ bytes: [UInt8]?, _ body: (String) throws -> Void) throws {
    let path = FileManager.default.temporaryDirectory.path + "/nomadd-\(UUID().uuidString).snap"
    if let bytes { try Data(bytes).write(to: URL(filePath: path)) }
    defer { try? FileManager.default.removeItem(atPath: path) }
    try body(path)
  }

  @Test func `inspect uses Nomad's layout`() throws {
    try withFile(try archive()) { path in
      var bench = CommandBench()
      #expect(bench.run("operator snapshot inspect \(path)") == 0)
      #expect(
        bench.output == """
          ID       2-77-1795350595847
          Size     4233
          Index    77
          Term     2
          Version  1

          """)
      #expect(bench.sent.isEmpty)
      #expect(bench.run("operator snapshot inspect -json \(path)") == 0)
      #expect(bench.output.contains("\"Index\": 77"))
    }
  }

  @Test func `inspect reports what is wrong`() throws {
    var bench = CommandBench()
    #expect(bench.run("operator snapshot inspect") == 1)
    #expect(bench.errors.hasPrefix("This command takes one argument: <filename>\n"))
    #expect(bench.run("operator snapshot inspect /nowhere/x") == 1)
    #expect(bench.errors == "Error opening snapshot file: open /nowhere/x: no such file or directory\n")
    try withFile(Array("not an archive".utf8)) { path in
      #expect(bench.run("operator snapshot inspect \(path)") == 1)
      #expect(
        bench.errors == "Error verifying snapshot: failed to decompress snapshot: gzip: invalid header\n")
    }
  }

  @Test func `state shows every record but no secrets`() throws {
    var state: [UInt8] = [0x80]
    state.append(2)
    state.packMapHeader(2)
    state.pack("Key")
    state.pack("nodes")
    state.pack("Value")
    state.pack(unsigned: 36)
    state.append(0)
    state.packMapHeader(3)
    state.pack("ID")
    state.pack("4634ce77-a7fa-a653-692f-655c4bd2978f")
    state.pack("SecretID")
    state.pack("5634ce77-a7fa-a653-692f-655c4bd2978f")
    state.pack("At")
    state.pack(GoTime(unixSeconds: 1_795_350_595))
    state += [30, 0x81]
    state.pack("WrappedKeys")
    state += [0x91, 0x81]
    state.pack("KeyEncryptionKey")
    state.pack("opens every variable")
    // The records of a table need not be together.
    state += [200, 0x91, 0xFF, 2, 0x01, 200, 0x02]
    try withFile(try archive(state)) { path in
      var bench = CommandBench()
      #expect(bench.run("operator snapshot state \(path)") == 0)
      let shown = try JSONValue(parsing: Array(bench.output.utf8))
      #expect(shown["SnapshotMeta"]?["Index"]?.integer == 77)
      #expect(shown["Indexes"] == [["Key": "nodes", "Value": 36], 1])
      #expect(shown["Nodes"]?.array?.first?["At"] == "2026-11-22T12:29:55Z")
      #expect(shown["Nodes"]?.array?.first?["SecretID"] == "<hidden>")
      #expect(shown["RootKeys"] == [["WrappedKeys": [["KeyEncryptionKey": "<hidden>"]]]])
      #expect(shown["Type200"] == [[-1], 2])
      #expect(!bench.output.contains("5634ce77") && bench.sent.isEmpty)
    }
    try withFile(try archive([0x80, 0, 0x82])) { path in
      var bench = CommandBench()
      #expect(bench.run("operator snapshot state \(path)") == 1)
      #expect(bench.errors == "Error reading snapshot: the state is malformed at byte 1\n")
    }
    try withFile(Array(try archive(state).dropLast(9))) { path in
      var bench = CommandBench()
      #expect(bench.run("operator snapshot state \(path)") == 1)
      #expect(bench.errors.hasPrefix("Error verifying snapshot: "))
    }
  }

  /// The bench's agent sends no digest, as if a proxy had dropped it.
  @Test func `an unverified snapshot is not kept`() throws {
    try withFile(nil) { path in
      var bench = CommandBench(["GET /v1/operator/snapshot": "cut off"])
      #expect(bench.run("operator snapshot save \(path)") == 1)
      #expect(bench.errors == "Failed to get snapshot file: missing or duplicate digest header\n")
      #expect(!FileManager.default.fileExists(atPath: path))
    }
  }

  @Test func `restore shows the server's error`() throws {
    try withFile(Array("x".utf8)) { path in
      var bench = CommandBench()
      let reason = "failed to restore from snapshot: failed to decompress snapshot: gzip: invalid header"
      bench.answers = ["PUT /v1/operator/snapshot": (500, reason)]
      #expect(bench.run("operator snapshot restore \(path)") == 1)
      #expect(bench.errors == "Failed to get restore snapshot: \(reason)\n")
    }
  }

  @Test func `recover has help and needs the nomadd executable`() {
    var bench = CommandBench()
    #expect(bench.run("operator raft recover -help") == 0)
    #expect(bench.output.contains("nomadd") && bench.output.contains("-data-dir=<dir>"))
    #expect(bench.run("operator raft recover -data-dir x") == 1)
    #expect(bench.errors.contains("nomadd"))
  }
}
