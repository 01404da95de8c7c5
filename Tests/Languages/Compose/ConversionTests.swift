import Base
import Compose
import JSON
import JobFile
import Testing

/// Converts `/shop/compose.yaml`, checks that `nomad fmt` would leave the job file as it is, and parses it.
struct Converted {
  let result: ComposeConversion
  let job: JSONObject

  init(
    _ yaml: String, _ others: [String: String] = [:], namespace: String = "", name: String? = nil, hosts: [String] = [],
    adjust: (inout ComposeHost) -> Void = { _ in }
  ) throws {
    let files = Dictionary(
      uniqueKeysWithValues: others.map { (($0.hasPrefix("/") ? "" : "/shop/") + $0, Array($1.utf8)) }
        + [("/shop/compose.yaml", Array(yaml.utf8))])
    @Sendable func absolute(_ path: String) -> String { path.hasPrefix("/") ? path : "/shop/" + path }
    @Sendable func below(_ path: String) -> [String] {
      files.keys.filter { $0.hasPrefix(path + "/") }.map { String($0.dropFirst(path.count + 1)) }
    }
    func entry(_ path: String) -> ComposeHost.Entry {
      if let bytes = files[path] { return .file(bytes: bytes.count, isExecutable: false) }
      return below(path).isEmpty ? .missing : .folder(names: below(path))
    }
    var host = ComposeHost(directory: "/shop", environment: [:], entry: entry) { files[$0] }
    host.namespace = namespace
    adjust(&host)
    result = try .convert(["."], name: name, hosts: hosts, on: host)
    job = try result.tree.job()
    let file = Array(result.tree.text.utf8)
    #expect(try Layout.formatted(file, name: "job") == file, "\(text)")
    var request = JobFileRequest(name: "job", bytes: file, random: RandomSource(seed: 1))
    request.files = JobFileSystem(
      currentDirectory: "/shop", homeDirectory: "/",
      read: { files[absolute($0)].map { .success($0) } ?? .failure(.missing) }, list: { below(absolute($0)) })
    #expect(try request.parse().get() == job, "the job file means another job than a deploy registers: \(text)")
  }

  init(service: String, _ others: [String: String] = [:]) throws {
    let image = service.hasPrefix("image:") ? "" : "image: a"
    try self.init("services:\n  web:\n    \(image)\n    \(service)\n", others)
  }

  var text: String { result.tree.text }
  var groups: [JSONValue] { job["TaskGroups"]?.array ?? [] }
  var tags: [String] {
    let services: [JSONValue] = groups.flatMap { $0["Services"]?.array ?? [] }
    return services.flatMap { $0["Tags"]?.array ?? [] }.compactMap(\.string)
  }
  var task: JSONValue? { job["TaskGroups"]?.array?.first?["Tasks"]?.array?.first }
}

/// Makes a conversion that of a deploy.
struct NamingSender: ComposeSender {
  func hasFiles(in mount: ComposeBundle) -> Bool { true }
  func send(_ mount: ComposeBundle) -> [String] { ["files:committed@sha256:" + String(repeating: "0", count: 64)] }
}

@Suite struct ConversionTests {
  @Test(arguments: [("", true), ("ports: ['0.0.0.0:81:81']", false), ("gpus: all", false)])
  func `a release is reverted, and has a canary where two instances can run`(line: String, hasCanary: Bool) throws {
    let labels = "labels: ['traefik.http.routers.a.rule=Host(`a.example.com`)']\n    expose: [80]\n    "
    let text = try Converted(service: labels + line).text
    #expect(text.contains("auto_revert") && text.contains("canary") == hasCanary)
  }

  @Test func `the job is closed, and an external network gets a note`() throws {
    let converted = try Converted("services: {db: {image: a}}\nnetworks: {shared: {external: true}}\n")
    #expect(converted.job["Meta"]?["nomadd_network"]?.string == "closed")
    #expect(converted.result.notes.contains { $0.contains("nomadd.allow=JOB") })
  }

  @Test func `a volume has a name that its namespace's token may mount`() throws {
    let yaml = "services: {db: {image: a, volumes: ['data:/data']}}\nvolumes: {data: {}}\n"
    #expect(try Converted(yaml, namespace: "team").text.contains("\"team--shop-data\""))
  }

