import JSON
import Region
import Server
import State
import Testing
import Wire
import Workload

/// What a request takes from a stored version of a job is checked like what it posts.
@Suite struct StoredVersionTests {
  private let server: LoneServer
  private let web = JobKey(id: "web")

  init() throws { server = try LoneServer() }

  private func forbidHostNetwork() throws {
    let namespace: JSONValue = ["Name": "default", "Capabilities": ["DisabledNetworkModes": ["host"]]]
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [namespace]])
  }

  @Test func `preserved resources aim no check at the host's network`() throws {
    try forbidHostNetwork()
    let networks: JSONValue = [["DynamicPorts": [["Label": "web"]], "Mode": "bridge"]]
    let first = registration(group: ["Networks": [["Mode": "bridge"]]], task: ["Resources": ["Networks": networks]])
    _ = try server.call(.jobRegister, first)
    let check: JSONValue = ["Interval": 10_000_000_000, "Timeout": 1_000_000_000, "Type": "tcp"]
    let checked: JSONValue = ["Checks": [check], "Name": "web", "PortLabel": "web", "Provider": "nomad"]
    let second = registration(group: ["Networks": networks], task: ["Services": [checked]])
    var preserving = second
    preserving["PreserveResources"] = true
    #expect(try server.refusal(.jobRegister, preserving).contains("forbids the host's network"))
    _ = try server.call(.jobRegister, second)
    _ = try server.call(.jobRegister, preserving)
  }

  @Test func `a revert restores no dispatched job that the namespace forbids`() throws {
    _ = try server.call(.jobRegister, registration("web", ["ParameterizedJob": [:]]))
    let reply = try server.call(.jobDispatch, ["JobID": "web"])
    let child = try #require(reply["DispatchedJobID"]?.string)
    let revert: JSONObject = ["JobID": .string(child), "JobVersion": 0]
    _ = try server.call(.jobDeregister, ["JobID": .string(child)])
    _ = try server.call(.jobRevert, revert)
    _ = try server.call(.jobDeregister, ["JobID": .string(child)])
    try forbidHostNetwork()
    #expect(try server.refusal(.jobRevert, revert).contains("is not allowed in namespace"))
  }

  private func setNodeStatus(_ status: JSONValue) throws {
    _ = try server.call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": status])
    server.pass(.seconds(1))
  }

  private func scale(to count: JSONValue) throws {
    _ = try server.call(.jobScale, ["JobID": "web", "Count": count, "Target": ["Group": "g"]])
    server.pass(.seconds(1))
  }

  private func haltDeployment(by method: RPCMethod = .deploymentFail) throws {
    let id = try #require(server.state.latestDeployment(of: web)).id
    _ = try server.call(method, ["DeploymentID": .string("\(id)"), "Pause": true])
    _ = try server.call(.jobEvaluate, ["JobID": "web"])
    server.pass(.seconds(1))
  }

  private func submitUnplaceable(_ count: Int, type: JSONValue = "service") throws {
    for number in 0..<count {
      let task: JSONObject = ["Resources": ["CPU": 100, "MemoryMB": 8000]]
      try server.run(task: task, group: ["Update": ["MaxParallel": 1]], source: "\(number)", type: type)
    }
  }

  private var liveVersions: [UInt64?] {
    server.state.allocations(of: web).filter { !$0.isTerminal }.map { $0.job?.version }
  }

  enum Ending: CaseIterable { case notEnded, stop, forgottenStop, zeroCount, removedGroup, newerVersion }

  /// The allocation is lost first, so that it bears no mark of what happens to its job.
  @Test(arguments: Ending.allCases, [("service", false), ("service", true), ("system", false), ("system", true)])
  func `a failed deployment starts no version that was stopped before it`(
    ending: Ending, variant: (type: String, pauses: Bool)
  ) throws {
    let type = JSONValue.string(variant.type)
    let immediate: JSONObject = ["Update": ["MaxParallel": 0]]
    try server.addNode()
    try server.run(group: immediate, type: type)
    try setNodeStatus("down")
    #expect(server.allocation?.clientStatus == .lost)
    switch ending {
    case .notEnded: break
    case .stop, .forgottenStop: _ = try server.call(.jobDeregister, ["JobID": "web"])
    case .zeroCount: try scale(to: 0)
    case .removedGroup: _ = try server.call(.jobRegister, registration("web", ["Type": type], group: ["Name": "h"]))
    case .newerVersion: try server.run(group: immediate, source: "newer", type: type)
    }
    try submitUnplaceable(ending == .forgottenStop ? 8 : 2, type: type)
    try setNodeStatus("ready")
    try haltDeployment(by: variant.pauses ? .deploymentPause : .deploymentFail)
    #expect(liveVersions == (ending == .notEnded ? [0] : []))
  }

  @Test(arguments: ["service", "system"], [RPCMethod.deploymentFail, .deploymentPause])
  func `garbage collection keeps the fallback while its node is away`(type: String, halt: RPCMethod) throws {
    try server.addNode()
    try server.run(group: ["Update": ["MaxParallel": 0]], type: .string(type))
    try submitUnplaceable(1, type: .string(type))
    try haltDeployment(by: halt)
    try setNodeStatus("down")
    _ = try server.call(.systemGarbageCollect, [:])
    server.pass(.seconds(1))
    try server.addNode()
    try setNodeStatus("ready")
    #expect(liveVersions == [0])
  }

  @Test func `a version that still runs remains the fallback after it has left the history`() throws {
    try server.addNode()
    let id = try server.run()
    try submitUnplaceable(8)
    try haltDeployment()
    _ = try server.call(.allocationStop, ["AllocID": id])
    server.pass(.seconds(1))
    #expect(server.state.allocations(of: web).count == 2)
    #expect(liveVersions == [0])
  }

  @Test(arguments: [true, false])
  func `auto_revert passes over a count of zero unless that would restore older tasks`(isOnlyScaled: Bool) throws {
    let update: JSONObject = ["Update": ["AutoRevert": true]]
    try server.run(count: 2, group: update, source: "a")
    try haltDeployment()
    if isOnlyScaled { try scale(to: 0) } else { try server.run(count: 0, group: update, source: "b") }
    _ = try server.call(.jobDeregister, ["JobID": "web"])
    for version: JSONValue in [0, 1, 2] {
      _ = try server.call(.jobStable, ["JobID": "web", "JobVersion": version, "Stable": true])
    }
    try server.run(group: update, source: "c")
    try haltDeployment()
    let job = try #require(server.state.job(web))
    #expect(job.version == 4 && !job.isStopped)
    #expect(job.groups.first?.count == (isOnlyScaled ? 2 : 0))
  }

  @Test(arguments: [true, false], [true, false])
  func `a failed deployment restores no version that the namespace forbids`(isForbidden: Bool, isManual: Bool) throws {
    try server.addNode()
    let update: JSONObject = [
      "Update": [
        "AutoRevert": true, "HealthyDeadline": 2_000_000_000, "MinHealthyTime": 1_000_000_000,
        "ProgressDeadline": 5_000_000_000,
      ]
    ]
    try server.run(group: update, source: "a")
    _ = try server.call(.jobStable, ["JobID": "web", "JobVersion": 0, "Stable": true])
    try server.run(group: update, source: "b")
    let id = try #require(server.state.latestDeployment(of: web)).id
    if isForbidden { try forbidHostNetwork() }
    if isManual { _ = try server.call(.deploymentFail, ["DeploymentID": .string("\(id)")]) }
    server.pass(.seconds(8))
    #expect(server.state.deployment(id)?.status == .failed)
    #expect(server.state.job(web)?.version == (isForbidden ? 1 : 2))
  }
}
