import Base
import Diagnostics
import JSON
import JobRules
import Testing
import Wire

@testable import Workload

@Suite struct VolumeDiagnosticTests {
  /// A group has run on a lost node with the volume `first`, and now runs on a node whose volume has this ID.
  @Test(arguments: ["first", "second"]) func `only another volume than the one in use may be deleted`(id: String) throws
  {
    var scene = try Scene()
    let volumes: JSONValue = ["v": ["Name": "v", "Type": "host", "Source": "data"]]
    let job: JSONObject = [
      "ID": "db", "TaskGroups": [["Name": "main", "Volumes": volumes, "Tasks": [["Name": "app"]]]],
    ]
    scene.jobs = [try Job(JobDefinition(job))]
    for isLost in [true, false] {
      var volume = NodeVolume()
      volume.id = isLost ? "first" : id
      try scene.node(isLost ? "old" : "new") { node in
        node.hostVolumes = Encoded(["data": volume])
        node.status = isLost ? Node.down : Node.ready
      }
      scene.allocation(isLost ? .lost : .running)
    }
    let advisesDeletion = scene.overview().diagnostics.contains { $0.remedy.contains("volume delete") }
    #expect(advisesDeletion == (id == "second"))
  }
}
