import Base
import HTTP
import Testing

@testable import nomad

/// The application `shop` was removed at hour 10, and deployed again. `logs` is on another host.
@Suite struct RestorePlanTests {
  private static func at(_ hour: Int64) -> Int64 { Interval.hours(hour).nanoseconds }

  private static func history(_ id: String, _ name: String, _ kind: String, node: String = "1", hours: [Int64])
    -> JSONValue
  {
    let volume: JSONValue = [
      "ID": .string(id), "Name": .string(name), "Namespace": "default", "NodeID": .string(node), "PluginID": "mkdir",
      "CreateTime": .integer(at(kind == "deleted" ? 0 : 10)),
    ]
    let snapshots: [JSONValue] = hours.map { ["ID": .string("\(name)\($0)"), "Time": .integer(at($0)), "Version": 1] }
    return ["Kind": .string(kind), "Volume": volume, "Snapshots": .array(snapshots)]
  }

  private let list = VolumeBackupsView(json: [
    "Volumes": [
      history("a", "db", "dynamic", hours: [12]), history("b", "files", "dynamic", hours: [12]),
      history("c", "logs", "dynamic", node: "2", hours: [13]), history("d", "db", "deleted", hours: [5]),
      history("e", "files", "deleted", hours: [5]), history("f", "other", "dynamic", hours: [11]),
      history("g", "other", "deleted", node: "2", hours: [14]),
    ],
    "Jobs": ["a": ["shop"], "b": ["shop"], "c": ["shop"], "f": ["blog"]],
  ])

  private func plan(_ position: Int, _ snapshot: String = "", only: Bool = false, hour: Int64 = 20) throws
    -> RestorePlan
  {
    try RestorePlan([list.volumes[position]], snapshot: snapshot, takesCompanions: !only, list, at: Self.at(hour))
  }

  @Test func `volumes of one instant go back together, and the application's others are named`() throws {
    #expect(try plan(0, "db12").volumes.map(\.volume.id) == ["a", "b"])
    #expect(try plan(0, "db12").staying.map(\.label) == ["logs"])
    #expect(try plan(0, "db12", only: true).staying.map(\.label) == ["files", "logs"])
  }

  @Test func `the data of a removed application goes into the volumes that its jobs use now`() throws {
    for found in [try plan(3), try plan(0, "db5")] {
      #expect(found.volumes.map(\.volume.id) == ["a", "b"] && found.snapshot.id == "db5")
    }
    let refusal = try #require(throws: ClientError.self) { try plan(0) }.text
    #expect(refusal.contains("-snapshot db5") && refusal.contains("-snapshot db12"))
    #expect(try plan(0, hour: 500).snapshot.id == "db12")
  }

  @Test func `a deleted volume does not replace one of its name that was there beside it`() throws {
    #expect(try plan(6).volumes.map(\.volume.id) == ["g"] && plan(5).snapshot.id == "other11")
  }

  @Test func `the question names the releases since, and says to switch a silent host off`() throws {
    let groups: JSONValue = [["Name": "migrate"], ["Name": "web", "Meta": ["nomadd_after": "migrate:completed"]]]
    let versions = [(3, 15), (2, 14), (1, 11)].map { number, hour in
      JobView(json: [
        "ID": "shop", "Version": .integer(number), "SubmitTime": .integer(Self.at(hour)), "TaskGroups": groups,
      ])
    }
    let text = try plan(0, "db12").warnings(silentHost: "host1", versions: [versions], at: Self.at(20)).joined()
    for part in ["versions 2, 3 since", "ran version 1", "What migrate did", "Switch host1 off", "logs stays"] {
      #expect(text.contains(part), "\(text)")
    }
    // That version has the snapshot's number, but is of the later application.
    #expect(try plan(3).release(among: versions) == nil)
  }
}
