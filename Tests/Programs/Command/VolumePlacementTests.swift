import Base
import HTTP
import Testing

@testable import nomad

/// Each of three services has a volume of its own, and each node has room for a number of services.
@Suite struct VolumePlacementTests {
  private static let names = ["db", "queue", "web"]

  private func homes(room: [Int], existing: [String: Int] = [:]) -> [String: String] {
    let groups: [JSONValue] = Self.names.map {
      ["Name": .string($0), "Volumes": ["v": ["Name": "v", "Type": "host", "Source": .string($0)]]]
    }
    let nodes = room.indices.map {
      NodeView(json: [
        "ID": .string("\($0)"), "Name": .string("\($0)"), "Status": "ready", "SchedulingEligibility": "eligible",
        "Attributes": ["plugins.host_volume.mkdir.version": "1"],
      ])
    }
    let placement = VolumePlacement(
      job: JobView(json: ["ID": "shop", "TaskGroups": .array(groups)]),
      missing: Self.names.filter { existing[$0] == nil }.map { VolumeView(json: ["Name": .string($0)]) },
      existing: existing.map { VolumeView(json: ["Name": .string($0), "NodeID": .string("\($1)")]) }, nodes: nodes)
    return placement.choose { rehearsal in
      var left = room
      for node in existing.values { left[node] -= 1 }
      return Set(
        JobView(json: rehearsal).taskGroups.filter { group in
          guard let node = group.constraints.first.flatMap({ Int($0.json.text("RTarget")) }) else { return false }
          left[node] -= 1
          return left[node] < 0
        }.map(\.name))
    }.mapValues(\.name)
  }

  @Test func `new volumes share one node whenever one has room, and never overfill any`() {
    for number in 0..<64 {
      let room = [number % 4, number / 4 % 4, number / 16]
      let found = homes(room: room)
      #expect((Set(found.values).count == 1 && found.count == 3) == room.contains(3), "\(room)")
      #expect(found.count == min(3, room.reduce(0, +)), "\(room)")
      #expect(room.indices.allSatisfy { node in found.values.count { $0 == "\(node)" } <= room[node] }, "\(room)")
    }
  }

  @Test func `a later volume joins the application's others`() {
    #expect(homes(room: [3, 3, 3], existing: ["db": 2]) == ["queue": "2", "web": "2"])
  }
}
