import Base
import Testing
import Workload

@testable import Client

@Suite struct NetworkTests {
  private let ready = TaskReport.network(
    .ready(GroupNetwork(path: "/ns", address: "172.26.64.2", container: "", hostname: "")))

  private var allocation: TestAllocation {
    var allocation = TestAllocation()
    allocation.ports = [["Label": "http", "Value": 2000, "To": 80, "HostIP": "10.0.0.5"]]
    allocation.group = [
      ("Networks", [["Mode": "bridge"]]), ("Services", [["Name": "web", "PortLabel": "http", "AddressMode": "alloc"]]),
    ]
    return allocation
  }

  private func running() throws -> AllocationPlayer {
    var player = try AllocationPlayer(allocation)
    #expect(player.take() == ["connect bridge"])
    #expect(player.machine.services.listed.isEmpty)
    player.report("", ready)
    #expect(player.take() == ["start main"])
    player.report("main", .started)
    player.open([80])
    return player
  }

  @Test func `the network is created before the first task and removed after the last`() throws {
    var (player, stopped) = (try running(), allocation)
    stopped.desiredStatus = "stop"
    try player.update(stopped)
    #expect(player.take() == ["stop main 5s"])
    player.exit("main", 0)
    player.advance()
    #expect(player.take() == ["disconnect"])
  }

  @Test func `a restarted agent knows the address immediately`() throws {
    let first = try running()
    var player = try AllocationPlayer(restoring: first.machine.encoded(), at: first.now)
    #expect(player.take() == ["recover main"])
    #expect(player.machine.services.listed.map { "\($0.address):\($0.port)" } == ["172.26.64.2:80"])
  }

  private func recoveredTask(in directives: [TaskDirective]) -> TaskSpecification? {
    for case .recover(let task) in directives { return task }
    return nil
  }

  @Test(arguments: [false, true], [false, true])
  func `a recovered task keeps the network of its group`(hasRecord: Bool, isConfigValid: Bool) throws {
    var given = allocation
    let config: Tree = isConfigValid ? ["command": "a"] : ["command": "${GONE}"]
    given.tasks = [("main", [("Config", config)])]
    let player = try AllocationPlayer(given)
    var machine = player.machine
    if hasRecord { machine.network.group = GroupNetwork(path: "/ns", address: "", container: "", hostname: "") }
    machine.adopt(NameMap<TaskState>(), at: player.now)
    var directives: [TaskDirective] = []
    machine.recover(player.context, at: player.now, into: &directives)
    let task = try #require(recoveredTask(in: directives))
    let expected = hasRecord ? "/ns" : "/var/run/netns/\(machine.id)"
    #expect(task.config.count == (isConfigValid ? 1 : 0))
    #expect(task.network?.path == expected)
  }

  @Test func `a task that is recovered without its config keeps the limits of its logs`() throws {
    var given = allocation
    let config: Tree = ["command": "${GONE}"]
    let logs: Tree = ["Disabled": true, "MaxFileSizeMB": 2, "MaxFiles": 30]
    given.tasks = [("main", [("Config", config), ("LogConfig", logs)])]
    let player = try AllocationPlayer(given)
    var machine = player.machine
    machine.adopt(NameMap<TaskState>(), at: player.now)
    var directives: [TaskDirective] = []
    machine.recover(player.context, at: player.now, into: &directives)
    let task = try #require(recoveredTask(in: directives))
    #expect(task.config.count == 0 && !task.keepsLogs)
    #expect(task.logFiles == 30 && task.logFileMB == 2)
  }

  @Test func `the name servers of a network are reported, and survive the agent`() throws {
    var network = GroupNetwork(path: "/ns", address: "10.53.0.2", container: "", hostname: "")
    network.resolver = ResolverSettings(file: "nameserver 10.53.0.1")
    var first = try running()
    first.report("", .network(.ready(network)))
    let player = try AllocationPlayer(restoring: first.machine.encoded(), at: first.now)
    #expect(player.machine.report(nodeID: "").network.resolver?.servers == ["10.53.0.1"])
  }

  @Test(arguments: [
    ("exec", true, "nameserver 127.0.0.53", "nameserver 192.0.2.53\n"),
    ("exec", true, "nameserver ::1\nnameserver 10.0.0.1\ndomain a", "nameserver 10.0.0.1\nsearch a\n"),
    ("exec", true, "nameserver 10.0.0.1", nil), ("exec", false, "nameserver 127.0.0.53", nil),
    ("raw_exec", true, "nameserver 127.0.0.53", nil), ("docker", true, "nameserver 127.0.0.53", nil),
  ])
  func `a task gets a resolver of its own where the host's is of no use`(
    driver: String, hasNetwork: Bool, host: String, expected: String?
  ) {
    var task = TaskSpecification(id: TaskID(allocation: .zero, task: "t"))
    task.driver = driver
    if hasNetwork { task.network = GroupNetwork(path: "/ns", address: "172.26.64.2", container: "", hostname: "") }
    let upstreams = ["nameserver 127.0.0.1", "nameserver 192.0.2.53"].map(ResolverSettings.init(file:))
    task.completeResolver(host: ResolverSettings(file: host), upstreams: upstreams)
    #expect(task.resolver?.file == expected)
  }

