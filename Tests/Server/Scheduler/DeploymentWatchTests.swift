import Base
import JSON
import Scheduler
import Testing
import Wire
import Workload

@Suite struct DeploymentWatchTests {
  private let now = WallTime(unixNanoseconds: 1_000_000_000_000)

  private func version(_ number: UInt64, isStable: Bool, count: Int64 = 1) throws -> Job {
    let group: JSONValue = ["Name": "g", "Count": .integer(count), "Tasks": [["Name": "t", "Driver": "exec"]]]
    var job = try Job(["ID": "web", "TaskGroups": [group]])
    job.version = number
    job.isStable = isStable
    return job
  }

  private func deployment(of job: Job, reverts: Bool = true) -> Deployment {
    var update = UpdateStrategy()
    update.autoRevert = reverts
    var group = DeploymentGroup(update)
    group.desiredTotal = 1
    group.requireProgressBy = GoTime(now + .seconds(10))
    var deployment = Deployment(id: DeploymentID(high: 1, low: 1), job: job)
    deployment.groups = ["g": group]
    return deployment
  }

  @Test func `nothing is done before the deadline`() throws {
    var watch = DeploymentWatch()
    let deployment = deployment(of: try version(0, isStable: false))
    #expect(watch.review(deployment, allocations: [], versions: [], at: now).isEmpty)
    #expect(watch.deadline(deployment) == now + .seconds(10))
  }

  @Test func `a deployment that makes no progress reverts to the last stable version`() throws {
    var watch = DeploymentWatch()
    let new = try version(2, isStable: false, count: 2)
    let versions = [try version(0, isStable: true, count: 3), try version(1, isStable: true), new]
    let late = now + .seconds(10)
    let text = "Failed due to progress deadline"
    #expect(
      watch.review(deployment(of: new), allocations: [], versions: versions, at: late)
        == [.fail(description: text + " - rolling back to job version 1", revertTo: 1)])
    #expect(
      watch.review(deployment(of: new, reverts: false), allocations: [], versions: versions, at: late)
        == [.fail(description: text, revertTo: nil)])
    #expect(
      watch.review(deployment(of: new), allocations: [], versions: [new], at: late)
        == [.fail(description: text + " - no stable job version to auto revert to", revertTo: nil)])
  }
}
