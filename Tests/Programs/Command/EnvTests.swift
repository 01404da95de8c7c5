import Base
import Compose
import HTTP
import Testing

@testable import nomad

/// `nomad env` against a model of the cluster. The right answer is what a deploy makes of the same files.
@Suite struct EnvTests {
  private static let compose = """
    services:
      web:
        image: web:${TAG}
        env_file: .env
        environment: {FIXED: plain, LEVEL: "${LOG_LEVEL:-info}", URL: "pg://u:${DB_PASSWORD}@db/x"}
      db:
        image: db
        command: [serve, "--password=${DB_PASSWORD}"]
      cache: {image: cache}
    """
  private static let file =
    "TAG=1\nDB_PASSWORD=first-password # old\nexport SITE='Acme'\nHOST=a.test\nLINK=//${HOST}/\n"
  private var cluster = ModelCluster()
  private let design = ApplicationDesign(services: [])

  init() throws { try deploy() }

  private var running: RunningApplication {
    RunningApplication(
      name: "shop", namespace: "default", versions: cluster.versions.map(\.job), variables: "",
      record: ApplicationRecord(GuardedVariable(path: "", items: cluster.record)),
      variable: GuardedVariable(path: "nomad/jobs/shop", items: cluster.secrets))
  }

  @discardableResult
  private mutating func deploy(_ file: String? = file, shell: [String: String] = [:], compose: String = compose) throws
    -> DeployPlan
  {
    var checkout = ModelCheckout(place: "owner", committed: ["app.yaml": compose], shell: shell)
    checkout.ignored[".env"] = file
    let workplace = checkout.workplace(design)
    let sender = MountSender(workplace, running, choices: MountChoices())
    let application = try Application(compose: ["app.yaml"], hosts: nil, at: workplace, running, sender: sender)
    let plan = DeployPlan(application, running, diff: DiffView(json: ["Type": "Edited"]))
    if plan.losses.isEmpty { cluster.apply(plan, of: design) }
    return plan
  }

  private mutating func change(_ name: String, to value: String?) throws {
    var change = try VariableRelease(of: running)
    if let value { try change.set(name, to: value, in: nil) } else { try change.unset(name) }
    cluster.apply(DeployPlan(try change.application(), running, diff: DiffView(json: ["Type": "Edited"])), of: design)
  }

  /// What the tasks get.
  private var seen: [String: String] {
    let job = cluster.versions[0].job
    var all = job.environmentSlots
    all["arguments"] = job.taskGroups.flatMap(\.tasks).flatMap { $0.config.texts("args") }.joined(separator: " ")
    return all.mapValues { SecretReferences.filling($0) { cluster.secrets[$0] ?? "missing" } }
  }

  @Test(
    arguments: [
      ("SITE", "a \"b\" 'c' $d ${e} \\n\n\r\tü #f\\", "web/web/SITE"), ("NEW", "1", "web/web/NEW"),
      ("LOG_LEVEL", "debug", "web/web/LEVEL"), ("DB_PASSWORD", "second-password", "web/web/DB_PASSWORD"),
      ("SITE", nil, "web/web/SITE"), ("site", "other", "web/web/site"), ("SITE", "", "web/web/SITE"),
      ("NEW", "", "web/web/NEW"),
    ] as [(String, String?, String)])
  mutating func `a change outlasts deploys, and goes back with a rollback`(name: String, value: String?, slot: String)
    throws
  {
    let (before, first) = (seen, cluster.versions[0])
    try change(name, to: value)
    let changed = seen
    #expect(changed[slot] == value && changed != before)
    for file in [nil, Self.file, "\u{FEFF}" + Self.file.replacing("\n", with: "\r\n"), nil] {
      #expect(try deploy(file).losses.isEmpty && seen == changed)
    }
    cluster.add(first)
    #expect(try seen == before && deploy(nil).losses.isEmpty && seen == before)
  }

  @Test mutating func `a file with a third value wins only after a question, unless it had caught up`() throws {
    try change("SITE", to: "Two")
    #expect(try deploy().changes.contains { $0.kind == "variable" && $0.name == "SITE" })
    #expect(try deploy(Self.file + "SITE=Three\n").losses.map(\.name) == ["SITE"])
    try deploy(Self.file + "SITE=Two\n")
    #expect(try deploy().losses.isEmpty && seen["web/web/SITE"] == "Two")
    #expect(try deploy(Self.file + "SITE=Three\n").losses.isEmpty && seen["web/web/SITE"] == "Three")
  }

