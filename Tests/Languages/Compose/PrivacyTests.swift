import Base
import Compose
import JSON
import Testing

@Suite struct ComposePrivacyTests {
  private func publicPorts(_ converted: Converted) -> [Int64] {
    let networks: [JSONValue] = converted.groups.flatMap { $0["Networks"]?.array ?? [] }
    let ports: [JSONValue] = networks.flatMap { ($0["ReservedPorts"]?.array ?? []) + ($0["DynamicPorts"]?.array ?? []) }
    return ports.filter { $0["HostNetwork"] == "public" }.compactMap { $0["To"]?.integer }
  }

  @Test(
    arguments: [
      ("postgres:17", "'5432:5432'", []), ("a", "'15432:5432', '80:80'", [80]), ("a", "6379", []),
      ("bitnami/postgresql-repmgr", "'1:1'", []), ("rabbitmq:4-management", "'8080:8080'", []),
      ("mcr.microsoft.com/mssql/server:2022", "'1:1'", []), ("confluentinc/cp-kafka@sha256:1", "'1:1'", []),
      ("neo4j", "{target: 1, published: '1'}", []), ("a", "'9091-9092:9091-9092'", [9091]),
      ("postgres:17", "'0.0.0.0:5432:5432'", [5432]), ("redis", "{target: 6379, host_ip: 0.0.0.0}", [6379]),
      ("mongo-express", "'8081:8081'", []), ("dpage/pgadmin4", "'81:80'", []), ("axllent/mailpit", "8025", []),
      ("adminer", "'0.0.0.0:81:8080'", [8080]), ("shop-ui", "'81:81', 9229", [81]), ("rnwood/smtp4dev", "80", []),
      ("redis-demo", "'8081:8081'", [8081]), ("umami:postgresql-latest", "'3000:3000'", [3000]),
      ("a", "'192.168.1.2:81:81', '[fd00::1]:82:82'", []),
    ] as [(String, String, [Int64])])
  func `the port of a store is public only if the file says so`(image: String, ports: String, open: [Int64]) throws {
    #expect(try publicPorts(Converted("services: {db: {image: '\(image)', ports: [\(ports)]}}")) == open)
  }

  @Test(
    arguments: [("FROM redis AS a\nFROM --platform=b a", []), ("FROM redis AS a\nFROM python", [1])]
      as [(String, [Int64])])
  func `a build is a store if its last stage starts from one`(dockerfile: String, open: [Int64]) throws {
    let converted = try Converted("services: {a: {build: ., ports: ['1:1']}}", ["Dockerfile": dockerfile])
    #expect(publicPorts(converted) == open)
  }

  @Test(arguments: [
    "env_file: .env", "environment: [PEPPER]", "environment: {A: 'a${PEPPER}'}", "environment: {A: '${NO:-$PEPPER}'}",
    "command: a --b=$PEPPER", "entrypoint: [$PEPPER]", "labels: {a: $PEPPER}", "healthcheck: {test: a $PEPPER}",
    "configs: [a]", "configs: [b]", "volumes: ['./.env:/a.txt']", "environment: {A: $EXPORTED}",
  ])
  func `what the file takes from outside is a secret under any name`(line: String) throws {
    let yaml = "configs: {a: {content: 'a $PEPPER'}, b: {environment: PEPPER}}\nservices:\n  web:\n    image: a\n    "
    let converted = try Converted(yaml + line, [".env": "PEPPER=q7z"]) { $0.environment = ["EXPORTED": "q7z"] }
    #expect(!JSONValue.object(converted.job).text().contains("q7z"))
    #expect(converted.result.secrets.map { $0.value.contains("q7z") } == [true])
  }

  @Test func `a port that stays private gets a note, and a release still waits for it`() throws {
    let converted = try Converted(service: "ports: ['5672:5672']")
    #expect(converted.groups[0]["Meta"]?["nomadd_listens"] == "5672" && !converted.text.contains("port"))
    #expect(converted.result.notes.map { $0.hasSuffix("write 0.0.0.0:5672:5672.") } == [true])
  }

  @Test func `a default stays in the job, and so does a setting where the job cannot refer to it`() throws {
    let converted = try Converted(
      "services: {web: {image: 'a:${TAG}', environment: {A: '${NO:-b}', B: $COMPOSE_PROJECT_NAME}}}", [".env": "TAG=7"])
    #expect(converted.task?["Env"] == ["A": "b", "B": "shop"] && converted.task?["Config"]?["image"] == "a:7")
    #expect(converted.result.secrets.isEmpty)
  }