  @Test(arguments: [
    ("${A}$A", "aa"), ("${EMPTY:-x}${EMPTY-y}", "x"), ("${NONE:-${A:+b}}", "b"), ("$${A} %{ $", "${A} %{ $"),
  ])
  func `variables are replaced as in Compose`(given: String, expected: String) throws {
    let converted = try Converted(service: "environment: ['X=\(given)']", [".env": "A=a # b\r\nEMPTY=\n"])
    let shown = converted.result.secrets.reduce(converted.task?["Env"]?["X"]?.string) {
      $0?.replacing("${secret.job.\($1.name)}", with: $1.value)
    }
    #expect(shown == expected)
  }

  @Test(arguments: [
    "environment: {DB_PASSWORD: hunter2}", "environment: {URL: 'redis://:hunter2@db'}", "command: a --token hunter2",
    "environment: {DB: 'Server=db;Password=hunter2;'}", "command: sh -c \"a --requirepass 'hunter2'\"",
    "healthcheck: {test: 'mysqladmin -p${PW}'}", "entrypoint: [login, $PW]", "labels: {a.token: hunter2}",
    "volumes: ['./.env:/app/.env']",
  ])
  func `a password is only among the secrets`(service: String) throws {
    let result = try Converted(service: service, [".env": "PW=hunter2"]).result
    #expect(result.secrets.filter { $0.value.contains("hunter2") }.map(\.readers) == [["web"]])
    #expect(!(result.notes + [result.tree.text]).joined().contains("hunter2"))
  }

  @Test func `a secret is named after its source, whatever others have its value`() throws {
    let converted = try Converted(
      """
      services:
        web: {image: a, environment: ['URL=pg://u:${DB_PW}@db', MAIL_PASSWORD=change-me, TOKEN=a],
          command: $A_KEY $B_KEY}
        db: {image: a, environment: {PASSWORD: $DB_PW, TOKEN: b}}
      """, [".env": "A_KEY=change-me\nB_KEY=change-me\nDB_PW=change-me"])
    #expect(converted.result.secrets.map(\.name) == ["DB_PW", "MAIL_PASSWORD", "TOKEN", "A_KEY", "B_KEY", "DB_TOKEN"])
    #expect(converted.result.secrets.prefix(2).map(\.readers) == [["db", "web"], ["web"]])
  }

  @Test func `a generated key is a password under any name, and a hash or an ID is none`() throws {
    let key = "test_" + String(repeating: "aB3", count: 8)
    let (commit, id) = (String(repeating: "ab3", count: 13), String(repeating: "aB4", count: 8))
    let file = "PAYMENTS=\(key)\nCOMMIT=\(commit)\nCLIENT_ID=\(id)\nMODE=Production2\n"
    let converted = try Converted("services: {web: {image: a, env_file: .env}}", [".env": file])
    #expect(converted.result.secrets.filter(\.isPassword).map(\.name) == ["PAYMENTS"])
  }

  @Test func `a mistyped key of a service is refused`() {
    let error = #expect(throws: ComposeError.self) { try Converted("services: {web: {image: a, enviroment: [A=b]}}") }
    #expect(error?.description.hasSuffix("no key enviroment. Did you mean environment?") == true)
  }

