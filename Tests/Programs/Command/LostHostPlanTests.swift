import Base
import HTTP
import Testing

@testable import nomad

/// The host `lost` has the volume `db`.
@Suite struct LostHostPlanTests {
  private func plan(backupAt: Int64?, mirrorAt: Int64? = nil, second: JSONValue = "ready") throws -> [String] {
    let nodes = [("lost", "down"), ("second", second), ("third", "ready")].map { (name: JSONValue, status) in
      NodeView(json: ["ID": name, "Name": name, "Status": status, "SchedulingEligibility": "eligible"])
    }
    var volume: JSONObject = ["ID": "a", "Name": "db", "Namespace": "default", "NodeID": "lost", "PluginID": "mkdir"]
    volume["Mirror"] = mirrorAt.map {
      ["Phase": "alone", "NodeID": "second", "Application": "shop", "Since": .integer($0)]
    }
    let snapshots: [JSONValue] = backupAt.map { [["ID": "s", "Time": .integer($0), "Version": 1]] } ?? []
    let list = VolumeBackupsView(json: [
      "Volumes": [["Kind": "dynamic", "Volume": .object(volume), "Snapshots": .array(snapshots)]]
    ])
    return try LostHostPlan(of: nodes[0], among: nodes, target: nil, list, at: 100).sentences
  }

  @Test func `the newer of the mirror and the backup goes on`() throws {
    #expect(try plan(backupAt: 1, mirrorAt: 2).first?.hasPrefix("db: the mirror on second goes on") == true)
    #expect(try plan(backupAt: 3, mirrorAt: 2).first?.hasPrefix("db: the backup is restored on second") == true)
  }

  @Test func `a newer mirror is not given up because its host is down`() {
    #expect(throws: ClientError.self) { try plan(backupAt: 1, mirrorAt: 2, second: "down") }
  }

  @Test func `a volume without a copy is called lost`() throws {
    #expect(try plan(backupAt: nil).first?.contains("all its data is lost") == true)
  }
}
