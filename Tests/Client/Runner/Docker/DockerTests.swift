import Client
import Foundation
import Reactor
import Testing
import Workload

@testable import Runner

/// Real containers. `NOMADD_DOCKER` names the engine's socket; it needs an image `busybox:1`.
@Suite(.serialized) struct DockerTests {
  private static let socket = ProcessInfo.processInfo.environment["NOMADD_DOCKER"] ?? ""

  private static func task(_ name: String, _ script: String) -> TaskSpecification {
    var task = RunnerHost.task(name, script)
    task.driver = "docker"
    task.config["image"] = .text("busybox:1")
    task.config["command"] = .text("/bin/sh")
    task.environment = ["PATH": "/bin", "WORD": "hello"]
    task.cpu = 100
    task.memoryMB = 32
    return task
  }

  @Test func `a container runs, and its output is kept`() throws {
    let host = try RunnerHost(docker: Self.socket)
    defer { host.end() }
    host.perform(.start(Self.task("web", "echo $WORD; echo oops >&2; echo x > /local/file; exit 3")))
    #expect(host.wait { host.exit != nil }, "\(host.reports)")
    #expect(host.reports.first == .started)
    #expect(host.exit == TaskExit(code: 3, message: "Docker container exited with non-zero exit code: 3"))
    #expect(host.text("alloc/logs/web.stdout.0") == "hello\n")
    #expect(host.text("alloc/logs/web.stderr.0") == "oops\n")
    #expect(host.text("web/local/file") == "x\n")
  }

  @Test func `a container that ignores its signal is killed`() throws {
    let host = try RunnerHost(docker: Self.socket)
    defer { host.end() }
    let task = Self.task("web", "trap '' TERM; while true; do sleep 1; done")
    host.perform(.start(task))
    #expect(host.wait { !host.reports.isEmpty })
    #expect(host.reports == [.started])
    host.perform(.stop(task.id, signal: "", within: .seconds(1)))
    #expect(host.wait { host.exit != nil })
    #expect(host.exit?.code == 137)
  }

  @Test func `a container is recovered by a restarted agent, and no output is lost`() throws {
    let host = try RunnerHost(docker: Self.socket)
    defer { host.end() }
    let task = Self.task("web", "for i in 1 2 3 4 5 6; do echo $i; sleep 0.3; done; exit 4")
    host.perform(.start(task))
    #expect(host.wait { host.text("alloc/logs/web.stdout.0").contains("2") })
    try host.begin(docker: Self.socket)
    host.perform(.recover(task))
    #expect(host.wait { host.exit != nil })
    #expect(host.reports.first == .recovered)
    #expect(host.exit?.code == 4)
    #expect(host.text("alloc/logs/web.stdout.0") == "1\n2\n3\n4\n5\n6\n")
    try host.begin(docker: Self.socket)
    host.perform(.recover(task))
    #expect(host.wait { !host.reports.isEmpty })
    // The container is gone, and an agent that was killed before it stored the exit must not run the task again.
    #expect(host.exit?.code == 4)
  }

  @Test func `a container's output is copied while the agent is down`() throws {
    let host = try RunnerHost(docker: Self.socket)
    defer { host.end() }
    let task = Self.task("web", "echo 1; until [ -e /local/go ]; do sleep 0.05; done; echo 2")
    host.perform(.start(task))
    #expect(host.wait { host.text("alloc/logs/web.stdout.0") == "1\n" })
    #expect(host.wait { FileTree.status(host.directory + "/tasks/container-logs") != nil })
    host.runner?.close()
    writeFile(host.path("web/local/go"), with: [])
    #expect(host.wait { host.text("alloc/logs/web.stdout.0") == "1\n2\n" })
    try host.begin(docker: Self.socket)
    host.perform(.recover(task))
    #expect(host.wait { host.exit != nil })
    #expect(host.text("alloc/logs/web.stdout.0") == "1\n2\n")
  }

  @Test func `an image is loaded from an archive that names it`() throws {
    let host = try RunnerHost(docker: Self.socket)
    defer { host.end() }
    try host.begin(docker: Self.socket) { settings in
      settings.docker.allowsVolumes = true
      settings.fetching.unpackedBytesMax = 100 << 20
    }
    let archive = host.directory + "/image.tar"
    try #require(ProgramCall(["docker", "-H", "unix://" + Self.socket, "save", "-o", archive, "busybox:1"]).isSuccess)
    var task = Self.task("web", "exit 0")
    task.driver = "podman"
    task.config["image"] = .text("docker-archive:" + archive)
    host.perform(.start(task))
    #expect(host.wait { host.exit == TaskExit(code: 0) }, "\(host.reports)")
  }

  @Test func `a container that exceeds its memory is reported as such`() throws {
    let host = try RunnerHost(docker: Self.socket)
    defer { host.end() }
    // With cgroups v1, a busy Docker 20.10.24 misses OOM kills right after the start, and shows no sign of readiness.
    host.perform(.start(Self.task("web", "sleep 1; tail /dev/zero")))
    #expect(host.wait { host.exit != nil })
    #expect(host.exit == TaskExit(code: 137, isOutOfMemory: true, message: "OOM Killed"))
  }

  @Test func `a command missing from the image fails the task permanently`() throws {
    let host = try RunnerHost(docker: Self.socket)
    defer { host.end() }
    var task = Self.task("web", "")
    task.config["command"] = .text("/nosuch")
    host.perform(.start(task))
    #expect(host.wait { host.failure != nil })
    #expect(host.failure?.isFinal == true)
    #expect(host.failure?.text.hasPrefix("Failed to start container ") == true)
  }

  @Test func `the engine is reported as a driver`() throws {
    let host = try RunnerHost(docker: Self.socket)
    defer { host.end() }
    var names: [String] = []
    host.runner?.watchDrivers { names = $0.filter(\.isHealthy).map(\.name) }
    #expect(host.wait { names.contains("raw_exec") && names.contains("docker") })
  }
}