  @Test(arguments: ["file: ./smtp.txt", "environment: SMTP", "external: true"])
  func `a secret without its text is refused`(source: String) {
    let error = #expect(throws: ComposeError.self) {
      try Converted("services: {web: {image: a, secrets: [smtp]}}\nsecrets: {smtp: {\(source)}}")
    }
    #expect(error?.description.contains("web needs smtp") == true)
  }

  @Test func `services that are built alike share an image`() throws {
    let result = try Converted("services: {a: {build: .}, b: {build: .}, c: {build: {target: t}}}").result
    #expect(result.builds.map(\.image) == ["shop-a:1", "shop-c:1"] && !result.tree.text.contains("shop-b:1"))
  }

  @Test func `a build has its secrets only in its environment`() throws {
    let build = try Converted("services: {web: {build: {args: [A=b c, TOKEN=hunter2]}}}").result.builds.first
    #expect(build?.arguments == ["build", "-t", "shop-web:1", "--build-arg", "A=b c", "--build-arg", "TOKEN", "."])
    #expect(build?.environment == ["TOKEN": "hunter2"])
  }

  @Test func `a shared image is named after its first service, whatever that waits for`() throws {
    let yaml = "services: {web: {build: ., depends_on: [migrate]}, migrate: {build: .}}"
    #expect(try Converted(yaml).result.builds.map(\.image) == ["shop-web:1"])
  }

  @Test func `a copy under another name has its own volumes`() throws {
    let yaml = "name: own\nservices: {db: {image: a, volumes: ['db_data:/d']}}\nvolumes: {db_data: {name: fixed}}"
    #expect(try Converted(yaml).result.volumes.map(\.name) == ["own-db-data"])
    #expect(try Converted(yaml, name: "staging").result.volumes.map(\.name) == ["staging-db-data"])
    #expect(throws: ComposeError.self) { try Converted(yaml, name: "o.wn") }
  }

  @Test func `a user who is named like the password stays`() throws {
    let converted = try Converted(service: "environment: {PW: postgres, URL: 'postgres://postgres:postgres@db'}")
    #expect(converted.task?["Env"]?["URL"] == "postgres://postgres:${secret.job.URL_PASSWORD}@db")
  }

  @Test func `a check leaves a password to its shell`() throws {
    let converted = try Converted(service: "environment: {PW: a&b}\n    healthcheck: {test: 'a $${PW}'}")
    #expect(converted.text.contains("a $${PW-}"))
  }

  @Test(arguments: ["[DB_PASSWORD]", "{DB_PASSWORD: $DB_PASSWORD}", "{DB_NAME: $DB_PASSWORD}"])
  func `a password is hidden in a mounted file, however it reaches the environment`(environment: String) throws {
    let files = [".env": "DB_PASSWORD=hunter2-db", "a.sql": "-- hunter2-db"]
    let converted = try Converted(service: "environment: \(environment)\n    volumes: ['./a.sql:/a.sql:ro']", files)
    #expect(converted.text.contains("secrets/a.sql") && !converted.text.contains("hunter2"))
  }

  @Test func `the host's time zone is mounted in its own place only`() throws {
    #expect(try Converted(service: "volumes: ['/etc/localtime:/etc/localtime:ro']").text.contains("/etc/localtime"))
    #expect(throws: ComposeError.self) { try Converted(service: "volumes: ['/etc/localtime:/a']") }
  }

  @Test(arguments: [
    ("cpu_shares: 2", "cpu_shares is left out"), ("deploy: {mode: global}", "deploy.mode is left out"),
    ("cap_add: [SYS_NICE]", "SYS_NICE is left out"),
    ("ports: ['127.0.0.1:80:80']", "The port on 127.0.0.1"), ("ports: ['[::1]:80:80']", "The port on [::1]"),
    ("ports: ['10.0.0.1:80:80']", "The port on 10.0.0.1"),
  ])
  func `what is left out is named with its line`(service: String, note: String) throws {
    let converted = try Converted(service: service)
    #expect(converted.result.notes.map { $0.hasPrefix("compose.yaml:4: " + note) } == [true])
    #expect(try converted.task == Converted(service: "").task)
  }

  @Test(arguments: [
    "ports: ['9-1']", "mem_limit: 99999999999t", "stop_grace_period: soon", "user: ${A:?}", "user: ${A", "a: b: c",
    "extends: web", "depends_on: [db]", "volumes: ['a:/a']", "env_file: none", "command: a 'b", "a: &a [*a]",
    "x-host: a.example.com", "x-host: 'a`b:80'", "x-host: 'a:0'",
  ])
  func `a mistake is refused with its line`(service: String) {
    let error = #expect(throws: ComposeError.self) { try Converted(service: service) }
    #expect(error?.description.hasPrefix("compose.yaml:4: ") == true)
  }

  @Test func `an override merges maps, replaces commands, and resets`() throws {
    let converted = try Converted(
      "services: {web: {image: a, command: [a], ports: ['80:80'], environment: [A=1, B=1]}}",
      ["compose.override.yml": "services: {web: {command: [b], ports: !reset [], environment: {B: 2}}}"])
    #expect(converted.task?["Env"] == ["A": "1", "B": "2"])
    #expect(converted.task?["Config"]?["args"] == ["b"] && !converted.text.contains("port"))
  }

  @Test func `a job file has the files of a folder, and a folder without any is a volume`() throws {
    let converted = try Converted(
      service: "volumes: ['./sql:/docker-entrypoint-initdb.d:ro', './data:/srv', './new:/new']",
      ["sql/1.sql": "{{ ${a}", "sql/.gitkeep": "", "data/.gitkeep": ""])
    let templates = converted.task?["Templates"]?.array ?? []
    #expect(templates.map { $0["EmbeddedTmpl"]?.string } == ["{{ ${a}"])
    #expect(templates.first?["DestPath"] == "local/docker-entrypoint-initdb.d/1.sql")
    #expect(converted.result.volumes.map(\.name) == ["shop-data", "shop-new"])
  }
}
