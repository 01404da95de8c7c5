import Foundation
import HTTP
import Testing

@testable import nomad

/// Command lines as people guess them, in the folder of the application `shop`. The cluster also has `blog`.
@Suite struct VerbTests {
  /// What a command line comes to.
  enum Outcome {
    /// The command sends a request that has these parts.
    case asks(String, String = "")
    /// The command fails, changes nothing, and says this.
    case answers(String)
  }

  private static let instance = "12ab34cd-0000-0000-0000-000000000000"
  private let folder: DeployedFolder
  private var agent: ScriptedAgent { folder.agent }

  init() throws {
    folder = try DeployedFolder([
      "shop/compose.yaml": "services:\n  web:\n    image: web:${TAG}\n  db:\n    image: postgres\n",
      "plain/blog.nomad.hcl": "variable \"a\" {}\njob \"blog\" {\n}\n", "new/compose.yaml": "name: sho\nservices: {}\n",
      "empty/notes": "",
    ])
    agent.directory = folder.root + "/shop"
    let stubs = [add("blog", ["app"]), add("shop", ["web", "db"])]
    // A command that has changed something may not follow the outcome, which would never come.
    agent.respond = { [unowned agent] in
      $0.method == "GET" && !agent.writes.isEmpty && !$0.target.contains("prefix=")
        && $0.target.contains(/evaluation|deployment/) ? HTTPResponse(status: 403) : nil
    }
    agent.answers["/v1/jobs"] = .array(stubs)
    agent.answers["/v1/jobs?per_page=20&prefix=sho"] = [stubs[1]]
    let own: JSONValue = [
      "ID": .string(Self.instance), "TaskGroup": "web", "Namespace": "default",
      "Job": ["TaskGroups": [["Name": "web", "Tasks": [["Name": "web"]]]]],
    ]
    for prefix in ["12", "12ab34cd"] { agent.answers["/v1/allocations?prefix=" + prefix] = [own] }
    agent.answers["/v1/allocation/" + Self.instance] = own
  }

  /// Returns the job's stub.
  private func add(_ name: String, _ services: [String]) -> JSONValue {
    let groups = JSONValue.object(JSONObject(members: services.map { .init(name: $0, value: [:]) }))
    let stub: JSONValue = ["ID": .string(name), "Namespace": "default", "JobSummary": ["Summary": groups]]
    agent.answers["/v1/jobs?per_page=20&prefix=" + name] = [stub]
    agent.answers["/v1/jobs?prefix=" + name] = [stub]
    let blocks: [JSONValue] = services.map { ["Name": .string($0), "Tasks": [["Name": .string($0)]]] }
    agent.answers["/v1/job/" + name] = ["ID": .string(name), "TaskGroups": .array(blocks)]
    agent.answers["/v1/job/\(name)/scale"] = ["TaskGroups": groups]
    let instances: [JSONValue] = services.map { service in
      let states = JSONObject(members: [.init(name: service, value: ["State": "running"])])
      return [
        "ID": .string("of-" + service), "TaskGroup": .string(service), "JobID": .string(name), "DesiredStatus": "run",
        "ClientStatus": "running", "TaskStates": .object(states),
      ]
    }
    agent.answers["/v1/job/\(name)/allocations"] = .array(instances)
    return stub
  }

  private func check(_ line: String, _ outcome: Outcome) {
    let code = agent.run(line)
    let sent = agent.requests + [agent.upgraded] + agent.writes.map { $0.target + $0.body.text() }
    switch outcome {
    case .asks(let first, let second):
      let isSent = sent.contains { $0.contains(first) && (second.isEmpty || $0.contains(second)) }
      #expect(isSent, "\(sent)\n\(agent.errors)")
    case .answers(let text):
      let changes = agent.writes.filter { $0.target != "/v1/search" }
      #expect(code != 0 && changes.isEmpty && agent.errors.contains(text), "\(sent)\n\(agent.errors)")
    }
  }