  @Test mutating func `a shell with the former value does not undo a change`() throws {
    try deploy(shell: ["LOG_LEVEL": "warn"])
    try change("LOG_LEVEL", to: "debug")
    #expect(try deploy(shell: ["LOG_LEVEL": "warn"]).losses.isEmpty && seen["web/web/LEVEL"] == "debug")
    #expect(try deploy().losses.isEmpty && seen["web/web/LEVEL"] == "debug")
  }

  @Test(
    arguments: [
      ("TAG", "2", "part of something"), ("HOST", "b.test", "part of something"), ("FIXED", "x", "Compose file sets"),
      ("COMPOSE_FILE", "x", "cannot be changed"), ("A B", "x", "cannot be changed"), ("GONE", nil, "no service has"),
      ("DB_PASSWORD", nil, "needs a value"),
    ] as [(String, String?, String)])
  mutating func `a change that would not arrive is refused`(name: String, value: String?, text: String) {
    let error = #expect(throws: ClientError.self) { try change(name, to: value) }
    #expect(error?.text.contains(text) == true && cluster.versions.count == 1, "\(error?.text ?? "")")
  }

  private static let forms = """
    services:
      web:
        image: web
        environment:
          PLAIN: ${A}
          COLON: ${B:-b}
          DASH: ${B-c}
          C:
          HIDDEN_PASSWORD: ${D:-development}
          INSIDE: x-${E:-e}-y
          DEMANDED: ${F:?}
          NESTED: ${G:-${A}}
    """
  private static let values = "A=1\nB=2\nC=3\nD=4\nE=5\nF=6\nG=7\n"

  /// `line` is what a checkout would write to the same end.
  @Test(
    arguments: [
      ("A", "", "A="), ("A", nil, "A="), ("B", "", "B="), ("B", nil, ""), ("C", "", "C="), ("C", nil, ""),
      ("D", "", "D="), ("D", nil, ""),
    ] as [(String, String?, String)])
  mutating func `a variable becomes empty, or gets its default again`(name: String, value: String?, line: String) throws
  {
    var fresh = self
    fresh.cluster = ModelCluster()
    try fresh.deploy(Self.values.replacing(try Regex("\(name)=."), with: line), compose: Self.forms)
    cluster = ModelCluster()
    try deploy(Self.values, compose: Self.forms)
    let before = seen
    try change(name, to: value)
    #expect(seen == fresh.seen && seen != before)
    var again = self
    try again.change(name, to: EnvFile(Self.values).value(of: name))
    #expect(again.seen == before)
    let changed = cluster.versions[0].job.environmentSlots
    for file in [Self.values, nil] {
      #expect(try deploy(file, compose: Self.forms).losses.isEmpty && seen == fresh.seen)
    }
    #expect(cluster.versions[0].job.environmentSlots == changed)
  }