  @Test(arguments: [
    ("postgres://u:@@db/x", "a,b"), ("u:@@tcp(db:3306)/x", "a/b"), ("u:@@db/x", "a@b"), ("amqp://u:@@mq", "a/b+c"),
    ("a://h:1,b://u:@@h", "ab"), ("a=u:@@unix(/a)/x", "ab"), (#"{"password": "@"}"#, "abcdef"),
  ])
  func `a password that is written into a text is found`(form: String, password: String) throws {
    let text = form.replacing("@", with: password, maxReplacements: 1)
    #expect(try Converted(service: "environment: {A: '\(text)'}").result.secrets.map(\.value) == [password])
  }

  @Test(arguments: ["http://web:8000/a?b=c@d", "nginx:1@sha256:ab", "mailto:a@b", "git@host:a/b", "a://b:1,c:2/?d=e@f"])
  func `an address without a password stays`(text: String) throws {
    #expect(try Converted(service: "environment: {A: '\(text)'}").result.secrets.isEmpty)
  }

  @Test func `of a large file only the passwords are stored`() throws {
    let filler = String(repeating: "-- {{ a }} [[nomad .B }}\n", count: 4000)
    let text = "[s3cret-word]\n\(filler)smtp_password = \"other-word\"\n"
    let converted = try Converted(
      service: "environment: {DB_PASSWORD: s3cret-word}\n    volumes: ['./a.sql:/a.sql:ro']", ["a.sql": text])
    #expect(converted.result.secrets.map(\.value) == ["s3cret-word", "other-word"])
    let template = try #require(converted.task?["Templates"]?.array?.first?["EmbeddedTmpl"]?.string)
    var read: [String] = []
    let same = SecretTemplate.redirecting(template, at: "nomad/jobs/shop") {
      read.append($0)
      return $0
    }
    #expect(same == template && read == ["DB_PASSWORD", "A_SQL_PASSWORD"] && !template.contains("-word"))
  }

  @Test func `the files of variables and of secrets are named for the builds`() throws {
    let yaml = "services: {web: {build: ., env_file: a.txt, volumes: ['./k.pem:/k.pem', './b.txt:/b.txt']}}\n"
    let files = ["a.txt": "A=b", "b.txt": "b", "k.pem": "-----BEGIN PRIVATE KEY-----", "s": "s"]
    let found = try Converted(yaml + "secrets: {s: {file: s}}", files).result.secretFiles
    #expect(found == ["/shop/.env", "/shop/a.txt", "/shop/k.pem", "/shop/s"])
  }
}

@Suite struct ComposeFaithTests {
  @Test(arguments: ["u\u{308} \u{2126}", "\u{F0001}\u{100000}", "\u{FEFF}a\r\nb\rc\n", "{\u{301}{{\u{301} $\u{301}{a}"])
  func `files, values and commands keep their bytes`(text: String) throws {
    let escaped = text.unicodeScalars.map { "\\U" + $0.value.digits(8, radix: 16) }.joined()
    let written = escaped.replacing("\\U00000024", with: "$$")
    let converted = try Converted(
      """
      configs: {c: {content: "\(written)"}}
      services:
        web: {image: a, environment: {PW: a, A: "\(written)"}, command: ["\(written)"], configs: [c],
          volumes: ['./a.txt:/a.txt:ro', './conf:/conf:ro']}
      """, ["a.txt": text, "conf/u\u{308}.txt": text])
    let templates: [JSONValue] = converted.task?["Templates"]?.array ?? []
    let values: [JSONValue?] = [converted.task?["Env"]?["A"], converted.task?["Config"]?["args"]?.array?.first]
    let found: [JSONValue?] = templates.map { $0["EmbeddedTmpl"] } + values
    #expect(found.map { Array(($0?.string ?? "").utf8) } == Array(repeating: Array(text.utf8), count: 5))
    #expect(templates.contains { $0["DestPath"]?.string?.utf8.elementsEqual("local/conf/u\u{308}.txt".utf8) == true })
  }

  @Test(arguments: [("a$$${B}", "a${secret.job.B_PART}", "$b"), ("$${C:-${B}}", "${secret.job.B_PART}}", "${C:-b")])
  func `a dollar sign before a secret does not spoil the reference`(value: String, text: String, stored: String) throws
  {
    let converted = try Converted(service: "environment: {A: '\(value)'}", [".env": "B=b"])
    #expect(converted.task?["Env"]?["A"]?.string == text)
    #expect(converted.result.secrets.map(\.value) == [stored])
  }

