import Base
import HTTP
import Testing

@testable import nomad

/// The rules of a plan that the drawn histories do not reach.
@Suite struct DeployPlanTests {
  private typealias Mount = ApplicationDesign.Mount
  private let owner = ModelCheckout(place: "owner", key: "first-key")

  private func design(_ web: [Mount], _ others: [Mount]...) -> ApplicationDesign {
    let rest = others.enumerated().map { ApplicationDesign.Service(number: $0 + 1, name: "s\($0)", mounts: $1) }
    return ApplicationDesign(services: rest + [.init(number: 0, name: "web", mounts: web)])
  }

  private func cluster(_ design: ApplicationDesign, from checkout: ModelCheckout? = nil) throws -> ModelCluster {
    var cluster = ModelCluster()
    cluster.apply(try cluster.plan(design, from: checkout ?? owner, hosts: ["shop.test"]), of: design)
    return cluster
  }

  private func volumes(of service: String, _ plan: DeployPlan) -> [String] {
    plan.application.mounts.filter { $0.service == service }.map { "\($0.label ?? "file") \($0.target)" }
  }

  @Test func `a folder shows the volume of a folder inside it`() throws {
    let web = [Mount(source: "./data/uploads", target: "/uploads")]
    let backup = [Mount(source: "./data", target: "/backup", isReadOnly: true)]
    let plan = try cluster(design(web)).plan(design(web, backup), from: owner)
    #expect(volumes(of: "s0", plan) == ["data /backup", "data-uploads /backup/uploads"] && plan.losses.isEmpty)
  }

  @Test func `a volume stays one when this machine has a text file there`() throws {
    let wiki = design([Mount(source: "./pages", target: "/wiki")])
    var laptop = owner
    laptop.ignored = ["pages/a.txt": "local"]
    #expect(try !cluster(wiki).plan(wiki, from: laptop).isChanged)
  }

  @Test func `a clone keeps an ignored file, also in a folder, until its owner deletes it`() throws {
    let mounts = [
      Mount(source: "./a.yml", target: "/a.yml"), Mount(source: "./conf", target: "/conf", isReadOnly: true),
    ]
    var (laptop, clone) = (owner, ModelCheckout(place: "clone"))
    laptop.ignored = ["a.yml": "{{ x }}\r\n", "conf/one": "1", "conf/two": "2"]
    let cluster = try cluster(design(mounts), from: laptop)
    #expect(try !cluster.plan(design(mounts), from: clone).isChanged)
    clone.committed = ["conf/two": "2"]
    #expect(try cluster.plan(design(mounts), from: clone).losses.isEmpty)
    clone.ignored = ["conf/one": "mine"]
    #expect(try cluster.plan(design(mounts), from: clone).losses.map(\.name) == ["conf"])
    laptop.ignored["conf/one"] = nil
    let plan = try cluster.plan(design(mounts), from: laptop)
    #expect(plan.losses.isEmpty && plan.application.sender?.sent["./conf"]?.names == ["", "/two"])
  }

  private let override = ["compose.override.yaml": "services: {web: {command: [serve]}}"]

  @Test func `another checkout neither drops nor adds an override that Git lacks`() throws {
    var (laptop, clone) = (owner, ModelCheckout(place: "clone"))
    laptop.ignored = override
    let overridden = try cluster(design([]), from: laptop)
    #expect(try overridden.plan(design([]), from: clone).losses.map(\.name) == ["compose.override.yaml"])
    #expect(try overridden.plan(design([]), from: owner).losses.isEmpty)
    clone.ignored = override
    #expect(try overridden.plan(design([]), from: clone).losses.isEmpty)
    #expect(try cluster(design([])).plan(design([]), from: clone).losses.map(\.name) == ["compose.override.yaml"])
    (clone.ignored, clone.committed) = ([:], override)
    #expect(try cluster(design([])).plan(design([]), from: clone).losses.isEmpty)
  }

