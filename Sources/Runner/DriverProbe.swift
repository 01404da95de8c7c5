import Base
import Client
import HTTP
import Reactor
import Wire

/// Fingerprints the drivers every 30 seconds and reports changes.
final class DriverProbe {
  private let loop: Loop
  private let engine: DockerEngine?
  private let report: ([NodeDriver]) -> Void
  private var processes: [NodeDriver] = []
  private var docker: NodeDriver?
  private var timer: DelayedCall?
  private var request: EngineRequest?

  static let interval = Interval.seconds(30)

  init(_ settings: RunnerSettings, on loop: Loop, report: @escaping ([NodeDriver]) -> Void) {
    self.loop = loop
    self.report = report
    engine = settings.docker.socket.isEmpty ? nil : DockerEngine(on: loop, socket: settings.docker.socket)
    let names = (settings.runtime == nil ? [] : ["exec"]) + (settings.runsProcesses ? ["raw_exec"] : [])
    processes = names.map {
      var driver = NodeDriver($0)
      driver.updatedAt = GoTime(loop.wall)
      return driver
    }
  }

  func begin() {
    if !processes.isEmpty { report(processes) }
    look()
  }

  private func look() {
    guard let engine else { return }
    request = engine.ask("GET", "/version", within: .seconds(10)) { [weak self] result in self?.found(result) }
    timer = DelayedCall(on: loop, after: Self.interval) { [weak self] in self?.look() }
  }

  private func found(_ result: Result<HTTPResponse, EngineFailure>) {
    let before = docker
    switch result {
    case .success(let response):
      let version = EngineRequest.json(response.body)
      var driver = NodeDriver("docker")
      driver.attributes = [
        NodeAttribute("driver.docker.os_type", version?["Os"]?.string ?? "linux"),
        NodeAttribute("driver.docker.version", version?["Version"]?.string ?? ""),
      ]
      docker = driver
    case .failure:
      // Tasks may still run there; only new ones go elsewhere.
      docker?.isHealthy = false
      docker?.description = "Failed to connect to docker daemon"
    }
    docker?.updatedAt = before?.updatedAt ?? .zero
    guard docker != before else { return }
    docker?.updatedAt = GoTime(loop.wall)
    report(processes + [docker].compactMap(\.self))
  }

  func close() {
    timer?.cancel()
    request?.cancel()
  }
}