  @Test(arguments: [
    ("privileged: true", "allow_privileged"), ("cap_add: [NET_ADMIN]", "allow_caps"), ("runtime: runsc", "runtimes"),
    ("volumes: ['/run/a.sock:/a']", "belongs to the host"), ("volumes: ['./a.conf:/a.conf']", "does not exist"),
    ("volumes: ['./public:/www:ro']", "COPY public"), ("volumes: ['./public:/www']", "COPY public"),
    ("volumes: ['./public/a.png:/a.png:ro']", "COPY public/a.png"), ("ports: ['203.0.113.1:1:1']", "Write 0.0.0.0"),
    ("ports: ['1-200:1-200']", "at most 128"), ("tmpfs: '/a:exec'", "cannot have exec"),
    ("stop_grace_period: 2h", "1h"),
    ("labels: ['traefik.tcp.routers.a.rule=b']", "only HTTP"), ("logging: {driver: none}", "nomad logs"),
  ])
  func `what would run otherwise than the file says is refused with a remedy`(line: String, remedy: String) {
    let error = #expect(throws: ComposeError.self) { try Converted(service: line, ["public/a.png": "\0"]) }
    #expect(error?.description.hasPrefix("compose.yaml:4: ") == true && error?.description.contains(remedy) == true)
  }

  @Test(arguments: [("restart: 'no'", false), ("restart: on-failure:2", false), ("restart: always", true), ("", true)])
  func `a service is replaced after its attempts only if the file sets no end`(line: String, isReplaced: Bool) throws {
    let policy = try Converted(service: line).groups[0]["ReschedulePolicy"]
    #expect((policy?["Attempts"] == 0 && policy?["Unlimited"] == false) != isReplaced)
  }

  @Test(arguments: [("false", "false", 255), ("false", "true", 0), ("true", "false", 0)])
  func `a step may fail if nobody requires it`(first: String, second: String, codes: Int) throws {
    func waiting(_ isRequired: String) -> String {
      "{image: a, depends_on: {warm: {condition: service_completed_successfully, required: \(isRequired)}}}"
    }
    let converted = try Converted("services: {warm: {image: a}, a: \(waiting(first)), b: \(waiting(second))}")
    #expect(converted.task?["SuccessExitCodes"]?.array?.count ?? 0 == codes)
  }

  @Test func `stores that name each other learn that a name is not an instance's address`() throws {
    func notes(_ image: String) throws -> String {
      let yaml = "services: {main: {image: redis}, other: {image: \(image), command: a main 6379}}"
      return try Converted(yaml).result.notes.joined()
    }
    #expect(try notes("redis").contains("main.service.NAMESPACE.nomad") && !notes("app").contains("NAMESPACE"))
  }

  @Test(arguments: [
    (".", "COPY . .", true), (".", "COPY --from=b /a /a", false), ("./public", "COPY app/*.js /app/", false),
    ("./public", #"ADD --chown=1 ["public", "/a"]"#, true),
  ])
  func `sources are left to the image only if its build copies them`(source: String, line: String, isLeft: Bool) {
    let files = ["Dockerfile": "FROM a\n" + line, "public/a.png": "\0"]
    let converted = try? Converted("services: {a: {build: ., volumes: ['\(source):/a']}}", files)
    #expect(converted?.result.notes.contains { $0.contains("the image has to contain") } == (isLeft ? true : nil))
  }

  @Test(arguments: [("base", false), ("dev", false), ("final", true)])
  func `a target before the stage that copies the sources gets them sent`(target: String, isInImage: Bool) throws {
    let files = ["Dockerfile": "FROM a AS base\nCOPY b.txt .\nFROM base AS dev\nFROM base AS final\nCOPY . ."]
    let converted = try Converted("services: {a: {build: {target: \(target)}, volumes: ['.:/a']}}", files) {
      $0.sender = NamingSender()
    }
    #expect(converted.text.contains("nomadd_files") != isInImage)
  }

  @Test func `long lists, objects and texts of several lines are laid out`() throws {
    let words = String(repeating: "word ", count: 20)
    let yaml = """
      configs: {c: {content: "a\\n  {{ b }}\\n"}}
      services: {web: {image: a, command: \(words), working_dir: /a, environment: {a.b: c, long-name: d}, configs: [c]}}
      """
    let text = try Converted(yaml).text
    #expect(text.contains("args = [\n") && text.contains("env = {\n") && text.contains("<<EOT\n"))
  }

  @Test func `a build gets the options that decide its result`() throws {
    let yaml = "services: {a: {build: {pull: true, no_cache: true, network: host, extra_hosts: ['b=10.0.0.1']}}}"
    let words = try Converted(yaml).result.builds[0].arguments.joined(separator: " ")
    #expect(words == "build -t shop-a:1 --network host --add-host b:10.0.0.1 --no-cache --pull .")
  }
}
