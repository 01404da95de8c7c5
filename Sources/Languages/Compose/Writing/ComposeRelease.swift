import Base
import JobFile
import Workload

/// How a service is restarted and replaced.
struct ComposeRelease {
  let service: ComposeService

  /// An instance that crashes at once fails after about half a minute, and its release with it.
  private static let attempts = 3, delaySeconds = 4
  /// A service may also crash because one that it needs has started, but is not ready yet.
  private static let patientAttempts = 5
  /// The time for a new instance to become healthy, unless its check asks for more. It includes fetching the image.
  private static let deadlineSecondsMin = 300

  /// For so long a new instance without a check must stay up.
  private static let crashWindowSeconds = 5

  /// Decides which services get a canary. Their mounts, ports and routes must have been read.
  ///
  /// Only what answers requests gains from one; a second worker or scheduler would do its work twice.
  static func chooseCanaries(among services: [ComposeService]) {
    let running = services.filter { !$0.isStep && !$0.isDatabase && $0.count > 0 }
    let byName = Dictionary(running.map { ($0.name, $0) }) { first, _ in first }
    var pairs: [(front: ComposeService, backend: ComposeService)] = []
    for front in running where !front.endpoints.isEmpty || !front.ports.isEmpty {
      for name in Set(front.forwardedPorts.keys).union(front.awaited.keys) {
        guard let backend = byName[name], backend !== front else { continue }
        let port = front.forwardedPort(to: backend)
        backend.backendPort = backend.backendPort ?? port
        let isOwnServer = backend["build"] != nil && backend["expose"] != nil && front.awaited[backend.name] != nil
        if port != nil || isOwnServer { pairs.append((front, backend)) }
      }
    }
    for service in services where !service.isStep && service.count > 0 {
      guard !service.isOnHost, service.ports.allSatisfy({ $0.published == nil }) else { continue }
      let fronts = pairs.filter { $0.backend === service }.map(\.front)
      let partners = fronts + pairs.filter { $0.front === service }.map(\.backend)
      // What a web server shares with its backend are files to serve. Any other volume may hold a database.
      let kept: [ComposeVolume] = service.ownData + service.kept.filter { !$0.isOwn && !$0.entry.isTree }.map(\.volume)
      let written = service.mounts.filter { !$0.isReadOnly }.map(\.volume) + kept
      // A canary would share the folders of the replica that it replaces.
      let mayShare: Bool = service.count > 1 && service.ownData.isEmpty
      let isShared = written.allSatisfy { volume in partners.contains { $0.mounts.contains { $0.volume === volume } } }
      // A canary would wait for a second card.
      let wouldGain = (!service.endpoints.isEmpty || !fronts.isEmpty) && !service.wantsDevices
      let order = service["deploy"]?["update_config"]?["order"]
      let mayOverlap: Bool = (isShared || mayShare) && !service.sharesTreeWithCanary
      // Whatever the file says, a write after the copy would be lost.
      let isCopied: Bool = service.sourceState == .awaitsTakeover && service.sharesTreeWithCanary
      service.hasCanary = !isCopied && (order.map { $0.text == "start-first" } ?? (wouldGain && mayOverlap))
      service.pausesForVolume = wouldGain && !service.hasCanary && order == nil && !isCopied
      service.overlapsWithoutData = order == nil && wouldGain && !service.overlappingTrees.isEmpty
      for volume in written where service.hasCanary { volume.writers += 1 }
    }
  }

  /// The group's meta for its order among the others, and for what a new instance has to prove.
  func meta() throws -> [(name: String, text: String)] {
    if let schedule: String = service.schedule { return [(GroupSchedule.key, schedule)] }
    let after = service.awaited.map { "\($0):\($1.rawValue)" }.sorted().joined(separator: ",")
    let retries = hasCheck ? "\(max(1, try service["healthcheck"]?["retries"]?.integer() ?? 3))" : ""
    let all = [
      ("nomadd_after", after), ("nomadd_ends", mayEnd ? "true" : ""), ("nomadd_ready", "true"),
      ("nomadd_repeats", isWorker && !mayEnd ? "true" : ""), ("nomadd_retries", retries),
      (KeptPath.canaryKey, service.overlapsWithoutData ? "true" : ""),
      ("nomadd_listens", service.privatePorts.distinct.map { "\($0)" }.joined(separator: ",")),
    ]
    return all.filter { !$0.1.isEmpty }
  }

