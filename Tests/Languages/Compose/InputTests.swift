import Compose
import JSON
import Testing

@Suite struct ComposeSecretTests {
  /// Too short to be searched for, so only following it can keep it out.
  private static let variables = "API_TOKEN=q7zq7\nINDIRECT=a${API_TOKEN}b\n"

  @Test(arguments: ["a${API_TOKEN}b", "['a${INDIRECT}=b']", "{a: 'a${NONE:-$API_TOKEN}'}", "['a=/a${API_TOKEN}']"])
  func `in no key does a secret reach the job, a note or a refusal`(value: String) {
    for key in ComposeKey.all where key.secrecy != .local {
      // One form is enough for a key that the converter never reads.
      if key.fate != .honoured, key.values.isEmpty, !value.hasPrefix("a") { continue }
      var (yaml, others) = key.sample(value.hasPrefix("a") ? "'\(value)'" : value)
      others[".env"] = Self.variables
      let shown: String
      do {
        let result = try Converted(yaml, others).result
        shown = ([result.tree.text] + result.notes + result.volumes.map(\.specification.text)).joined()
      } catch { shown = "\(error)" }
      #expect(!shown.contains("q7zq7"), "\(key.path)")
    }
  }

  @Test(arguments: [
    "environment: {URL: 'https://a/bot${API_TOKEN}x'}", "environment: [INDIRECT]", "env_file: more.env",
    "command: a bot${INDIRECT}", "labels: ['a=x$API_TOKEN']", "healthcheck: {test: 'a x${API_TOKEN}x'}",
    "<<: *shared", "extends: {file: other.yaml, service: a}", "configs: [a]",
  ])
  func `a secret is followed to where it is put`(line: String) throws {
    let yaml = """
      x-shared: &shared {entrypoint: ['a${API_TOKEN}']}
      configs: {a: {content: 'a${API_TOKEN}'}}
      services:
        web:
          image: a
          \(line)
      """
    let other = "services: {a: {environment: ['A=a${API_TOKEN}']}}"
    let result = try Converted(yaml, [".env": Self.variables, "more.env": "A=a$INDIRECT", "other.yaml": other]).result
    #expect(!result.tree.text.contains("q7zq7") && result.secrets.count { $0.value.contains("q7zq7") } == 1)
  }

  @Test func `the text around a secret stays, and a command is split as in Compose`() throws {
    let converted = try Converted(service: "command: a x${PW}y \"${PW}\"", [".env": "PW='1 2'"])
    #expect(
      converted.task?["Config"]?["args"] == [
        "a", "x${secret.job.PW}", "${secret.job.WEB_PW}y", "${secret.job.WEB_PW_2}",
      ])
    #expect(converted.result.secrets.map(\.value) == ["1", "2", "1 2"])
  }

  @Test func `a variable that serves as a password is a secret elsewhere too`() throws {
    let converted = try Converted(service: "environment: {A: 'x${BOT}', API_TOKEN: $BOT}", [".env": "BOT=q7zq7q7"])
    #expect(converted.task?["Env"]?["A"] == "x${secret.job.BOT}")
  }

  @Test(arguments: ["hostname: $API_TOKEN", "labels: ['traefik.http.routers.a.rule=Path(`/$INDIRECT`)']"])
  func `a secret that the job cannot hide is refused by name`(line: String) {
    let error = #expect(throws: ComposeError.self) { try Converted(service: line, [".env": Self.variables]) }
    #expect(error?.description.hasPrefix("compose.yaml:4: API_TOKEN counts as a secret") == true)
  }

  @Test func `the path of a key, a version and a password's hash may be shown`() throws {
    let lines = """
      volumes: ['${TLS_KEY}:/key']
          user: $VALKEY_UID$TOKEN_VERSION
          labels: ['traefik.http.middlewares.a.basicauth.users=$BASIC_AUTH']
      """
    let variables = "TLS_KEY=./key\nVALKEY_UID=7\nTOKEN_VERSION=8\nBASIC_AUTH='a:$apr1$b'"
    #expect(try Converted(service: lines, [".env": variables, "key": "a"]).task?["User"] == "78")
  }
}

