import Base
import Diagnostics
import JSON
import JobRules
import Testing
import Wire

@testable import Workload

@Suite struct VolumeDiagnosticTests {
  @Test(arguments: [true, false]) func `a site whose volumes are on a dead host is one problem`(isRouted: Bool) throws {
    var scene = try Scene()
    let tags: JSONValue =
      isRouted ? ["traefik.enable=true", "traefik.http.routers.w.rule=Host(`shop.example.com`)"] : []
    let groups = ["web", "db"].map { name -> JSONValue in
      [
        "Name": .string(name), "Count": 1, "Tasks": [["Name": "app"]],
        "Volumes": ["v": ["Name": "v", "Type": "host", "Source": .string(name)]],
        "Services": name == "web" ? [["Name": "web", "Tags": tags]] : [],
      ]
    }
    scene.jobs = [try Job(JobDefinition(["ID": "shop", "TaskGroups": .array(groups)]))]
    var (web, db) = (NodeVolume(), NodeVolume())
    (web.id, db.id) = ("aaaaaaaa", "bbbbbbbb")
    try scene.node("dead") { ($0.hostVolumes, $0.status) = (Encoded(["web": web, "db": db]), Node.down) }
    scene.evaluation(.blocked) { $0.failedGroups = ["web": PlacementMetric(), "db": PlacementMetric()] }
    var backups = VolumeBackupObservations()
    for id in [web.id, db.id] {
      var history = VolumeHistory()
      (history.volume.config.id, history.volume.config.plugin, history.snapshots) = (id, "mkdir", [VolumeSnapshot()])
      backups.add(history, on: scene.nodes.last, in: nil, at: Scene.now)
    }
    var overview = scene.overview()
    overview.add(backups)
    let found = overview.diagnostics.filter { $0.kind != .nodeDown }
    #expect(found.count == (isRouted ? 1 : 4))
    #expect((found.first?.summary == "shop.example.com is down.") == isRouted)
    #expect(found.contains { $0.actions.first?.command.contains("volume restore -node pi1 ") == true } == isRouted)
  }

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