  private var hasCheck: Bool { !service.check.isEmpty && !service.isStep }

  /// Whether nothing says that it is a server.
  var isWorker: Bool {
    service.endpoints.isEmpty && service.backendPort == nil && service.bindings.isEmpty && service.check.isEmpty
      && !service.runsDatabase
  }

  /// Whether exit code 0 is the service's end. For a server it is a failure, which must not pass for a good release.
  private var mayEnd: Bool {
    if service.isStep { return true }
    guard service.endpoints.isEmpty, service.backendPort == nil else { return false }
    if service.neverRestarts { return true }
    return isWorker && service.restart?.mode.isOne(of: "always unless-stopped any") != true
  }

  func write(to group: inout JobTree) throws {
    let policy = service["deploy"]?["restart_policy"]
    if service.schedule != nil { return writeSingleAttempt(to: &group) }
    let isTriedOnce = service.neverRestarts || (service.isStep && service.restart == nil)
    let limit = try policy?["max_attempts"]?.integer() ?? service.restart?.limit
    let usual = service.awaited.values.contains(.started) ? Self.patientAttempts : Self.attempts
    let attempts = isTriedOnce ? 0 : min(limit ?? usual, 1000)
    let delay = min(try policy?["delay"]?.seconds() ?? Self.delaySeconds, 3600)
    group.block("restart") {
      $0.set("mode", "fail")
      $0.set("attempts", attempts)
      $0.set("delay", "\(delay)s")
      // A step has no deadline, so its attempts must run out however long each takes.
      $0.set("interval", "\((attempts + 1) * (delay + (service.isStep ? 86400 : 60)))s")
    }
    if !service.isStep {
      // Once the file's own attempts are used up, only the loss of its host or a release starts it again.
      let staysDown = service.neverRestarts || limit != nil
      group.block("reschedule") {
        $0.set("delay", staysDown ? nil : "5s")
        $0.set("max_delay", staysDown ? nil : "1m")
        $0.set("attempts", staysDown ? 0 : nil)
        if staysDown { $0.set("unlimited", term: .flag(false)) }
      }
    }
    group.comment("The first instance that fails brings the former version back.")
    try group.block("update") {
      $0.set("auto_revert", if: true)
      $0.set("progress_deadline", "0s")
      $0.set("min_healthy_time", "\(hasCheck ? 0 : Self.crashWindowSeconds)s")
      $0.set("healthy_deadline", try deadlineSeconds().map { "\($0)s" })
      $0.set("canary", service.hasCanary ? 1 : nil)
      $0.set("auto_promote", if: service.hasCanary)
    }
  }

  /// A run that has failed may have done a part of its work, so `restart` does not apply to it.
  private func writeSingleAttempt(to group: inout JobTree) {
    group.block("restart") {
      $0.set("mode", "fail")
      $0.set("attempts", 0)
    }
    group.block("reschedule") {
      $0.set("attempts", 0)
      $0.set("unlimited", term: .flag(false))
    }
  }

  /// A minute more than Compose waits before it calls a new container unhealthy, and at most a day. An instance may
  /// have to wait for its predecessor to stop, which the minute covers unless the file allows longer.
  private func deadlineSeconds() throws -> Int? {
    let grace = max(0, (try service["stop_grace_period"]?.seconds() ?? 0) - 30)
    guard let check = service["healthcheck"], !service.isStep else {
      return grace == 0 ? nil : Self.deadlineSecondsMin + grace
    }
    let interval = min(try check["interval"]?.seconds() ?? 30, 86400)
    let retries = try check["retries"]?.integer() ?? 3
    let start = try check["start_period"]?.seconds() ?? 0
    return min(max(Self.deadlineSecondsMin, 60 + start + retries * interval) + grace, 86400)
  }
}