  @Test func `the host name of a group is interpolated for its network`() throws {
    let network: Tree = ["Mode": "bridge", "Hostname": "web-${NOMAD_ALLOC_INDEX}"]
    let player = try AllocationPlayer(TestAllocation(group: [("Networks", [network])]))
    let names = player.directives.compactMap { if case .connect(let request) = $0 { request.hostname } else { nil } }
    #expect(names == ["web-0"])
  }

  @Test func `the environment of a task does not change what plugins learn about its job`() throws {
    var given = allocation
    given.tasks = [("main", [("Env", ["NOMAD_JOB_ID": "other"])])]
    let player = try AllocationPlayer(given)
    var jobs: [String] = []
    for case .connect(let request) in player.directives { jobs.append(request.arguments["NOMAD_JOB_ID"] ?? "") }
    #expect(jobs == ["job"])
  }

  @Test(arguments: ["NOMAD_NAMESPACE", "NOMAD_NAME;SPACE"])
  func `a job cannot name another namespace to plugins`(name: String) throws {
    let arguments = Tree.map([(name, "other")])
    let network: Tree = ["Mode": "cni/lab", "CNI": ["Args": arguments]]
    let player = try AllocationPlayer(TestAllocation(group: [("Networks", [network])]))
    let text = player.machine.network.failure?.text ?? ""
    #expect(text.contains("the agent sets NOMAD_NAMESPACE"))
  }

  @Test func `a job cannot hide its namespace from plugins`() throws {
    for arguments in [Tree.map([("A", "x\0")]), Tree.map([("A\0", "x")])] {
      let network: Tree = ["Mode": "cni/lab", "CNI": ["Args": arguments]]
      let player = try AllocationPlayer(TestAllocation(group: [("Networks", [network])]))
      let text = player.machine.network.failure?.text ?? ""
      #expect(text.contains("has a NUL"))
    }
  }

  @Test func `a restart waits until the network is confirmed`() throws {
    var player = try running()
    player.exit("main", 1)
    player.wait(.seconds(10))
    #expect(player.take() == ["connect bridge"])
    player.report("", ready)
    #expect(player.take() == ["start main"])
  }

  private func network(generation: String, address: String = "172.26.64.2") -> TaskReport {
    var network = GroupNetwork(path: "/ns", address: address, container: "pause", hostname: "")
    network.generation = generation
    return .network(.ready(network))
  }

  @Test(arguments: [false, true])
  func `tasks follow their group into a new namespace, once and at no cost`(agentRestarts: Bool) throws {
    let apart: [(String, Tree)] = [("Config", ["network_mode": "host"])]
    var player = try AllocationPlayer(
      TestAllocation(
        tasks: [("main", []), ("late", []), ("apart", apart)], group: [("Networks", [["Mode": "bridge"]])]))
    player.report("", network(generation: "a"))
    for task in ["main", "apart"] { player.report(task, .started) }
    _ = player.take()
    player.report("", network(generation: "a"))
    #expect(player.take() == [])
    player.report("", network(generation: "b"))
    #expect(player.take() == ["stop main 5s"])
    #expect(player.lastMessage("main") == "The network of the group was replaced")
    if agentRestarts {
      player = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now)
      _ = player.take()
      for task in ["main", "apart"] { player.report(task, .recovered) }
      #expect(player.take() == ["stop main 5s"])
    }
    player.report("late", .started)
    #expect(player.take() == ["stop late 5s"])
    for task in ["main", "late"] { player.exit(task, 137) }
    player.report("", network(generation: "b"))
    for task in ["main", "late"] { player.report(task, .started) }
    #expect(player.take() == ["connect bridge", "start main", "start late"])
  }

  @Test func `another address in the same namespace is an event and no restart`() throws {
    var player = try running()
    player.report("", network(generation: "", address: "172.29.0.2"))
    #expect(player.take() == [])
    #expect(player.lastMessage("main") == "The address of the group has changed from 172.26.64.2 to 172.29.0.2")
  }

  @Test func `a network that cannot be created fails the tasks and is removed`() throws {
    var player = try AllocationPlayer(allocation)
    player.report("", .network(.failed(TaskFailure(.setup, "no plugins"))))
    #expect(player.take() == ["connect bridge", "disconnect"])
    #expect(player.messages("main").contains { $0.hasSuffix("no plugins") })
  }
}