  @Test(arguments: ["E", "F", "G"]) mutating func `a variable that needs a value keeps it`(name: String) throws {
    cluster = ModelCluster()
    try deploy(Self.values, compose: Self.forms)
    for value in ["", nil] { #expect(throws: ClientError.self) { try change(name, to: value) } }
    #expect(cluster.versions.count == 1)
  }

  /// Whatever `nomad env` accepts must give the tasks what a deploy of the same value gives them.
  @Test(
    arguments: [
      ("environment: ['X=${V}']", true), ("environment: {X: 'a${V}b${V}'}", true), ("command: [a, '-x=${V}']", true),
      ("command: sh -c 'a ${V}'", true), ("labels: {a: '${V}'}", true), ("healthcheck: {test: [CMD, a, '${V}']}", true),
      ("environment: {X: '${W}'}", false), ("command: a ${V}", false), ("environment: {X: '${V:+on}'}", false),
      ("environment: ['${V}=1']", false), ("user: '${V}'", false), ("healthcheck: {test: [CMD, '${V}']}", false),
      ("profiles: ['${V}']", false), ("build: {context: ., args: [V]}", false), ("hostname: '${W}'", false),
      ("healthcheck: {test: 'a $${Y}'}", false), ("labels: {traefik.enable: '${V}'}", false),
    ])
  mutating func `a variable is settable only where the job can take any value`(line: String, isSettable: Bool) throws {
    let own = line.hasPrefix("environment") ? "" : "environment: {Y: '${V}'}"
    let compose = "services:\n  web:\n    image: web\n    \(line)\n    \(own)\n  db: {image: db}"
    cluster = ModelCluster()
    try deploy("V=one\nW=w-${V}\n", shell: ["COMPOSE_PROFILES": "one"], compose: compose)
    guard isSettable else {
      let error = #expect(throws: ClientError.self) { try change("V", to: "two words") }
      #expect(error?.text.contains("part of something") == true, "\(error?.text ?? "")")
      return
    }
    var fresh = self
    fresh.cluster = ModelCluster()
    try fresh.deploy("V=two words\n", compose: compose)
    try change("V", to: "two words")
    func filled(_ one: Self) -> String {
      SecretReferences.filling(one.cluster.versions[0].job.json["TaskGroups"]?.text() ?? "") {
        one.cluster.secrets[$0] ?? "missing"
      }
    }
    #expect(seen == fresh.seen && !filled(self).contains(/\bone\b/))
  }

  @Test mutating func `a mounted file of variables gets a value in single quotes`() throws {
    cluster = ModelCluster()
    try deploy("KEY=a\n", compose: "services: {web: {image: web, volumes: ['./.env:/app/.env:ro']}}")
    try change("KEY", to: "b$c")
    #expect(SecretReferences.items(of: cluster.versions[0].job).map { cluster.secrets[$0] } == ["KEY='b$c'\n"])
  }

  @Test mutating func `without an env_file, a new variable reaches nothing`() throws {
    try deploy(compose: Self.compose.replacing("env_file: .env", with: "init: true"))
    #expect(throws: ClientError.self) { try change("NEW", to: "1") }
    #expect(throws: ClientError.self) { try change("SITE", to: "1") }
  }

  @Test mutating func `a value from the cluster chooses no image in a checkout that has its own file`() throws {
    try change("SITE", to: "other")
    #expect(throws: ClientError.self) {
      try deploy(compose: Self.compose.replacing("image: db", with: "image: db:${SITE}"))
    }
  }

  @Test func `the list hides what is not in the Compose file`() {
    let hidden = EnvCommand.rows(of: running, reveals: false).map { "\($0.name)=\($0.value)" }
    #expect(hidden.contains("FIXED=plain") && hidden.contains("URL=pg://u:[hidden]@db/x"))
    #expect(!hidden.contains { $0.contains("first-password") || $0.contains("Acme") })
    let row = EnvCommand.rows(of: running, reveals: true).first { $0.name == "DB_PASSWORD" }
    #expect(row?.value == "first-password" && row?.services.sorted() == ["db", "web"])
  }

  @Test func `only the variable's own lines change`() {
    let text = "A='1\nB=2' B=3 # note\r\n# B=4\nexport B = \"x\\\"\ny\"\nC"
    #expect(EnvFile(text).values == ["A": "1\nB=2", "B": "x\"\ny", "C": ""])
    #expect(
      EnvFile(text).setting(["E": "e", "A": nil, "D": "d", "B": "5"])
        == " B='5' # note\r\n# B=4\nexport B=5\nC\nD=d\nE=e\n")
    #expect(EnvFile("\u{FEFF}A=\r\nB= # c\n").setting(["A": "", "B": "b"]) == "\u{FEFF}A=\r\nB=b\n")
  }

  @Test func `any value is read back as it was written`() {
    let signs = ["", "a", " ", "#", "$", "'", "\"", "\\", "\n", "\r", "{", "\u{301}"]
    for value in signs.flatMap({ a in signs.flatMap { b in signs.map { a + b + $0 } } }) {
      let text = EnvFile("A=1 # note\nB=2\n").setting(["A": value, "C": value])
      #expect(EnvFile(text).values == ["A": value, "B": "2", "C": value], "\(text.debugDescription)")
    }
  }
}
