import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

@Suite struct PeriodicLaunchTests {
  private let server: LoneServer
  private let web = JobKey(id: "web")

  init() throws { server = try LoneServer() }

  /// Times are in seconds. The launch at 1000 is the first after 900.
  @Test func `a launch is skipped only on evidence against it`() {
    func time(_ seconds: Int64) -> WallTime { WallTime(unixNanoseconds: seconds * 1_000_000_000) }
    let table: [(evidence: LaunchEvidence, now: Int64, restart: Int64?)] = [
      (.launch(nil), 1000, nil), (.launch(time(999)), 1000, nil), (.launch(time(1000)), 1000, 1000),
      (.launch(time(1060)), 1000, 1060), (.launch(time(1061)), 1000, nil),
      (.lostRecords, 950, nil), (.lostRecords, 1005, nil), (.lostRecords, 1006, 1006),
      (.clockJump, 5000, nil), (.clockJump, 840, nil), (.clockJump, 839, 839),
    ]
    for row in table {
      let restart = row.evidence.restart(ofLaunchAt: time(1000), after: time(900), at: time(row.now))
      #expect(restart?.unixSeconds == row.restart, "\(row)")
    }
  }

  @Test func `only the dispatched child of a parameterized job is periodic, until it is stopped`() throws {
    let job: JSONObject = ["ParameterizedJob": [:], "Periodic": ["Specs": ["*/2 * * * * * *"]]]
    _ = try server.call(.jobRegister, registration("web", job))
    server.pass(.seconds(6))
    #expect(server.state.children(of: web).isEmpty)
    let id = try #require(try server.call(.jobDispatch, ["JobID": "web"])["DispatchedJobID"]?.string)
    server.pass(.seconds(6))
    #expect(server.state.children(of: JobKey(id: id)).count == 3)
    _ = try server.call(.jobDeregister, ["JobID": .string(id)])
    server.pass(.seconds(6))
    #expect(server.state.children(of: JobKey(id: id)).count == 3)
    _ = try server.call(.systemGarbageCollect, [:])
    #expect(server.state.children(of: web).isEmpty)
  }

  @Test func `an overlap is seen after the parent was purged and run again`() throws {
    let job: JSONObject = ["Periodic": ["Specs": ["* * * * *"], "ProhibitOverlap": true]]
    _ = try server.call(.jobRegister, registration("web", job))
    server.pass(.minutes(1))
    _ = try server.call(.jobDeregister, ["JobID": "web", "Purge": true])
    _ = try server.call(.jobRegister, registration("web", job))
    server.pass(.minutes(2))
    #expect(server.state.children(of: web).count == 1)
  }

  @Test(arguments: [false, true])
  func `a failed or stopped run prohibits an overlap until its tasks have exited`(isStopped: Bool) throws {
    try server.addNode()
    let job: JSONObject = ["Periodic": ["Specs": ["*/2 * * * * * *"], "ProhibitOverlap": true]]
    let group: JSONObject = ["ReschedulePolicy": ["Attempts": 0, "Unlimited": false]]
    _ = try server.call(.jobRegister, registration("web", job, group: group))
    server.pass(.seconds(3))
    let child = try #require(server.state.children(of: web).first).key
    let id = try #require(server.state.allocations(of: child).first).id
    func report(_ status: JSONValue, task: JSONValue) throws {
      let update: JSONValue = ["ID": .string("\(id)"), "ClientStatus": status, "TaskStates": ["t": ["State": task]]]
      _ = try server.call(.nodeUpdateAllocation, ["Alloc": [update]])
    }
    try report(isStopped ? "running" : "failed", task: "running")
    if isStopped { _ = try server.call(.jobDeregister, ["JobID": .string(child.id)]) }
    server.pass(.seconds(4))
    #expect(server.state.children(of: web).count == 1)
    try report(isStopped ? "complete" : "failed", task: "dead")
    server.pass(.seconds(3))
    #expect(server.state.children(of: web).count == 2)
  }

  @Test func `correcting a slow clock does not repeat a launch from before it went wrong`() throws {
    _ = try server.call(.jobRegister, registration("web", ["Periodic": ["Specs": ["*/10 * * * *"]]]))
    server.pass(.minutes(11))
    server.stepClock(by: .minutes(-62))
    server.pass(.minutes(2))
    try #require(server.state.children(of: web).count == 2)
    server.stepClock(by: .minutes(62))
    server.pass(.minutes(2))
    #expect(server.state.children(of: web).count == 2)
    server.pass(.minutes(6))
    #expect(server.state.children(of: web).count == 3)
  }

  @Test func `a clock that is behind does not repeat the launches of a job that has changed`() throws {
    _ = try server.call(.jobRegister, registration("web", ["Periodic": ["Specs": ["* * * * *"]]]))
    server.pass(.minutes(3))
    let launched = server.state.children(of: web)
    let last = try #require(server.state.lastLaunch(of: web)).wall
    try #require(launched.count >= 2)
    _ = try server.call(.jobRegister, registration("web", ["Periodic": ["Specs": ["* * * * *"]], "Meta": ["a": "b"]]))
    server.stepClock(by: .minutes(-5))
    server.pass(.minutes(7))
    for child in launched { #expect(server.state.job(child.key)?.jobModifyIndex == child.jobModifyIndex) }
    let latest = try #require(server.state.lastLaunch(of: web)).wall
    #expect(latest > last)
  }

  @Test func `a posted job cannot pose as a launch`() throws {
    _ = try server.call(.jobRegister, registration("web", ["Periodic": ["Specs": ["* * * * *"]]]))
    _ = try server.call(.jobRegister, registration("web/periodic-4000000000", ["ParentID": "web"]))
    #expect(server.state.children(of: web).isEmpty)
    server.pass(.minutes(2))
    #expect(server.state.children(of: web).count == 2)
  }
}
