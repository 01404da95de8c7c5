import Base
import Client
import Glibc
import HTTP
import Reactor
import Wire
import Workload

/// Fingerprints the drivers every 30 seconds, or sooner while the engine is unreachable, and reports changes.
final class DriverProbe {
  private let loop: Loop
  private let engine: DockerEngine?
  private let report: ([NodeDriver]) -> Void
  private var processDrivers: [NodeDriver] = []
  private var docker: NodeDriver?
  private var details: [NodeAttribute] = []
  private var health = ""
  private var isPodman = false, isRootless = false
  /// Podman's version header in the last ping response.
  private var podmanVersion: String?
  /// Whether the engine's containers are known to be outside the limit of all tasks' memory.
  private(set) var escapesSharedLimit = false
  private let settings: DockerSettings
  private let store: DockerStore
  private var timer: DelayedCall?
  private var request: EndpointRequest?
  private var isRechecking = false
  private var isClosed = false

  /// Why the host's network lets no task start, and why no container. Those drivers are unhealthy meanwhile, so that
  /// the work goes to other nodes.
  var networkFaults: (all: NetworkFault?, engine: NetworkFault?) = (nil, nil) {
    didSet { if networkFaults != oldValue { reportAll() } }
  }

  static let interval = Interval.seconds(30)
  private static let recheckDelay = Interval.seconds(2)

  init(_ settings: RunnerSettings, on loop: Loop, report: @escaping ([NodeDriver]) -> Void) {
    self.loop = loop
    self.report = { [restrictions = settings.restrictions] in report($0.filter { restrictions.allows(driver: $0.name) })
    }
    self.settings = settings.docker
    store = DockerStore(settings)
    engine = settings.docker.socket.isEmpty ? nil : DockerEngine(on: loop, socket: settings.docker.socket)
    let names = (settings.runtime == nil ? [] : ["exec"]) + (settings.runsProcesses ? ["raw_exec"] : [])
    processDrivers = names.map {
      var driver = NodeDriver($0)
      driver.updatedAt = GoTime(loop.wall)
      return driver
    }
  }

  /// Whether the engine answers, and is a Docker that runs as root.
  var hasRootDocker: Bool { docker?.isHealthy == true && !isPodman && !isRootless }

  func begin() {
    if !processDrivers.isEmpty { report(processDrivers) }
    fingerprint()
  }

  /// Fingerprints again soon, after a request to the engine got no response. An engine that is back within the delay is
  /// never reported as unhealthy.
  func recheckSoon() {
    guard !isRechecking, !isClosed else { return }
    isRechecking = true
    timer?.cancel()
    timer = DelayedCall(on: loop, after: Self.recheckDelay) { [weak self] in self?.fingerprint() }
  }

  /// To report their version, Podman 4.3.1 and 5.8.2 search the host's packages, which takes many seconds on a busy
  /// host. So a known Podman is only pinged, and the response header shows whether its version has changed.
  private func fingerprint() {
    guard let engine else { return }
    isRechecking = false
    timer = DelayedCall(on: loop, after: Self.interval) { [weak self] in self?.fingerprint() }
    guard request == nil else { return }
    request = engine.sendRequest("GET", "/_ping", within: .seconds(10)) { [weak self] ping in
      guard let self else { return }
      request = nil
      guard case .success(let response) = ping else { return reportFingerprint(ping) }
      let podman = response.headers.first(named: DockerEngine.podmanHeader)
      if podman != nil, podman == podmanVersion, docker?.isHealthy == true { return }
      podmanVersion = podman
      identify(engine, within: podman == nil ? .seconds(10) : .minutes(2))
    }
  }

  private func identify(_ engine: DockerEngine, within limit: Interval) {
    request = engine.sendRequest("GET", "/version", within: limit) { [weak self] version in
      guard let self else { return }
      request = nil
      // `/info` and the bridge are queried only when the engine becomes healthy, since they change only at its restart.
      guard version.failure == nil, docker?.isHealthy != true else { return reportFingerprint(version) }
      request = engine.sendRequest("GET", "/info", within: limit) { [self] info in
        if let answer = info.json { self.store.updateCache(answer) }
        self.request = engine.sendRequest("GET", "/networks/bridge", within: .seconds(10)) { [self] bridge in
          self.request = nil
          self.updateDetails(info.json ?? JSONValue.null, bridge: bridge.json ?? JSONValue.null)
          self.reportFingerprint(version)
        }
      }
    }
  }

