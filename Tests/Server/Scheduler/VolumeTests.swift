import Base
import JSON
import Scheduler
import Testing
import Workload

/// The nodes `a` and `b` each have a dynamic volume `data`, whose ID is the node's name.
@Suite struct VolumePlacementTests {
  private let player: Player

  init() throws {
    player = try Player(["nodes": ["a": ["mem": 4000], "b": ["mem": 4000]]])
    var (volume, single) = (HostVolume(), HostVolume.Capability())
    single.accessMode = HostVolume.Capability.singleWriter
    (volume.config.namespace, volume.capabilities) = ("default", [HostVolume.Capability(), single])
    for name in ["a", "b"] {
      player.cluster.change(name) {
        ($0.hostVolumes, $0.volumeIDs) = (["data": false], ["data": name])
        $0.dynamicVolumes = ["data": VolumeAvailability(volume)]
      }
    }
  }

  private func job(_ id: JSONValue = "web", count: JSONValue, _ more: JSONValue) -> JSONValue {
    var volume: JSONValue = ["Name": "v", "Type": "host", "Source": "data"]
    for (name, value) in more.members { volume[member: name] = value }
    let task: JSONValue = ["Name": "t", "Driver": "exec", "Resources": ["CPU": 10, "MemoryMB": 10]]
    let group: JSONValue = ["Name": "g", "Count": count, "Tasks": [task], "Volumes": ["v": volume]]
    return ["ID": id, "TaskGroups": [group]]
  }

  private func plan(_ job: JSONValue) throws -> (nodes: [String], answer: String) {
    let plan = try player.dryRun(Job(job))
    return (plan.placed.map(\.nodeName).sorted(), plan.placementFailures.first?.description ?? "")
  }

  private func claim(_ volume: String) {
    var claim = VolumeClaim()
    (claim.job, claim.group, claim.volumeName, claim.volumeID) = (JobKey(id: "web"), "g", "data", volume)
    player.cluster.claims.append(claim)
  }

  @Test func `a job gets only the modes that the volume has`() throws {
    #expect(try plan(job(count: 3, [:])).nodes.count == 3)
    let answer = try plan(job(count: 1, ["ReadOnly": true])).answer
    #expect(answer.contains("lacks the capability single-node-reader-only with file-system"))
  }

  @Test func `only a group whose own volume is withheld is marked as waiting for it`() throws {
    func awaitsVolume(in namespace: String) throws -> Bool? {
      var volume = HostVolume()
      volume.config.namespace = namespace
      for name in ["a", "b"] {
        player.cluster.change(name) { $0.dynamicVolumes = ["data": VolumeAvailability(volume, isWithheld: true)] }
      }
      return try player.dryRun(Job(job(count: 1, [:]))).evaluation.failedGroups["g"]?.awaitsVolume
    }
    #expect(try awaitsVolume(in: "default") == true)
    #expect(try awaitsVolume(in: "other") == false)
  }

  @Test func `a single writer is alone, in its own plan and among other jobs`() throws {
    let single: JSONValue = ["AccessMode": "single-node-single-writer"]
    let (nodes, answer) = try plan(job(count: 3, single))
    #expect(nodes == ["a", "b"] && answer.hasSuffix("already has a writer"))
    try player.play(["run": job("other", count: 1, [:])])
    player.cluster.settle()
    #expect(try plan(job(count: 2, single)).nodes.count == 1)
  }

  @Test func `allocations whose own volume is missing fail together, and leave the others their place`() throws {
    player.cluster.change("b") { $0.hostVolumes["data[2]"] = false }
    let plan = try player.dryRun(Job(job(count: 5000, ["PerAlloc": true])))
    #expect(plan.placed.map { $0.index } == [2] && plan.placed.first?.nodeName == "b")
    #expect(plan.evaluation.failedGroups["g"]?.coalescedFailures == 4998)
    #expect(plan.placementFailures.first?.description.contains("data[0]") == true)
  }

  @Test(arguments: ["system", "sysbatch"]) func `a sticky group on every node claims more`(_ type: String) throws {
    claim("b")
    var everywhere = job(count: 1, ["Sticky": true])
    everywhere[member: "Type"] = .string(type)
    #expect(try plan(everywhere).nodes == ["a", "b"])
  }

  @Test func `a sticky group returns to its volumes, and only then claims more`() throws {
    claim("b")
    #expect(try plan(job(count: 1, ["Sticky": true])).nodes == ["b"])
    player.cluster.change("b") { $0.isEligible = false }
    let (nodes, answer) = try plan(job(count: 2, ["Sticky": true]))
    #expect(nodes.isEmpty && answer.hasSuffix("the host b has room, but is marked as ineligible"))
    claim("a")
    #expect(try plan(job(count: 2, ["Sticky": true])).nodes == ["a"])
  }
}
