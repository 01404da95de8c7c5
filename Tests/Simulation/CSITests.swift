import Base
import CSI
import Client
import Server
import State
import Testing
import Wire
import Workload

@testable import Simulator

/// A cluster with a plugin that attaches and stages one volume, and that objects to every call out of order.
private final class Storage {
  let story: Story
  /// By node ID.
  var attached: Set<String> = [], staged: Set<String> = [], published: [String: Set<String>] = [:]
  var exists = false
  var failing: CSIDirective.Action?
  /// Runs once, when a call has taken effect and is not answered yet. Returns whether the answer is an error.
  var interruption: (action: CSIDirective.Action, body: (VirtualAgent) -> Bool)?

  var simulation: Simulation { story.simulation }
  var volume: CSIVolume? { story.leader?.server?.state.csi[ScopedName("v", in: "default")] }
  var writers: [VirtualAgent] { story.clients.flatMap { one in one.tasks.filter { $0.task == "db" }.map { _ in one } } }

  private static let modes = #""AccessMode": "single-node-writer", "AttachmentMode": "file-system""#

  init(servers: Int = 1) throws {
    story = Story(servers: servers) { $0.limits.snapshotThreshold = 20 }
    for client in [story.addClient("a"), story.addClient("b")] {
      client.plugin = { [unowned self, unowned client] in receive($0, on: client) }
    }
    try story.form()
    try run("plugin", job: #""Type": "system","#, task: #""CSIPluginConfig": {"ID": "p", "Type": "monolith"},"#)
    try wait("the plugin") { story.leader?.server?.state.csi.plugin("p").stub.health.healthyNodes == 2 }
  }

  private func receive(_ call: CSIDirective, on agent: VirtualAgent) {
    simulation.after(.milliseconds(10)) { [self, life = agent.life] in
      let works = agent.tasks.contains(call.task) && call.action != failing
      var outcome = works ? perform(call, on: agent) : .failure("broken")
      if works, interruption?.action == call.action, interruption.take()?.body(agent) == true {
        outcome = .failure("EOF")
      }
      simulation.turn(agent, life: life) { $0.handleCSI(call.number, outcome, at: $1) }
    }
  }

  private func perform(_ call: CSIDirective, on agent: VirtualAgent) -> CSIOutcome {
    let node = call.targetPath.isEmpty ? call.order.claim.externalNodeID : agent.nodeID
    switch call.action {
    case .probe:
      var instance = call.instance
      instance.controller?.creates = true
      instance.controller?.attaches = true
      instance.host?.stages = true
      instance.host?.id = agent.nodeID
      return .probed(instance)
    case .create, .validate: exists = true
    case .attach: attached.insert(node)
    case .stage: staged.insert(node)
    case .publish: published[node, default: []].insert(call.targetPath)
    case .unpublish: published[node]?.remove(call.targetPath)
    case .unstage: staged.remove(node)
    case .detach: attached.remove(node)
    case .delete: exists = false
    }
    #expect(isSafe, "after \(call.action)")
    return .done(call.order)
  }

  /// Each layer rests on the one below it, and only on one node.
  private var isSafe: Bool {
    let mounting = Set(published.filter { !$0.value.isEmpty }.keys)
    return writers.count <= 1 && mounting.isSuperset(of: writers.map { $0.nodeID }) && staged.isSuperset(of: mounting)
      && attached.isSuperset(of: staged) && attached.count <= (exists ? 1 : 0)
  }

  func wait(_ what: Comment, _ condition: () -> Bool) throws {
    try story.wait(what, within: .minutes(4)) { !isSafe || condition() }
    try #require(isSafe, what)
  }

  /// Repeats a request until it succeeds, as an operator would.
  func insist(_ method: String, _ target: String, _ body: String = "") throws {
    var last = ""
    for _ in 0..<20 {
      try wait("a leader") { story.leader != nil }
      let server = story.followers.first ?? story.servers[0]
      let id = try #require(simulation.request(server, method, target, body))
      try wait("an answer") { server.responses[id] != nil }
      if server.responses[id]?.status == 200 { return }
      last = String(decoding: server.responses[id]?.body ?? [], as: UTF8.self)
      story.run(.seconds(1))
    }
    Issue.record("\(target): \(last)")
  }

  private func run(_ id: String, job: String = "", group: String = "", task: String) throws {
    let text = """
      {"Job": {"ID": "\(id)", \(job) "TaskGroups": [{"Name": "g", \(group) "Update": {"MinHealthyTime": 1},
        "Tasks": [{"Name": "\(id)", \(task) "Driver": "raw_exec", "Config": {"command": "x"}}]}]}}
      """
    try insist("PUT", "/v1/jobs", text)
  }

  /// Creates the volume, and returns the client on which its job runs.
  func begin() throws -> VirtualAgent {
    let posted = #"{"Volumes": [{"ID": "v", "PluginID": "p", "RequestedCapabilities": [{\#(Self.modes)}]}]}"#
    try insist("PUT", "/v1/volume/csi/v/create", posted)
    try run("db", group: #""Volumes": {"v": {"Name": "v", "Type": "csi", "Source": "v", \#(Self.modes)}},"#, task: "")
    try wait("a writer") { !writers.isEmpty }
    return writers[0]
  }

  func drain(_ client: VirtualAgent, deadline: Interval = .hours(1)) throws {
    try insist("PUT", "/v1/node/\(client.nodeID)/drain", #"{"DrainSpec": {"Deadline": \#(deadline.nanoseconds)}}"#)
  }

  func awaitMove(from old: VirtualAgent) throws { try wait("another writer") { writers.contains { $0 !== old } } }

  func cutPower(of client: VirtualAgent) {
    simulation.crash(client, .power)
    published[client.nodeID] = nil
    staged.remove(client.nodeID)
  }

  func end() throws {
    try insist("DELETE", "/v1/job/db?purge=true")
    try wait("no claim") { volume?.claims.isEmpty == true }
    try insist("DELETE", "/v1/volume/csi/v/delete")
    #expect(!exists && attached.isEmpty && volume == nil)
  }
}

@Suite struct CSITests {
  enum Victim: CaseIterable { case agent, host, plugin, leader }

  @Test(arguments: Victim.allCases, CSIDirective.Action.allCases.filter { $0 != .probe && $0 != .validate })
  func `a kill at any step gives no second writer and leaves nothing`(victim: Victim, step: CSIDirective.Action) throws
  {
    let storage = try Storage(servers: victim == .leader ? 3 : 1)
    let simulation = storage.simulation
    func kill(_ client: VirtualAgent) -> Bool {
      if victim == .plugin {
        for task in client.tasks where task.task == "plugin" {
          client.tasks.remove(task)
          simulation.turn(client, life: client.life) { $0.handleTask(task, .exited(TaskExit(code: 137)), at: $1) }
        }
        return true
      }
      let agent = victim == .leader ? storage.story.leader ?? client : client
      if victim == .host { storage.cutPower(of: agent) } else { simulation.crash(agent) }
      simulation.after(.seconds(2)) { simulation.start(agent) }
      return false
    }
    storage.interruption = (step, kill)
    let first = try storage.begin()
    try storage.drain(first)
    try storage.awaitMove(from: first)
    try storage.end()
    #expect(storage.interruption == nil)
  }

  @Test func `a volume is mounted again after a reboot, and unmounted in a forced drain`() throws {
    let storage = try Storage()
    let first = try storage.begin()
    storage.story.run(.seconds(2))
    storage.cutPower(of: first)
    storage.simulation.start(first)
    try storage.wait("the same writer") { storage.writers.first === first }
    try storage.drain(first, deadline: .seconds(-1))
    try storage.awaitMove(from: first)
    try storage.wait("an empty node") { first.tasks.isEmpty }
    try storage.end()
  }

  @Test(arguments: [true, false]) func `a silent node keeps its volume until it returns or is detached`(returns: Bool)
    throws
  {
    let storage = try Storage()
    let first = try storage.begin()
    storage.simulation.isolate([first.number])
    storage.story.run(.minutes(6))
    #expect(storage.attached == [first.nodeID] && storage.writers.count == 1)
    if returns {
      storage.simulation.heal()
    } else {
      storage.cutPower(of: first)
      try storage.insist("PUT", "/v1/node/\(first.nodeID)/purge")
      try storage.insist("DELETE", "/v1/volume/csi/v/detach?node=\(first.nodeID)")
    }
    try storage.awaitMove(from: first)
    try storage.end()
  }

  @Test(arguments: [CSIDirective.Action.unpublish, .unstage, .detach])
  func `a release waits for a step that fails`(step: CSIDirective.Action) throws {
    let storage = try Storage()
    let first = try storage.begin()
    storage.failing = step
    try storage.drain(first)
    storage.story.run(.minutes(3))
    #expect(storage.attached == [first.nodeID] && storage.writers.isEmpty)
    let server = storage.story.servers[0]
    #expect(try storage.story.request(server, "GET", "/v1/overview").text.contains("volume-held"))
    let detach = try storage.story.request(server, "DELETE", "/v1/volume/csi/v/detach?node=\(first.nodeID)")
    #expect(detach.text.hasSuffix("broken"))
    storage.failing = nil
    try storage.awaitMove(from: first)
    try storage.end()
  }

  @Test func `an allocation that cannot mount its volume fails, and is replaced`() throws {
    let storage = try Storage()
    storage.failing = .publish
    storage.simulation.after(.seconds(50)) { storage.failing = nil }
    _ = try storage.begin()
    #expect(storage.story.logs("Setup Failure msg=CSI volume v: broken").count == 1)
    try storage.end()
  }

  @Test func `only the node of an allocation gets the secrets of its volume`() throws {
    let storage = try Storage()
    let own = try storage.begin()
    let other = try #require(storage.story.clients.first { $0 !== own })
    let volume = try #require(storage.volume)
    let server = storage.story.servers[0]
    for (named, caller) in [(own, own), (own, other), (other, other)] {
      var change = CSIClaimChange(volume.claims.values[0], on: volume.key)
      change.claim.nodeID = named.nodeID
      var options = WriteRequest(region: "global")
      options.authToken = caller.client?.ownToken ?? ""
      let id = storage.simulation.call(server, .csiVolumeClaim) { change.pack(with: options, into: &$0) }
      try storage.wait("an answer") { server.answers[id] != nil }
      #expect((server.answers[id]?.bytes != nil) == (caller === own))
    }
  }
}