  @Test func `even its owner does not empty a secret unasked`() throws {
    let blank = ModelCheckout(place: "owner", key: "")
    var cluster = try cluster(design([]))
    let plan = try cluster.plan(design([]), from: blank)
    #expect(plan.losses.map(\.name) == ["API_KEY"])
    cluster.apply(plan, of: design([]))
    #expect(try cluster.plan(design([], []), from: blank).losses.isEmpty)
  }

  @Test func `the data of a removed job keeps its volumes and its secrets`() throws {
    let wiki = design([Mount(source: "./pages", target: "/wiki")])
    var cluster = try cluster(wiki)
    cluster.versions = []
    var laptop = owner
    laptop.ignored = ["pages/a.txt": "local"]
    let plan = try cluster.plan(wiki, from: laptop)
    #expect(volumes(of: "web", plan) == ["pages /wiki"] && plan.losses.isEmpty)
    let colleague = ModelCheckout(place: "colleague", key: "change-me")
    #expect(try cluster.plan(wiki, from: colleague).losses.map(\.name) == ["API_KEY"])
  }

  @Test func `a service finds what it has written at the same path`() throws {
    let data = Mount(source: "data", target: "/data")
    func losses(_ mounts: Mount...) throws -> [String] {
      try cluster(design([data])).plan(design(mounts), from: owner).losses.map(\.name)
    }
    #expect(try losses(Mount(source: "data", target: "/date")) == ["default--shop-data"])
    #expect(try losses(data, Mount(source: "pages", target: "/data/pages")) == ["web:/data/pages"])
    #expect(try losses(data, Mount(source: "pages", target: "/database"), Mount(source: "data", target: "/too")) == [])
  }

  @Test func `the record stays within a variable, however large the files of earlier releases are`() throws {
    var (cluster, laptop) = (try cluster(design([])), owner)
    for number in 1...4 {
      laptop.mode = "\(number)\n#" + (0..<400).map { ApplicationSecrets.hash("\(number) \($0)") }.joined()
      cluster.apply(try cluster.plan(design([]), from: laptop), of: design([]))
      #expect(cluster.record.values.reduce(0) { $0 + $1.utf8.count } <= 64 << 10)
    }
    cluster.add(cluster.versions[1])
    #expect(try !cluster.plan(design([]), from: ModelCheckout(place: "clone")).isChanged)
  }

  @Test func `a version that does not know its origin is taken over as it is`() throws {
    let both = design([Mount(source: "/srv/b/data", target: "/d")], [Mount(source: "/srv/a/data", target: "/d")])
    var cluster = try cluster(both)
    let numbered = cluster.versions[0].job.json.text().replacing("b-data", with: "data-2")
    cluster.versions[0].job = JobView(json: try JSONValue(parsing: Array(numbered.utf8)).without("Release"))
    cluster.record = cluster.record.filter { item in
      !["source:", "owners:", "origin", "inputs"].contains { item.key.hasPrefix($0) }
    }
    cluster.record["file:.env"] = "API_KEY=first-key\nMODE=live\n"
    // This is what a revert after a wrong -host has left.
    cluster.record["hosts"] = "wrong.test"
    let plan = try cluster.plan(both, from: ModelCheckout(place: "clone"))
    #expect(!plan.isChanged && plan.losses.isEmpty)
  }

  @Test func `another repository does not replace the application unasked`() throws {
    var stranger = owner
    stranger.repository = "team/blog"
    #expect(try cluster(design([])).plan(design([]), from: stranger).losses.map(\.name) == ["shop", "shop.test"])
  }

  @Test func `a pipeline changes a secret that it has brought before`() throws {
    var cluster = try cluster(design([]))
    func deploy(_ key: String, token: String) throws -> [String] {
      var workplace = ModelCheckout(place: "run-\(key)", key: key).workplace(design([]))
      (workplace.token, workplace.isPipeline) = (token, true)
      let running = try cluster.plan(design([]), from: owner).running
      let application = try Application(at: workplace, running)
      let plan = DeployPlan(application, running, diff: DiffView(json: ["Type": "Edited"]))
      if plan.losses.isEmpty { cluster.apply(plan, of: design([])) }
      return plan.losses.map(\.name)
    }
    #expect(try deploy("first-key", token: "ci").isEmpty)
    #expect(try deploy("second-key", token: "ada") == ["API_KEY"])
    #expect(try deploy("second-key", token: "ci").isEmpty)
  }

