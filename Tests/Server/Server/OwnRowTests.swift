import Base
import JSON
import Testing
import Wire
import Workload

@testable import Server

@Suite struct OwnRowTests {
  @Test func `unknown fields survive a write at any depth, and what was removed stays so`() throws {
    let later: JSONValue = [
      "New": "top", "FirstNodeID": "removed", "Volume": ["ID": "v", "New": "nested", "Parameters": ["a": "removed"]],
      "Snapshots": [["ID": "1", "New": "listed"], ["ID": "2", "New": "removed"]],
    ]
    var bytes: [UInt8] = []
    later.pack(into: &bytes)
    let stored: PlainItems = ["record": Base64.encode(bytes.bytes), "new": "item"]
    var history = try VolumeHistory(items: stored)
    history.firstNodeID = ""
    history.volume.config.parameters = ["b": "c"]
    history.snapshots = [VolumeSnapshot(), history.snapshots[0]]
    let written = history.items(replacing: stored)
    let text = String(decoding: try Base64.decode(written["record"] ?? ""), as: UTF8.self)
    #expect(["top", "nested", "listed", "removed"].map { text.contains($0) } == [true, true, true, false])
    #expect(try VolumeHistory(items: written) == history && written["new"] == "item")
  }

  @Test func `an announced alert keeps its unknown fields`() throws {
    let stored: PlainItems = ["announced": #"[{"Key": "a", "Severity": "error", "New": 1}]"#]
    #expect(try AnnouncedAlerts(items: stored).items(replacing: stored)["announced"]?.contains("New") == true)
  }
}

extension LoneServer {
  /// Stores exactly these items below `nomadd/`, as another version might have.
  func plant(_ items: PlainItems, at path: String) {
    let table = OwnTable<PlainItems>(path, read: .policy, write: .leader)
    drive { machine, _, effects in try? table.delete("", &machine.core, &effects) }
    drive { machine, _, effects in try? table.write(items, &machine.core, &effects) }
  }
}
