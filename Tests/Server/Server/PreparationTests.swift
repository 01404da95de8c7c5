import Base
import JSON
import Scheduler
import State
import Testing
import Wire
import Workload

@testable import Server

/// The job has the groups `web` and `db`, and the first version also `extra`. The nodes have no connection, so the
/// tests answer in their place.
@Suite struct PreparationTests {
  private let server: LoneServer
  private let key = JobKey(id: "app")
  private static let secrets: JSONValue = [["Name": "s", "Provider": "nomad", "Path": "nomad/jobs/${NOMAD_JOB_ID}"]]

  init() throws { server = try LoneServer.withACLs() }

  private func id(_ node: Int) -> String { "1111111\(node)-2222-4333-8444-555555555555" }
  private func secret(_ node: Int) -> JSONValue { .string("9999999\(node)-2222-4333-8444-555555555555") }

  /// The scheduler prefers the node with the least memory.
  private func addNode(_ number: Int, memory: JSONValue = 4000, fetches: Bool = true) throws {
    var attributes: JSONObject = ["kernel.name": "linux", "driver.docker": "1", "nomad.version": "2.0.5"]
    attributes["plugins.secrets.nomad.version"] = "1.0.0"
    if fetches { attributes[NodeAttribute.fetchesImages.name] = "1" }
    let node: JSONValue = [
      "ID": .string(id(number)), "SecretID": secret(number), "Name": .string("n\(number)"), "Datacenter": "dc1",
      "Status": "ready", "Attributes": .object(attributes), "Drivers": ["docker": ["Detected": true, "Healthy": true]],
      "NodeResources": ["Cpu": ["CpuShares": 4000], "Memory": ["MemoryMB": memory], "Disk": ["DiskMB": 10000]],
    ]
    _ = try server.call(.nodeRegister, ["Node": node], as: "")
  }

  private func run(_ image: JSONValue, task: JSONObject = [:], volumes: JSONValue = nil, others: [JSONValue] = ["db"])
    throws
  {
    let plain: JSONObject = ["Name": "t", "Driver": "docker", "Config": ["image": "db:1"]]
    var web = plain
    web["Config"] = ["image": image]
    for member in task.members { web[member.name] = member.value }
    let update: JSONValue = [
      "MaxParallel": 1, "HealthCheck": "checks", "Stagger": 1, "HealthyDeadline": 1_000_000_000,
      "MinHealthyTime": 1, "ProgressDeadline": 5_000_000_000,
    ]
    var groups: [JSONValue] = others.map { ["Name": $0, "Count": 1, "Update": update, "Tasks": [.object(plain)]] }
    groups.append(["Name": "web", "Count": 1, "Update": update, "Tasks": [.object(web)], "Volumes": volumes])
    let job: JSONValue = ["ID": "app", "Name": "app", "Type": "service", "TaskGroups": .array(groups)]
    _ = try server.call(.jobRegister, ["Job": job])
    server.pass(.milliseconds(100))
  }

  private func start(fetches: Bool = true) throws {
    try addNode(1, fetches: fetches)
    try run("web:1", others: ["db", "extra"])
    let reports: [JSONValue] = server.state.allocations(of: key).map {
      ["ID": .string("\($0.id)"), "NodeID": .string(id(1)), "ClientStatus": "running"]
    }
    let call = server.send(.nodeUpdateAllocation, ["Alloc": .array(reports), "AuthToken": secret(1)])
    server.pass(.seconds(1))
    _ = try server.answer(to: call)
  }

  private var deployment: Deployment? { server.state.latestDeployment(of: key) }
  private var description: String { deployment?.statusDescription ?? "" }

  /// The group, version and node of each allocation that is to run.
  private var running: [String] {
    let wanted = server.state.allocations(of: key).filter { $0.desiredStatus == .run }
    return wanted.map { "\($0.groupName) \($0.job?.version ?? 0) \($0.nodeName)" }.sorted()
  }
  private let untouched = ["db 0 n1", "extra 0 n1", "web 0 n1"]

  private func answer(_ progress: ImageFetchProgress = ImageFetchProgress(), from node: Int = 1, password: String = "")
    throws
  {
    var image = TaskImage()
    (image.group, image.task, image.driver, image.image, image.instances) = ("web", "t", "docker", "web:2", 1)
    image.password = password
    image.refusesStale = true
    let node = try NodeID(id(node)).record
    let id = try #require(deployment?.id)
    server.drive { machine, _, effects in
      machine.planning.preparer.handle(.success(progress), about: [image], from: node, for: id, machine.core)
      machine.planning.step(&machine.core, &effects)
    }
    server.pass(.milliseconds(100))
  }

  private func put(_ items: JSONValue, at path: JSONValue = "nomad/jobs/app") throws {
    _ = try server.call(.variablesApply, ["Op": "set", "Var": ["Path": path, "Items": items]])
  }

