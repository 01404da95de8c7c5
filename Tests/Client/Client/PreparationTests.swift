import Base
import Testing
import Wire
import Workload

@testable import Client

/// What drivers receive from a job.
@Suite struct PreparationTests {
  private static let host: TaskHost = {
    var host = TaskHost()
    host.nodeName = "n1"
    host.datacenter = "dc1"
    host.region = "global"
    host.attributes = ["kernel.name": "linux"]
    host.meta = ["rack": "r1"]
    host.allocationsDirectory = "/data/alloc"
    host.environment = ["PATH": "/bin", "VAULT_TOKEN": "secret"]
    return host
  }()

  private func prepare(
    _ members: [(String, Tree)], driver: String = "raw_exec", group: [(String, Tree)] = [], job: [(String, Tree)] = []
  ) throws -> TaskSpecification {
    var allocation = TestAllocation(tasks: [("web", [("Driver", .text(driver))] + members)], group: group, job: job)
    allocation.ports = [["Label": "http-api", "Value": 21251, "To": 8080, "HostIP": "10.0.0.5"]]
    let machine = try AllocationPlayer(allocation).machine
    let run = machine.tasks[0]
    return try TaskPreparation(machine, run.task, Self.host).specification(rendered: run.rendered).interpreted()
  }

  @Test func `processes get their directories and the agent's environment, without its secrets`() throws {
    let environment = try prepare([]).environment
    #expect(environment["NOMAD_TASK_DIR"] == "/data/alloc/\(TestAllocation.id)/web/local")
    #expect(environment["NOMAD_ALLOC_INDEX"] == "0")
    #expect(environment["NOMAD_SHORT_ALLOC_ID"] == "48f37e7b")
    #expect(environment["PATH"] == "/bin")
    #expect(environment["VAULT_TOKEN"] == nil)
  }

  @Test(arguments: [["web"], ["web", "other"]])
  func `mounts are pinned beside any other container, and without one`(names: [String]) throws {
    let docker: (String, Tree) = ("Driver", "docker")
    let machine = try AllocationPlayer(TestAllocation(tasks: names.map { ($0, [docker]) })).machine
    #expect(try TaskPreparation(machine, machine.tasks[0].task, Self.host).hasExposedPaths)
  }

  @Test(arguments: ["CONSUL_HTTP_AUTH", "NOMAD_HTTP_AUTH", "CONSUL_HTTP_TOKEN_east", "BACKUP_KEY"])
  func `a variable that is kept from a task cannot be copied into another`(name: String) throws {
    var host = Self.host
    host.environment[name] = "secret"
    host.rules.withheldVariables = ["raw_exec": ["BACKUP_KEY"]]
    let members: [(String, Tree)] = [("Driver", "raw_exec"), ("Env", ["COPY": .text("${\(name)}")])]
    let machine = try AllocationPlayer(TestAllocation(tasks: [("web", members)])).machine
    let environment = try TaskPreparation(machine, machine.tasks[0].task, host).specification().environment
    #expect(environment["PATH"] == "/bin" && !environment.values.contains("secret"))
  }

  @Test(arguments: ["CONSUL_HTTP_ADDR", "NOMAD_ADDR", "https_proxy"], ["exec", "raw_exec"])
  func `an exec task inherits an address only without a login`(name: String, driver: String) throws {
    let members: [(String, Tree)] = [("Driver", .text(driver)), ("Env", ["COPY": .text("${\(name)}")])]
    let machine = try AllocationPlayer(TestAllocation(tasks: [("web", members)])).machine
    for (address, isInherited) in [("http://a:1", true), ("http://ada:hush@a:1", driver == "raw_exec")] {
      var host = Self.host
      host.environment[name] = address
      let environment = try TaskPreparation(machine, machine.tasks[0].task, host).specification().environment
      #expect(environment.values.contains(address) == isInherited)
    }
  }

  private func place(_ path: String, driver: String, variable: String = "") throws -> String {
    let members: [(String, Tree)] = [("Driver", .text(driver)), ("Env", ["AT": .text(variable)])]
    let machine = try AllocationPlayer(TestAllocation(tasks: [("web", members)])).machine
    return try TaskPreparation(machine, machine.tasks[0].task, Self.host).taskRelativePath(path)
  }

  @Test(arguments: ["raw_exec", "exec", "docker"])
  func `a path may name a directory of the task through env`(driver: String) throws {
    #expect(try place("${AT}", driver: driver, variable: "${NOMAD_TASK_DIR}/y") == "local/y")
    #expect(try place("${AT}/y", driver: driver, variable: "${NOMAD_SECRETS_DIR}") == "secrets/y")
    #expect(try place("${AT}", driver: driver, variable: "${NOMAD_ALLOC_DIR}") == "../alloc")
    #expect(try place("${AT}", driver: driver, variable: "/locality/y") == "/locality/y")
  }

  @Test(arguments: ["alloc/x", "/alloc/x", "local/../alloc/x", "../alloc/x"])
  func `alloc is the shared directory only where that is mounted on it`(path: String) throws {
    #expect(try place(path, driver: "exec") == "../alloc/x")
    #expect(try place(path, driver: "raw_exec") == path)
  }

  /// The allocation has 32 MB, because the scheduler has added the secrets directory.
  @Test func `the secrets directory counts once`() throws {
    let task = try prepare([("Resources", ["MemoryMB": .number(22), "SecretsMB": .number(10)])])
    #expect(task.memoryMB == 32 && task.environment["NOMAD_MEMORY_LIMIT"] == "32")
  }

