import Base
import Foundation
import Reactor
import Testing

@testable import Runner

@Suite struct RegistryTests {
  @Test func `progress sums the layers, however the lines are split`() {
    let lines = """
      {"status":"Pulling from library/x","id":"1"}
      {"status":"Already exists","id":"a"}
      {"status":"Waiting","id":"b"}
      {"status":"Downloading","id":"c","progressDetail":{"current":1000000,"total":1000000}}
      {"status":"Downloading","id":"d","progressDetail":{"current":920000,"total":2000000}}
      {"error":"no space left on device"}

      """
    var progress = PullProgress()
    for byte in lines.utf8 { progress.take([byte]) }
    let text = "Pulled 1/4 (1.831MiB/2.861MiB) layers: 1 waiting/2 pulling - est 67.5s remaining"
    #expect(progress.text(after: .minutes(2)) == "Docker image pull progress: " + text)
    #expect(progress.error == "no space left on device")
  }

  @Test func `credentials go to their own registry only`() throws {
    var settings = DockerSettings()
    settings.credentialsFile = NSTemporaryDirectory() + "/credentials-\(UUID())"
    defer { try? FileManager.default.removeItem(atPath: settings.credentialsFile) }
    try """
    {"auths": {"https://index.docker.io/v1/": {"auth": "YTpiOmM="}, "r.test:5000": {"username": "u", "password": "p"}},
     "credHelpers": {"h.test": "missing"}}
    """.write(toFile: settings.credentialsFile, atomically: false, encoding: .utf8)
    let find = { (image: String) in try RegistryCredentials.find(for: DockerImage(image), settings) }
    #expect(try find("busybox") == RegistryCredentials(user: "a", password: "b:c"))
    #expect(try find("r.test:5000/x:1") == RegistryCredentials(user: "u", password: "p"))
    #expect(try find("r.test/x").headers.isEmpty)
    #expect(throws: (any Error).self) { try find("h.test/x") }
  }

  @Test func `a helper comes before a stored login, and is asked for Docker Hub by its URL`() throws {
    let directory = NSTemporaryDirectory() + "/helper-\(UUID())"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: directory) }
    var settings = DockerSettings()
    settings.credentialsFile = directory + "/config.json"
    let find = { (file: String, image: String) in
      writeFile(settings.credentialsFile, with: Array(file.utf8))
      return try RegistryCredentials.find(for: DockerImage(image), settings) { command, input in
        ProgramCall(["sh", "-c", #"printf '{"Username": "%s", "Secret": "%s"}' "$0" "$(cat)""#, command], input: input)
      }
    }
    let hub = #"{"auths": {"https://index.docker.io/v1/": {}}, "credsStore": "store"}"#
    #expect(try find(hub, "busybox") == .init(user: "docker-credential-store", password: "https://index.docker.io/v1/"))
    let both = """
      {"auths": {"a.test": {"auth": "YTpi"}, "b.test": {"auth": "YTpi"}, "c.test": {"auth": "YTpi"}},
       "credHelpers": {"a.test": "own", "c.test": ""}, "credsStore": "store"}
      """
    #expect(try find(both, "a.test/x") == .init(user: "docker-credential-own", password: "a.test"))
    #expect(try find(both, "b.test/x") == .init(user: "docker-credential-store", password: "b.test"))
    #expect(try find(both, "c.test/x") == .init(user: "a", password: "b"))
  }

  /// Looks up the login for `r.test/b/x` in a file, where every helper runs `script`.
  private func find(in file: String, script: String = "echo locked; exit 1") throws -> RegistryCredentials {
    var settings = DockerSettings()
    settings.credentialsFile = NSTemporaryDirectory() + "/credentials-\(UUID())"
    defer { try? FileManager.default.removeItem(atPath: settings.credentialsFile) }
    try file.write(toFile: settings.credentialsFile, atomically: false, encoding: .utf8)
    return try RegistryCredentials.find(for: DockerImage("r.test/b/x"), settings) { _, input in
      ProgramCall(["sh", "-c", script], input: input)
    }
  }

  /// The command of Docker 20.10.24 sends `a:b` for each of these files.
  @Test(arguments: [
    #"{"auths": {"r.test": {"auth": "YTpi"}}, "credsStore": "locked"}"#,
    #"{"auths": {"r.test": {"Username": "a", "PASSWORD": "b"}}}"#,
    #"{"auths": {"r.test": {"auth": "YT\npi\n"}}}"#,
    #"{"auths": {"r.test/a": {"auth": "YTph"}, "r.test": {"auth": "YTpi"}}}"#,
  ])
  func `a stored login is found where Docker finds it`(file: String) throws {
    #expect(try find(in: file) == .init(user: "a", password: "b"))
  }

  @Test func `a helper counts only under the exact name of its registry, and an empty file has no logins`() throws {
    let file = #"{"auths": {"r.test": {"auth": "YTpi"}}, "credHelpers": {"https://r.test": "a", "r.test/a": "a"}}"#
    #expect(try find(in: file, script: #"echo '{"Username": "h"}'"#) == .init(user: "a", password: "b"))
    #expect(try find(in: "\n") == RegistryCredentials())
  }

  @Test(arguments: ["r.test/a", "r.test"])
  func `of the logins for parts of a registry, that of the image's part is used`(other: String) throws {
    let file = #"{"auths": {"\#(other)": {"auth": "YTph"}, "r.test/b": {"auth": "YTpi"}}}"#
    #expect(try find(in: file) == .init(user: "a", password: "b"))
  }

  @Test(arguments: [("echo locked; exit 1", true), (#"echo '{"Secret": "locked"}'; exit 1"#, false)])
  func `the reason of a helper's failure is shown, and its answer is not`(script: String, isShown: Bool) throws {
    let error = try #require(throws: (any Error).self) { try find(in: #"{"credsStore": "a"}"#, script: script) }
    #expect("\(error)".contains("locked") == isShown)
  }

  @Test func `an image name cannot change a request to the engine`() {
    #expect(!DockerImage("x:1 HTTP").isValid && !DockerImage("x@../../containers").isValid)
  }

  @Test(arguments: ["word:/srv/x", "word:srv/x", "word:1:/x", "x@/srv/x", "x:1@a/b", "x:[a]", "x:[a@b", "[::1]x/y"])
  func `an image name cannot hold a path of the host`(name: String) {
    #expect(!DockerImage(name).isValid)
  }

  @Test(arguments: [
    "x", "a/x:V1.2_b", "r.test:5000/a/x:1", "[::1]:5000/x", "[::1]/x", "x:1@sha256:0a", "sha256:0a", "https://r.test/x",
  ])
  func `an image name may have a registry, a port, a tag and a digest`(name: String) {
    #expect(DockerImage(name).isValid)
  }
}
