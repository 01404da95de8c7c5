import Base
import Client
import HTTP
import Reactor
import Workload

/// Fingerprints the host's devices, and looks again before each start of a task that has some. On a host without cards
/// and without a block for USB, it sets no timer.
public final class DeviceWatch {
  private let loop: Loop
  private let settings: RunnerSettings
  private var report: ([NodeResources.Devices]) -> Void = { _ in }
  var warn: (String) -> Void = { _ in }
  /// Those who wait for the running `nvidia-smi`. It can hang with its driver, so there is never a second one.
  private var awaitingCards: [(DeviceSurvey) -> Void] = []
  private var cards = DeviceSurvey()
  private var usb: [HostDevice] = []
  private var reported: [HostDevice] = []
  private var timer: DelayedCall?
  private var request: EndpointRequest?
  private var isClosed = false

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.settings = settings
    self.loop = loop
  }

  /// Starts to fingerprint. `report` receives all devices on any change.
  public func begin(_ report: @escaping ([NodeResources.Devices]) -> Void) {
    self.report = report
    fingerprint()
  }

  /// Looks at the host now, and so also finds a first card that was added while the agent ran.
  public func fingerprint() {
    timer.take()?.cancel()
    if awaitingCards.isEmpty { findCards { _ in } }
    findUSB { _ in }
  }

  /// An engine that has started after the agent, or again, may have a way to the cards now.
  func handleDriverChange() {
    if !cards.devices.isEmpty { fingerprint() }
  }

  /// Finds out how the task gets its devices. `completion` may be called at once.
  func grant(to task: TaskSpecification, completion: @escaping (Result<DeviceGrant, TaskFailure>) -> Void) {
    let finish = { [self] (cards: DeviceSurvey) in
      findUSB { [settings] usb in
        let survey = DeviceSurvey(devices: cards.devices + usb, engine: cards.engine)
        completion(Result { () throws(TaskFailure) in try survey.grant(to: task, settings) })
      }
    }
    if task.devices.contains(where: \.kind.isNvidiaCard) { findCards(finish) } else { finish(DeviceSurvey()) }
  }

  func close() {
    isClosed = true
    timer?.cancel()
    request?.cancel()
  }

  private func findUSB(_ completion: @escaping ([HostDevice]) -> Void) {
    guard settings.devices.offersUSB else { return completion([]) }
    loop.submitWork(in: .disk) { [source = USBDevices(settings: settings.devices)] in
      source.find()
    } completion: { [self] found in
      guard !isClosed else { return }
      usb = found
      publish()
      completion(found)
    }
  }

  private func findCards(_ completion: @escaping (DeviceSurvey) -> Void) {
    guard settings.devices.offersCards else { return completion(DeviceSurvey()) }
    awaitingCards.append(completion)
    guard awaitingCards.count == 1 else { return }
    loop.submitWork(in: .host) { [source = NvidiaCards(ignored: settings.devices.ignoredCards)] in
      source.find()
    } completion: { [self] found in
      guard !isClosed else { return }
      let finish = { [self] (engine: DeviceSurvey.Engine) in
        let survey = DeviceSurvey(devices: found, engine: engine)
        // The driver's health already keeps tasks from an engine that is restarting.
        cards = DeviceSurvey(devices: found, engine: engine == .unreachable ? cards.engine : engine)
        let waiting = awaitingCards
        awaitingCards = []
        publish()
        for completion in waiting { completion(survey) }
      }
      if found.isEmpty || settings.docker.socket.isEmpty { finish(.unreachable) } else { askEngine(finish) }
    }
  }

  /// Podman is only pinged, because its `/info` takes many seconds on a busy host.
  private func askEngine(_ completion: @escaping (DeviceSurvey.Engine) -> Void) {
    let engine = DockerEngine(on: loop, socket: settings.docker.socket)
    request = engine.sendRequest("GET", "/_ping", within: .seconds(30)) { [self] ping in
      guard case .success(let response) = ping else { return completion(.unreachable) }
      if let version = response.headers.first(named: DockerEngine.podmanHeader) {
        return completion(.podman(version: version))
      }
      request = engine.sendRequest("GET", "/info", within: .seconds(30)) { info in
        completion(info.json.map(DeviceSurvey.Engine.init(dockerInfo:)) ?? .unreachable)
      }
    }
  }

  private func publish() {
    let devices = cards.offer(settings) + usb
    if timer == nil, !cards.devices.isEmpty || settings.devices.offersUSB {
      timer = DelayedCall(on: loop, after: settings.devices.period) { [weak self] in self?.fingerprint() }
    }
    guard devices != reported else { return }
    for device in devices where !reported.contains(where: { $0.id == device.id && $0.fault == device.fault }) {
      if let fault = device.fault { warn("the device \(device.kind) \(device.id) is unhealthy: \(fault)") }
    }
    reported = devices
    report(devices.byModel)
  }
}