  @Test func `nothing changes and no deadline runs until the image is there, and the successor follows it`() throws {
    try start()
    try run("web:2")
    try answer(ImageFetchProgress(isBusy: true))
    server.pass(.seconds(7))
    #expect(running == untouched && DeploymentPhase(description: description) == .preparing)
    try addNode(2, memory: 400)
    try answer()
    #expect(running == ["db 1 n1", "web 1 n1"] && description == "Deployment is running")
  }

  @Test func `a wrong image stops nothing, and the same job can be tried again`() throws {
    try start()
    try run("web:2")
    try answer(ImageFetchProgress(failure: "denied"))
    #expect(running == untouched && deployment?.status == .failed)
    #expect(description == "Failed before anything was stopped: on n1, denied")
    try run("web:2")
    try answer()
    #expect(running == ["db 1 n1", "web 1 n1"])
  }

  @Test func `another node fetches when the chosen one goes away`() throws {
    try start()
    try addNode(2, memory: 400)
    try run("web:2")
    try answer(from: 1)
    #expect(running == untouched)
    _ = try server.call(.nodeUpdateStatus, ["NodeID": .string(id(2)), "Status": "down", "AuthToken": secret(2)])
    server.pass(.seconds(2))
    try answer(from: 1)
    #expect(running == ["db 1 n1", "web 1 n1"])
  }

  @Test func `a node that stays ready and never answers fails the release`() throws {
    try start()
    try run("web:2")
    for _ in 0..<13 {
      _ = try server.call(.nodeUpdateStatus, ["NodeID": .string(id(1)), "Status": "ready", "AuthToken": secret(1)])
      server.pass(.seconds(10))
    }
    #expect(running == untouched && description.contains("n1 was to fetch images, and does not answer"))
  }

  @Test func `a new leader takes the preparation up`() throws {
    try start()
    try run("web:2")
    server.drive { machine, _, effects in machine.planning.didBecomeLeader(&machine.core, &effects) }
    #expect(running == untouched)
    try answer()
    #expect(running == ["db 1 n1", "web 1 n1"])
  }

  @Test(arguments: [true, false]) func `other clients, and images that only a task knows, do not wait`(fetches: Bool)
    throws
  {
    try start(fetches: fetches)
    try run(fetches ? "web:${NOMAD_ALLOC_INDEX}" : "web:2")
    #expect(running == ["db 1 n1", "web 1 n1"])
  }

  @Test func `a missing variable or item stops the release, and a login may be a secret`() throws {
    try start()
    let task: JSONObject = [
      "Secrets": Self.secrets, "Env": ["KEY": "${secret.s.key}"], "Meta": ["tag": "2"],
      "Config": ["image": "web:${NOMAD_META_tag}", "auth": [["password": "${secret.s.login}"]]],
    ]
    try run("", task: task)
    #expect(description.contains(#"needs the variable "nomad/jobs/app", which does not exist"#))
    try put(["login": "right"])
    try run("", task: task)
    #expect(running == untouched && description.contains(#"needs the item "key""#))
    try put(["login": "right", "key": "k"])
    try run("", task: task)
    try answer(password: "right")
    #expect(running == ["db 1 n1", "web 1 n1"])
  }

  @Test(arguments: ["other", "absent"]) func `a job learns nothing about a variable that it may not read`(path: String)
    throws
  {
    try start()
    try put(["key": "k"], at: "other")
    try run("web:2", task: ["Secrets": [["Name": "s", "Provider": "nomad", "Path": .string(path)]]])
    #expect(running == untouched && description.contains("which no policy lets it read"))
  }

  @Test func `a missing volume stops the release`() throws {
    try start()
    try run("web:2", volumes: ["v": ["Name": "v", "Type": "host", "Source": "data"]])
    #expect(running == untouched && description.contains(#"group "web" needs the host volume "data""#))
  }

  @Test(
    arguments: [
      ("{{ with nomadVar `a` }}{{ .x }}{{- .y.Value | toJSON }}{{ .Keys }}{{ end }}{{ .z }}", ["a", "x", "y"]),
      (#"{{ with nomadVar "a" }}{{ if .x }}{{ .x }}{{ end }}{{ or .y 1 }}{{ end }}"#, ["a"]),
      (#"{{ if nomadVarExists "a" }}{{ with nomadVar "a" }}{{ .x }}{{ end }}{{ end }}"#, []),
      (#"{{/* {{ with nomadVar "a" }} */}}"#, []), ("{{ end }}{{ with nomadVar $path }}{{ .x }}{{}}{{", []),
    ] as [(String, [String])])
  func `only what a template is sure to read is required`(text: String, names: [String]) {
    let uses = VariableUse.all(in: TemplateBlock { $0.data = text }, namespace: "default")
    #expect(uses.flatMap { [$0.key.name] + $0.items } == names)
  }
}