  @Test func `containers get their directories at fixed paths`() throws {
    let environment = try prepare([], driver: "docker").environment
    #expect(environment["NOMAD_TASK_DIR"] == "/local")
    #expect(environment["PATH"] == nil)
  }

  @Test func `a port has a mapped number and a host number`() throws {
    let environment = try prepare([]).environment
    #expect(environment["NOMAD_PORT_http_api"] == "8080")
    #expect(environment["NOMAD_HOST_PORT_http_api"] == "21251")
    #expect(environment["NOMAD_ADDR_http_api"] == "10.0.0.5:21251")
  }

  @Test func `variables are interpolated in the environment and in driver options`() throws {
    let task = try prepare([
      ("Env", ["A": "${node.unique.name} ${meta.rack} ${unknown.thing}"]), ("Meta", ["owner": "ops"]),
      ("Config", ["command": "x", "args": ["${NOMAD_META_owner}", "$${HOME}", "${env[\"NOMAD_DC\"]}", "$x"]]),
    ])
    #expect(task.environment["A"] == "n1 r1 ${unknown.thing}")
    #expect(task.environment["NOMAD_META_OWNER"] == "ops")
    #expect(task.config["args"] == .list([.text("ops"), .text("${HOME}"), .text("dc1"), .text("$x")]))
  }

  @Test(arguments: [
    (#"${NOMAD_DC == "dc1" ? "a" : "b"}"#, "a"), ("${upper(substr(NOMAD_DC, 0, 2))}", "DC"),
    ("${8080 + NOMAD_ALLOC_INDEX + int(1.5)}", "8081"), (#"${meta["rack"]} ${ attr.kernel["name"] }"#, "r1 linux"),
    ("%%{http_code} $${A:-b} {{ x }} $$", "%{http_code} ${A:-b} {{ x }} $$"), ("%{ if true }yes%{ endif }", "yes"),
  ])
  func `driver options are templates, including their keys`(text: String, wanted: String) throws {
    let task = try prepare([("Config", ["labels": .map([(text, .text(text))])])])
    #expect(task.config["labels"] == .map([wanted: .text(wanted)]))
  }

  @Test(arguments: ["${A:-b}", "%{http_code}", "${", #"${file("/etc/passwd")}"#, "${[1]}", "${meta.none}"])
  func `a template error in a driver option fails the task`(text: String) {
    #expect(throws: TaskFailure.self) { try prepare([("Config", ["command": .text(text)])]) }
  }

  @Test func `a job may refer to a variable with the dashes of its label`() throws {
    let task = try prepare([("Meta", ["a-b": "m"]), ("Env", ["A": "${NOMAD_PORT_http-api} ${NOMAD_META_a-b}"])])
    #expect(task.environment["A"] == "8080 m")
  }

  @Test func `a template can read the output of an earlier one`() throws {
    let first: Tree = ["DestPath": "local/a", "EmbeddedTmpl": "one"]
    let task = try prepare([("Templates", [first, ["DestPath": "local/b", "EmbeddedTmpl": "{{file `/local/a`}}!"]])])
    #expect(task.files.last?.bytes == Array("one!".utf8))
  }

  @Test func `optional keys that a dispatch omits are empty`() throws {
    let rules: Tree = ["MetaOptional": ["a", "b"]]
    let task = try prepare([], job: [("Dispatched", true), ("ParameterizedJob", rules), ("Meta", ["a": "1"])])
    #expect(task.environment["NOMAD_META_a"] == "1")
    #expect(task.environment["NOMAD_META_b"] == "")
  }

  @Test func `a dns block is interpolated, and the host fills in what it omits`() throws {
    var task = try prepare([], group: [("Networks", [["DNS": ["Searches": ["${node.datacenter}.example"]]]])])
    let host = ResolverSettings(file: "# nameserver no\nsearch host.example\nnameserver\t10.0.0.1\n")
    task.completeResolver(host: host, upstreams: [])
    #expect(task.files.map(\.bytes) == [Array("nameserver 10.0.0.1\nsearch dc1.example\n".utf8)])
  }

  @Test func `an unknown variable in the driver's options fails the task`() {
    let explanation = "\"unknown\" is not set for this task; write $${unknown} to pass the text on as it is."
    #expect(throws: TaskFailure.config("Unknown variable: " + explanation)) {
      try prepare([("Config", ["command": "${unknown.thing}"])])
    }
  }

  @Test func `templates become files, and optionally environment variables`() throws {
    let task = try prepare([
      (
        "Templates",
        [
          ["DestPath": "local/a.txt", "EmbeddedTmpl": "index {{ env \"NOMAD_ALLOC_INDEX\" }}\n", "Perms": "600"],
          ["DestPath": "${NOMAD_SECRETS_DIR}/e", "EmbeddedTmpl": "B=\"x # y\"\n# no\nC=1 # one\n", "Envvars": true],
        ]
      )
    ])
    #expect(task.files.map(\.path) == ["local/a.txt", "secrets/e"])
    #expect(task.files.first == .init(path: "local/a.txt", bytes: Array("index 0\n".utf8), permissions: 0o600))
    #expect(task.environment["B"] == "x # y")
    #expect(task.environment["C"] == "1")
  }

  @Test func `a plain process cannot mount a volume`() {
    #expect(throws: TaskFailure.self) { try prepare([("VolumeMounts", [["Volume": "v"]])]) }
  }
}