  /// These were written down before any help was read.
  private static let firstGuesses: [(String, Outcome)] = [
    ("up", .answers(#""nomad deploy""#)), ("up -d --build", .answers(#""nomad deploy""#)),
    ("down", .answers(#""nomad stop""#)), ("ps", .answers(#""nomad status shop""#)),
    ("ls", .answers(#""nomad status""#)),
    ("logs", .asks("/v1/logs/shop")), ("logs web", .asks("/v1/logs/shop", "group=web")),
    ("logs -f web", .asks("follow=true", "group=web")), ("logs --tail 100 web", .asks("per_page=100", "group=web")),
    ("logs --since 10m web", .asks("since=", "group=web")), ("exec web sh", .asks("/of-web/exec")),
    ("exec -it web bash", .asks("/of-web/exec", "bash")),
    ("run --rm web rake db:migrate", .answers("nomad exec -new web rake db:migrate")),
    ("restart web", .asks("/v1/job/shop/rolling-restart?group=web")),
    ("scale web=3", .asks("/v1/job/shop/scale", #""Count":3"#)), ("stop -yes", .asks("/v1/job/shop?", "purge=false")),
    ("start", .answers("run: nomad deploy")), ("rollback", .asks("/v1/job/shop/versions")),
    ("app logs", .answers(#""nomad logs""#)), ("compose up -d", .answers(#""nomad deploy""#)),
  ]

  private static let otherGuesses: [(String, Outcome)] = [
    ("logs web -f", .asks("follow=true", "group=web")), ("logs --follow shop db", .asks("follow=true", "group=db")),
    ("logs --tail=50 db", .asks("per_page=50", "group=db")), ("logs web --tail 7 -t", .asks("per_page=7", "group=web")),
    ("logs -n 5 blog", .asks("per_page=5", "job=blog")), ("logs --lines 5 -g panic", .asks("per_page=5", "grep=panic")),
    ("logs --tail all", .asks("/v1/history/logs", "job=shop")), ("job logs shop web", .asks("/v1/logs/", "group=web")),
    ("logs wbe", .answers("The services of shop are: ")), ("logs shop wbe", .answers("shop has only these: ")),
    ("logs -f app", .answers("nomad logs -f blog app")), ("exec shop web sh", .asks("/of-web/exec")),
    ("exec -T db psql -U postgres", .asks("/of-db/exec", "-U")), ("exec blog ls -l", .asks("/of-app/exec")),
    ("exec sh", .answers("name one of these services: ")), ("exec -e A=b web sh", .answers("env A=b")),
    ("run web sh", .answers("nomad exec -new web sh")), ("shell web", .answers(#""nomad exec web sh""#)),
    ("app exec -i --reuse web bash", .answers(#""nomad exec -i web bash""#)),
    ("restart", .asks("/v1/job/shop/rolling-restart")), ("restart web db", .asks("group=web", "group=db")),
    ("restart sho", .answers(#"no application "sho""#)),
    ("scale -detach web=2 db=0", .asks(#""Group":"db""#, #""Count":0"#)),
    ("scale shop web 4", .asks(#""Count":4"#)), ("job scale shop web=2", .asks(#""Group":"web""#, #""Count":2"#)),
    ("scale web=many", .answers("as in web=3")), ("service scale web=2", .answers(#""nomad scale web=2""#)),
    ("rollback 3", .asks("/v1/job/shop/revert", #""JobVersion":3"#)), ("rollback web", .answers("nomad rollback shop")),
    ("stop", .answers("-yes skips the question")), ("stop web", .answers("nomad scale shop web=0")),
    ("stop shop web", .answers("nomad scale shop web=0")), ("down -v", .answers(#""nomad remove""#)),
    ("rm blog", .answers(#""nomad remove blog""#)), ("remove web", .answers("nomad deploy")),
    ("remove -yes", .answers("nomad remove -yes shop")), ("history", .asks("/v1/timeline", "job=shop")),
    ("events --since 1h", .answers(#""nomad history --since 1h""#)), ("stats", .answers(#""nomad job usage shop""#)),
    ("status web", .asks("/v1/job/shop/summary")), ("ps -a", .answers(#""nomad status shop""#)),
    ("compose -f prod.yml -p x up web", .answers(#""nomad deploy -name x prod.yml""#)),
    ("pull", .answers(#""nomad deploy -pull""#)), ("port-forward db 5432", .asks("allocID=of-db")),
    ("start db", .answers("nomad scale db=1")), ("-p blog ps", .answers(#""nomad status blog""#)),
    ("config", .answers("nomad deploy -dry-run")), ("deploy web", .answers("run: nomad deploy")),
    ("logs --tail 20 web db", .answers("nomad logs -n=20 shop")), ("cp web:/a b", .answers("nomad exec")),
    ("scale wbe=2", .answers(#"shop has no service "wbe""#)), ("history shop wbe", .answers("has no service")),
    ("init --client", .answers("nomadd init --client")), ("setup", .answers("nomadd init --client")),
  ]

  private static let herokuLines: [(String, String)] = [
    ("releases", "job history shop"), ("releases -a blog", "job history blog"), ("apps", "status"),
    ("domains", "ingress status"), ("domains:add a.test", "deploy -host a.test"), ("config", "env"),
    ("maintenance:on", "deploy maintenance.yaml"), ("maintenance:off", "remove -yes maintenance"),
    ("app maintenance", "deploy maintenance.yaml"), ("config:set A=b -a blog", "env set blog A=b"),
    ("config set A=b", "env set A=b"), ("config:unset A", "env unset A"), ("config:get A", "env -reveal"),
    ("ps:scale web=2", "scale web=2"), ("ps:restart", "restart"), ("run bash", "exec -new web bash"),
    ("releases:rollback v1", "rollback v1"), ("secrets", "env"), ("secrets print", "env -reveal"),
    ("redeploy", "deploy"), ("addons:create x", "deploy"), ("scheduler", "deploy"), ("cron", "deploy"),
    ("pg:backups", "volume backup status"), ("pg:backups:capture", "volume backup now"), ("pg:psql", "exec db psql"),
    ("apps:destroy blog", "remove blog"), ("env push", "deploy"), ("env shop set A=b", "env set shop A=b"),
    ("config -a blog", "env blog"), ("run -a blog -- echo hi", "exec -new blog -- echo hi"),
    ("env get A -a blog", "env -reveal blog"), ("run bash -a blog", "exec -new blog bash"),
    ("app exec --reuse hostname", "exec web hostname"), ("ps:exec", "exec web sh"),
    ("run db psql", "exec -new db psql"),
    ("releases:info v2", "history -since 30d"), ("env:set A=b", "env set A=b"),
  ]

  @Test(arguments: herokuLines) func `the words of Heroku and Kamal get our line`(line: String, ours: String) {
    check(line, .answers("nomad " + ours))
  }

  @Test func `the line for a further domain keeps the present ones`() {
    check("domains:add a.test", .answers(#""nomad deploy -host a.test""#))
    let route: JSONValue = [
      "Name": "web", "Tags": ["traefik.enable=true", "traefik.http.routers.r.rule=Host(`b.test`)"],
    ]
    agent.answers["/v1/job/shop"] = ["ID": "shop", "TaskGroups": [["Name": "web", "Services": [route]]]]
    check("domains:add a.test", .answers(#""nomad deploy -host a.test -host b.test""#))
    check("maintenance:on", .answers("\n      - traefik.http.routers.page.rule=Host(`b.test`)\n"))
  }

  @Test func `some of their spellings just work`() {
    agent.answers["/v1/job/shop/versions?diffs=false"] = ["Versions": []]
    check("rollback v1", .asks("/v1/job/shop/revert", #""JobVersion":1"#))
    check("logs --dyno db --num 3 -a shop", .asks("per_page=3", "group=db"))
    check("addons:open scheduler", .answers(#""nomad status shop""#))
    check("logs --tail -a blog", .asks("per_page=10", "job=blog"))
    #expect(agent.errors.contains("nomad logs -f blog"))
    check("apps:destroy blog --confirm blog", .answers(#""nomad remove blog""#))
  }

  @Test(arguments: firstGuesses + otherGuesses)
  func `a guess works, or is answered with the line to type`(line: String, outcome: Outcome) { check(line, outcome) }

  private static let nomads: [(String, Outcome)] = [
    ("logs 12ab34cd web", .asks("/fs/logs/12ab34cd", "task=web")), ("logs -stderr 12a", .asks("/fs/logs/", "stderr")),
    ("logs -tail 12 web", .asks("/fs/logs/12ab34cd")), ("logs -job blog", .asks("/v1/job/blog/allocations?all=false")),
    ("exec 12ab34cd ls -h", .asks("/12ab34cd-", "-h")), ("exec -task web 12 ls", .asks("/12ab34cd-", "/exec")),
    ("stop -purge blog", .asks("/v1/job/blog?", "purge=true")), ("stop shop blog", .asks("/v1/job/blog?")),
    ("status", .asks("/v1/overview")), ("status 12", .asks("/v1/search", #""12""#)),
  ]

  @Test(arguments: nomads) func `what Nomad's command accepts means the same`(line: String, outcome: Outcome) {
    check(line, outcome)
  }

  private static let elsewhere: [(String, String, Outcome)] = [
    ("plain", "exec ls", .asks("/of-app/exec")), ("empty", "logs", .answers("nomad logs NAME")),
    ("empty", "logs web", .answers("nomad logs shop web")),
    ("empty", "scale web=2", .answers("nomad scale shop web=2")),
    ("empty", "history", .asks("/v1/timeline")), ("new", "restart", .answers("sho, the application of this folder")),
  ]

  @Test(arguments: elsewhere)
  func `the folder decides which application is meant`(name: String, line: String, outcome: Outcome) {
    agent.directory = folder.root + "/" + name
    check(line, outcome)
  }

  @Test func `a repeated rollback does not bring back the release that it has left`() {
    let versions: [JSONValue] = [(2, "good"), (1, "bad"), (0, "good")].map { number, name in
      [
        "Version": .integer(number), "JobModifyIndex": .integer(10 + number), "Name": .string(name), "Stable": true,
        "Origin": number == 2 ? "revert" : "",
      ]
    }
    agent.answers["/v1/job/shop/versions"] = ["Versions": .array(versions)]
    agent.answers["/v1/job/shop/deployments"] = [["JobSpecModifyIndex": 12, "Status": "running"]]
    #expect(agent.run("rollback -detach") == 0 && agent.writes.isEmpty && agent.output.contains("under way"))
    agent.answers["/v1/job/shop/deployments"] = [["JobSpecModifyIndex": 12, "Status": "successful"]]
    check("rollback", .answers("rolled back already"))
    check("rollback -yes", .asks("/v1/job/shop/revert", #""JobVersion":1"#))
  }

  /// Version 3 has scaled the release "older", and has outlived the versions from 4 on, unless those are listed.
  @Test(arguments: [(Int64(4), true), (6, false)])
  func `a rollback does not skip a release that the history may have lost`(oldestKept: Int64, goesBack: Bool) {
    func version(_ number: Int64, _ name: String, origin: String = "") -> JSONValue {
      ["Version": .integer(number), "Name": .string(name), "Stable": true, "Origin": .string(origin)]
    }
    let versions = [version(9, "now"), version(oldestKept, "now"), version(3, "older", origin: "scaling")]
    agent.answers["/v1/job/shop/versions"] = ["Versions": .array(versions)]
    check("rollback", goesBack ? .asks("/revert", #""JobVersion":3"#) : .answers("'nomad job history shop'"))
  }

  @Test func `the history of a service leaves out the other services`() {
    let entries: [JSONValue] = ["shop", "shop.web", "shop.webhook", "shop.db"].map { ["Subject": .string($0)] }
    agent.respond = {
      $0.target.hasPrefix("/v1/timeline")
        ? HTTPResponse(status: 200, text: JSONValue.object(["Entries": .array(entries)]).text()) : nil
    }
    #expect(agent.run("history web") == 0 && agent.output.matches(of: /shop\S*/).map(\.0) == ["shop.web", "shop"])
  }

  @Test func `a word that is an application and a service is not guessed`() {
    _ = add("db", ["main"])
    check("restart db", .answers("db is an application, and also a service of shop"))
    check("restart shop db", .asks("/v1/job/shop/rolling-restart?group=db"))
    check("stop db", .asks("/v1/job/db?"))
  }

  @Test func `the first help and that of each verb fit a screen`() {
    agent.run("-help")
    let verbs = agent.output.matches(of: #/(?m)^ {4}([a-z-]+) {4}/#).map { String($0.1) }
    #expect(verbs.count == 13 && verbs.contains("logs") && agent.output.count { $0 == "\n" } <= 24)
    for verb in verbs {
      #expect(agent.run(verb + " -help") == 0 && agent.output.count { $0 == "\n" } <= 26, "\(agent.output)")
      #expect(agent.output.split(separator: "\n").prefix(3).contains { $0.hasPrefix("    nomad " + verb) })
      #expect(agent.output.contains("-json"), "\(verb)")
    }
  }

  @Test(arguments: [
    ("logs w", "web\n"), ("exec blog ", "app\n"), ("volume restore d", "data\n"), ("node drain a", "ash\n"),
  ])
  func `services, volumes and hosts are completed by name`(line: String, names: String) {
    agent.answers["/v1/volumes?type=host"] = [["Name": "data"]]
    agent.answers["/v1/nodes"] = [["Name": "ash"]]
    agent.variables["COMP_LINE"] = "nomad " + line
    #expect(agent.run("") == 0 && agent.output == names, "\(agent.requests)")
  }

  /// The command has never heard of these risks.
  @Test(arguments: [
    ("scale -detach blog app=2", "refusal", Outcome.answers("because the moon is full")),
    ("scale -detach -yes blog app=2", "refusal", .answers("because the moon is full")),
    ("scale -detach blog app=2", "notice", .asks("/blog/scale", #""Count":2"#)),
    ("job scale -detach blog 2", "refusal", .asks("/blog/scale", #""Count":2"#)),
    ("rollback -detach blog 0", "refusal", .answers("because the moon is full")),
    ("rollback -detach blog 0", "loss", .answers("-lose moon")),
    ("rollback -detach blog 0", "unheard-of", .answers("-lose moon")),
    ("rollback -detach -lose sun blog 0", "loss", .answers("-lose moon")),
    ("rollback -detach -lose moon blog 0", "loss", .asks("/blog/revert", #""Lose":["moon"]"#)),
    ("rollback -detach blog 0", "notice", .asks("/blog/revert")), ("job revert blog 0", "loss", .asks("/blog/revert")),
  ])
  func `an everyday command does what the servers' risks demand`(line: String, severity: String, outcome: Outcome) {
    let risks: JSONValue = [["Name": "moon", "Severity": .string(severity), "Text": "the moon is full"]]
    agent.respond = {
      $0.target.contains("/risks") ? HTTPResponse(status: 200, headers: [], body: Array(risks.text().utf8)) : nil
    }
    check(line, outcome)
  }

  @Test func `-json prints only JSON, with times in one form`() throws {
    #expect(agent.run("scale -json -detach web=2") == 0)
    let outcome = try JSONValue(parsing: Array(agent.output.utf8))
    #expect(outcome["Application"] == "shop" && outcome["Time"]?.string?.hasSuffix("Z") == true)
    let given: JSONValue = [["At": 1_800_000_000_123, "StartTime": 1_800_000_000_123_456_789, "MinHealthyTime": 10]]
    let text: JSONValue = "2027-01-15T08:00:00.123Z"
    #expect(given.withTimesAsText == [["At": text, "StartTime": text, "MinHealthyTime": 10]])
    let others: JSONValue = [
      "StartedAt": "2027-01-15T08:00:00.123456789Z", "FinishedAt": "0001-01-01T00:00:00Z", "UpdatedAt": 1_800_000_000,
    ]
    #expect(
      others.withTimesAsText == ["StartedAt": text, "FinishedAt": .null, "UpdatedAt": "2027-01-15T08:00:00.000Z"])
  }

  @Test func `with -json, the output of a command in a service does not spoil the outcome`() throws {
    agent.messages = [#"{"stdout": {"data": "aGkK"}}"#, #"{"exited": true, "result": {"exit_code": 3}}"#]
    #expect(agent.run("exec -json web echo hi") == 3 && agent.errors == "hi\n")
    #expect(try JSONValue(parsing: Array(agent.output.utf8))["ExitCode"] == 3)
  }

  @Test func `ui -json prints the link`() throws {
    #expect(agent.run("ui -json") == 0)
    #expect(try JSONValue(parsing: Array(agent.output.utf8))["URL"]?.string?.hasPrefix("http") == true)
  }

  /// Makes `shop` a Compose application whose `web` fails its check, and whose `db` has lost its only instance.
  private func breakShop() {
    agent.answers["/v1/job/shop"] = [
      "ID": "shop", "Namespace": "default", "Version": 4, "Release": ["Compose": true],
      "TaskGroups": [["Name": "web", "Count": 1], ["Name": "db", "Count": 1], ["Name": "cron", "Count": 0]],
    ]
    agent.answers["/v1/job/shop/allocations?all=false"] = [
      [
        "ID": .string(Self.instance), "TaskGroup": "web", "NodeName": "ash", "DesiredStatus": "run", "JobVersion": 4,
        "ClientStatus": "running", "FailingChecks": [["Kind": "unhealthy", "Problem": "status 500"]],
      ],
      ["ID": "former", "TaskGroup": "db", "DesiredStatus": "stop", "ClientStatus": "lost", "CreateIndex": 2],
      ["ID": "earlier", "TaskGroup": "db", "DesiredStatus": "run", "ClientStatus": "complete", "CreateIndex": 1],
    ]
    for part in ["deployment", "summary", "evaluations"] { agent.answers["/v1/job/shop/" + part] = .null }
    let diagnostics: [JSONValue] = ["shop", "blog"].map {
      ["Subject": .string($0), "Namespace": "default", "Summary": .string("trouble of " + $0)]
    }
    agent.answers["/v1/overview"] = [
      "Verdicts": .array(diagnostics), "Jobs": [["Key": "shop@default", "State": "degraded"]],
    ]
    agent.answers["/v1/search"] = ["Matches": ["jobs": ["shop"]]]
    agent.respond = { _ in nil }
  }

  @Test func `the status of an application shows its trouble, its services and their hosts`() {
    breakShop()
    #expect(agent.run("status shop") == 0, "\(agent.errors)")
    let lines = agent.output.split(separator: "\n").map { $0.split(separator: " ").joined(separator: " ") }
    #expect(lines.prefix(2) == ["shop: trouble of shop", "shop: degraded, version 4"])
    #expect(lines.contains { $0.hasPrefix("web 12ab34cd ash 4") && $0.hasSuffix("unhealthy: status 500") })
    #expect(lines.suffix(2) == ["db - - - - no instance", "cron - - - - stopped"])
    #expect(agent.run("status db") == 0 && !agent.output.contains("12ab34cd"))
    for line in ["job status shop", "status -verbose shop"] {
      #expect(agent.run(line) == 0 && agent.output.contains("Allocations"), "\(line): \(agent.errors)")
    }
  }

  @Test func `the list of applications does not call a degraded one just running`() {
    breakShop()
    agent.answers["/v1/overview"] = [
      "Verdicts": [], "Cluster": ["State": "ready"],
      "Jobs": [["Key": "shop@default", "State": "degraded"], ["Key": "blog@default", "State": "running"]],
    ]
    #expect(agent.run("status") == 0 && agent.output.matches(of: /(?m)^(\w+) .*\(degraded\)/).map(\.1) == ["shop"])
    #expect(agent.run("job status") == 0 && !agent.output.contains("degraded"))
  }

  @Test func `status -json has the diagnostics of the application`() throws {
    breakShop()
    #expect(agent.run("status -json shop") == 0, "\(agent.errors)")
    let diagnostics = try JSONValue(parsing: Array(agent.output.utf8)).array?.first?["Diagnostics"]?.array
    #expect(diagnostics?.map { $0["Summary"] } == ["trouble of shop"])
    #expect(agent.run("status -json shop db") == 0 && !agent.output.contains(Self.instance))
    #expect(agent.run("job status -json shop") == 0 && !agent.output.contains("Diagnostics"))
  }

  @Test(arguments: [
    ("E: Unexpected response code: 400 (done (index: 6)); go on", "E: done (index: 6); go on"),
    ("Unexpected response code: 500 (rpc error: RPC Error:: 400,no :-( way)", "no :-( way"),
    ("Unexpected response code: 502 ()", "the agent gave no reason"),
    ("alloc lookup failed: index error: Invalid UUID: encoding/hex: invalid byte", "nothing has this name or ID"),
    (#"index: strconv.Atoi: parsing "x": invalid syntax"#, #"index: "x" is not a valid number"#),
  ])
  func `no error shows an HTTP status or a Go function`(given: String, shown: String) {
    let console = Console(isLive: false)
    console.error(given)
    #expect(console.errors == shown + "\n")
  }
}