  @Test(arguments: [("forces create/destroy update", ["web:/store"]), ("forces in-place update", [])])
  func `the VOLUME of an image is lost with its allocation`(annotation: String, names: [String]) throws {
    let plan = try cluster(design([])).plan(design([]), from: owner)
    var running = plan.running
    let instance: JSONValue = [
      "TaskGroup": "web", "DesiredStatus": "run", "ClientStatus": "running",
      "TaskStates": ["web": ["ImageVolumes": ["/store"]]],
    ]
    running.instances = [AllocationView(json: instance)]
    let memory: JSONValue = ["Type": "Edited", "Name": "MemoryMB", "Old": "400", "New": "160"]
    let task: JSONValue = [
      "Type": "Edited", "Annotations": [.string(annotation)], "Fields": [["Type": "Added", "Name": "Env[DEBUG]"]],
      "Objects": [["Type": "Edited", "Name": "Resources", "Fields": [memory]]],
    ]
    let diff = DiffView(json: ["Type": "Edited", "TaskGroups": [["Type": "Edited", "Name": "web", "Tasks": [task]]]])
    let changed = DeployPlan(plan.application, running, diff: diff)
    #expect(changed.losses.map(\.name) == names)
    #expect(changed.changes.last?.text == "changed: variable DEBUG, reserved memory from 400 to 160 MB")
  }

  @Test func `the record keeps what a later version has added`() throws {
    var cluster = try cluster(design([]))
    cluster.record["later"] = "kept"
    cluster.apply(try cluster.plan(design([], []), from: owner), of: design([], []))
    #expect(cluster.record["later"] == "kept")
  }

  @Test func `a new generation of a secret changes only its references`() throws {
    let file = "services: {web: {image: 'a:1', command: ['{{ .API_KEY }}'], environment: {API_KEY: '${API_KEY}'}}}"
    let folder = try DeployedFolder(["shop/compose.yaml": file, "shop/.env": "API_KEY=second-key"])
    folder.agent.answers["/v1/var/nomad/jobs/shop"] = ["Items": ["API_KEY": "first-key"]]
    folder.agent.answers["/v1/var/nomadd-deploy/shop"] = ["Items": ["secret:API_KEY": "1"]]
    #expect(folder.deploy("-dry-run") == 0 && folder.sent.contains("${secret.job.API_KEY__2}"))
    #expect(folder.sent.contains("{{ .API_KEY }}"))
  }

  @Test func `without a terminal a loss is refused before any write, until it is named`() throws {
    let folder = try DeployedFolder(["shop/compose.yaml": "services: {web: {image: 'i0', expose: [80]}}"])
    let version = try cluster(design([])).versions[0].job.json
    folder.agent.answers["/v1/job/shop/versions"] = ["Versions": [version]]
    folder.risks = [["Name": "shop.test", "Severity": "loss", "Text": "shop.test would no longer be served"]]
    func registers() -> Bool { folder.agent.writes.contains { $0.target != "/v1/images/resolve" } }
    #expect(folder.deploy("-detach -host other.test -lose other.test -force") == 1 && !registers())
    #expect(folder.agent.errors.hasSuffix("to accept that, add -lose shop.test\n"), "\(folder.agent.errors)")
    #expect(folder.agent.run("deploy -host other.test \(folder.root)/shop", typed: "n") == 1 && !registers())
    #expect(folder.deploy("-dry-run -json -host other.test") == 0 && !registers())
    let json = try JSONValue(parsing: Array(folder.agent.output.utf8))
    #expect(json.rows("Losses").map { $0.text("Name") } == ["shop.test"] && json.texts("Files") == ["compose.yaml"])
    #expect(folder.deploy("-detach -host other.test -lose shop.test") == 0 && registers())
    #expect(folder.agent.writes.contains { $0.body.texts("Lose").contains("shop.test") })
    folder.risks = [["Severity": "refusal", "Text": "the moon is full"]]
    #expect(folder.deploy("-detach -yes -host other.test") == 1 && !registers())
  }
}