  private func updateDetails(_ info: JSONValue, bridge: JSONValue) {
    let range = bridge["IPAM"]?["Config"]?.array?.first
    var gateway = range?["Gateway"]?.string ?? ""
    // The engine omits the gateway on its first run; it is then the subnet's first address.
    if gateway.isEmpty, let subnet = range?["Subnet"]?.string,
      case .v4(let base)? = IPAddress(String(subnet.prefix { $0 != "/" }))
    {
      gateway = "\(IPAddress.v4(base | 1))"
    }
    isRootless = info["SecurityOptions"]?.array?.contains("name=rootless") == true || info["Rootless"]?.bool == true
    let runtimes = info["Runtimes"]?.object?.sorted.members.map(\.name) ?? []
    let texts = [("bridge_ip", gateway), ("runtimes", runtimes.joined(separator: ","))].filter { !$0.1.isEmpty }
    let flags = [
      ("privileged.enabled", settings.allowsPrivileged), ("rootless", isRootless),
      ("volumes.enabled", settings.allowsVolumes),
    ]
    details = texts.map { NodeAttribute("driver.docker.\($0.0)", $0.1) }
    for (name, isSet) in flags where isSet { details.append(NodeAttribute("driver.docker.\(name)", "true")) }
    escapesSharedLimit =
      getuid() == 0 && info["CgroupDriver"] != nil && (store.cgroupParent == nil || info["MemoryLimit"]?.bool == false)
    health = "Healthy"
    if isRootless { health += "; rootless, so privileged ports cannot be published" }
    if info["MemoryLimit"]?.bool == false || isRootless && !ControlGroup.isUnified {
      health += "; the engine cannot enforce memory limits"
    }
  }

  private func reportFingerprint(_ result: Result<HTTPResponse, HTTPRequestFailure>) {
    let before = docker
    switch result {
    case .success(let response):
      let version = EndpointRequest.json(response.body)
      var driver = NodeDriver("docker")
      driver.attributes = [
        NodeAttribute("driver.docker.os_type", version?["Os"]?.string ?? "linux"),
        NodeAttribute("driver.docker.version", version?["Version"]?.string ?? ""),
      ]
      driver.attributes += details
      driver.description = health
      isPodman = version?["Components"]?.array?.contains { $0["Name"]?.string == "Podman Engine" } ?? false
      docker = driver
    case .failure:
      if docker == nil {
        docker = NodeDriver("docker")
        docker?.isDetected = false
      }
      // Existing tasks may still be running; only new placements go elsewhere.
      docker?.isHealthy = false
      if docker?.isDetected == true { recheckSoon() }
      docker?.description = "Failed to connect to docker daemon" + (settings.unavailableReason.map { ": " + $0 } ?? "")
    }
    // Keep the old timestamp for the comparison, so that only real changes are reported.
    docker?.updatedAt = before?.updatedAt ?? .zero
    guard docker != before else { return }
    docker?.updatedAt = GoTime(loop.wall)
    reportAll()
  }

  private func reportAll() {
    var podman = isPodman ? docker : nil
    podman?.name = "podman"
    podman?.attributes = (docker?.attributes ?? []).map {
      NodeAttribute($0.name.replacing("docker", with: "podman"), $0.value)
    }
    var drivers = processDrivers + [docker, podman].compactMap(\.self)
    for (index, driver) in drivers.enumerated() where driver.isHealthy {
      guard let fault = networkFaults.all ?? (driver.name == "docker" ? networkFaults.engine : nil) else { continue }
      drivers[index].isHealthy = false
      drivers[index].description = "The host's network has a fault: \(fault)"
      drivers[index].updatedAt = GoTime(loop.wall)
    }
    report(drivers)
  }

  func close() {
    isClosed = true
    timer?.cancel()
    request?.cancel()
  }
}