@Suite struct ComposeBuildTests {
  @Test(arguments: ["PATH", "LD_PRELOAD", "DOCKER_HOST", "HTTPS_PROXY", "SSH_ASKPASS", "BUILDX_TOKEN", "a b_KEY"])
  func `a secret build argument that could steer a program is refused`(name: String) {
    let error = #expect(throws: ComposeError.self) {
      try Converted("services: {a: {build: {args: {\(name): $A_KEY}}}}", [".env": "A_KEY=b"])
    }
    #expect(error?.description.contains("list of processes would show \(name)") == true)
  }

  @Test func `a build gets its secrets and contexts`() throws {
    let result = try Converted(
      """
      services:
        a: {build: {secrets: [s, {source: t, target: 'u,v'}], additional_contexts: [b=service:b, c=./c]}}
        b: {build: b}
      secrets: {s: {environment: PATH}, t: {file: t}}
      """, [".env": "PATH=hunter2", "t": "a"]
    ).result
    let expected = """
      build -t shop-a:1 --secret id=s,env=NOMADD_BUILD_SECRET_0 --secret "id=u,v",src=t \
      --build-context b=docker-image://shop-b:1 --build-context c=c .
      """
    #expect(result.builds.map(\.image) == ["shop-b:1", "shop-a:1"] && result.notes.isEmpty && result.secrets.isEmpty)
    #expect(result.builds[1].arguments.joined(separator: " ") == expected)
    #expect(result.builds[1].environment == ["NOMADD_BUILD_SECRET_0": "hunter2", "DOCKER_BUILDKIT": "1"])
  }

  @Test(arguments: [
    ("depends_on: [b]", "FROM c"), ("", "from --platform=a shop-b AS c"), ("", "ARG B=shop-b\nFROM ${B}:latest"),
    ("", "FROM c\nCOPY \\\n --from=shop-b:1 / /"), ("", "FROM c\nRUN --mount=type=bind,from=docker.io/shop-b a"),
  ])
  func `an image is built after what it needs`(keys: String, dockerfile: String) throws {
    let yaml = "services: {a: {build: ., \(keys)}, b: {build: b, scale: 0}}"
    let builds = try Converted(yaml, ["Dockerfile": dockerfile]).result.builds
    #expect(builds.map(\.image) == ["shop-b:1", "shop-a:1"])
    #expect(builds[0].arguments.contains("shop-b") == keys.isEmpty && builds[1].startsFromOwnImage == keys.isEmpty)
  }

  @Test func `a context cannot pass for an option`() throws {
    #expect(try Converted("services: {a: {build: '--a=b://c'}}").result.builds[0].arguments.last == "/shop/--a=b:/c")
  }
}

@Suite struct ComposeFileTests {
  private static let files = [
    "compose.override.yaml": "services: {dev: {image: a}}", "prod.yaml": "services: {prod: {image: a}}",
  ]

  private func read(_ variables: String?, _ adjust: (inout ComposeHost) -> Void = { _ in }) throws -> [String] {
    var others = Self.files
    others[".env"] = variables
    return try Converted("services: {web: {image: a}}", others, adjust: adjust).result.files
  }

  @Test func `COMPOSE_FILE chooses the files, from the shell before .env, and never from memory`() throws {
    let setting = "COMPOSE_FILE=compose.yaml:prod.yaml"
    #expect(try read(nil) == ["compose.yaml", "compose.override.yaml"])
    #expect(try read(setting) == [".env", "compose.yaml", "prod.yaml"])
    #expect(try read("COMPOSE_PATH_SEPARATOR=,\nCOMPOSE_FILE=prod.yaml,compose.yaml")[1] == "prod.yaml")
    #expect(try read(setting) { $0.environment = ["COMPOSE_FILE": "prod.yaml"] } == [".env", "prod.yaml"])
    let error = #expect(throws: ComposeError.self) { try read(nil) { $0.remembered = { _ in setting } } }
    #expect(error?.description.hasPrefix("COMPOSE_FILE is only remembered") == true)
  }

  /// Each way to name a file. `@` is a folder outside, or a link to it.
  private static let ways = [
    "services: {a: {image: a, volumes: ['@/text:/a.txt']}}", "services: {a: {image: a, volumes: ['@:/a:ro']}}",
    "services: {a: {image: a, env_file: '@/text'}}", "include: ['@/a.yaml']",
    "services: {a: {extends: {file: '@/a.yaml', service: b}}}", "services: {a: {build: '@'}}",
    "services: {a: {image: a, secrets: [s]}}\nsecrets: {s: {file: '@/text'}}",
    "services: {a: {image: a, configs: [s]}}\nconfigs: {s: {file: '@/text'}}",
    "services: {a: {build: {secrets: [s]}}}\nsecrets: {s: {file: '@/text'}}",
    "services: {a: {build: {dockerfile: '@/text'}}}", "services: {a: {build: {additional_contexts: {b: '@'}}}}",
  ]

  @Test(arguments: ways, ["/out", "../out", "./link"])
  func `an archive reads only itself, and a folder names what is outside`(way: String, folder: String) throws {
    var touched: [String] = []
    func convert(archive: String?) throws -> ComposeConversion {
      let texts = ["/out/text": "A=b", "/out/a.yaml": "services: {b: {image: b}}"]
      let linked = texts.map { ("link" + $0.dropFirst(4), $1) }
      return try Converted(way.replacing("@", with: folder), texts.merging(linked) { first, _ in first }) { host in
        let read = host.read
        host.read = {
          touched.append($0)
          return read($0)
        }
        host.resolve = { $0.replacing("/shop/link", with: "/out") }
        host.archive = archive
      }.result
    }
    do {
      let result = try convert(archive: "/shop")
      #expect(result.builds.isEmpty && result.notes.contains { $0.contains("outside the archive") })
    } catch {
      #expect(error is ComposeError)
    }
    #expect(Set(touched) == ["/shop/compose.yaml"])
    // A folder that is named by its absolute path is not sent.
    guard !(folder == "/out" && way.contains("@:")) else { return }
    let outside = try convert(archive: nil).outsideFiles
    #expect(!outside.isEmpty && outside.allSatisfy { $0.hasPrefix("/out") })
  }
}
