import Base
import Server
import State
import Wire
import Workload

/// The users of `DataScenario`. One moves, backs up and restores the volume, and stops and starts its job. Another
/// pushes and deletes images that share their layers.
final class DataUsers {
  enum Mood {
    case adventurous
    /// They only move and push, and without long pauses.
    case brisk
    case done
  }

  var mood = Mood.done
  /// Whether the job has a migration, and gets new versions of it.
  var releases = false
  /// Whether some restores are forced.
  var forces = false
  private var revision = 0
  private let clients: [VirtualAgent]
  private let ledger: DataLedger
  private unowned let simulation: Simulation
  private var imageCount = 0
  private var regret: (node: String, until: Instant)?

  init(_ clients: [VirtualAgent], _ ledger: DataLedger, in simulation: Simulation) {
    self.clients = clients
    self.ledger = ledger
    self.simulation = simulation
  }

  /// Asks for one change before `begin`. Nothing follows it.
  func askOnce(_ action: VolumeChange.Action, to node: String) { change(action, to: node) }

  func begin() {
    mood = .adventurous
    change(.backup)
    pushNext()
    if releases { releaseNext() }
  }

  /// For this time, the user only wants the volume back on the node that it has just left.
  func regretMove(for time: Interval) { regret = ledger.formerHome.map { ($0, simulation.now + time) } }

  /// The job whose task writes to the volume.
  func job(count: Int) -> String {
    let update = #""Update": {"MinHealthyTime": 1}, \#(JobShape.rescheduling)"#
    let others = """
      , {"Name": "migrate", "Meta": {"nomadd_after": "g:started", "revision": "\(revision)"}, \(update),
          "Tasks": [\(JobShape.task(.batch))]},
        {"Name": "web", "Meta": {"nomadd_after": "migrate:completed"}, \(update),
          "Tasks": [\(JobShape.task(.bystander))]}
      """
    return """
      {"Job": {"ID": "db", "TaskGroups": [{"Name": "g", "Count": \(count), \(update),
        "Volumes": {"v": {"Name": "v", "Type": "host", "Source": "data"},
          "w": {"Name": "w", "Type": "host", "Source": "files"}},
        "Tasks": [\(JobShape.task(.main))]}\(releases ? others : "")]}}
      """
  }

  private func releaseNext() {
    pause(upTo: .seconds(20)) { [self] in
      guard mood == .adventurous else { return }
      revision += 1
      simulation.note("the user releases revision \(revision)")
      _ = simulation.request(anyServer, "PUT", "/v1/jobs", job(count: 1))
      releaseNext()
    }
  }

  // MARK: The volume

  private func changeNext() {
    pause(upTo: .seconds(3)) { [self] in
      guard mood == .adventurous else { return change(.move) }
      if let regret, simulation.now < regret.until {
        return ledger.volume?.nodeID == regret.node ? changeNext() : change(.move, to: regret.node)
      }
      // The overview offers this.
      if ledger.isHomeDown, simulation.random.chance(0.7) { return change(.restore) }
      if simulation.random.chance(0.15) {
        _ = simulation.request(anyServer, "PUT", "/v1/jobs", job(count: simulation.draw(from: [0, 1, 1])))
      }
      change(simulation.draw(from: [.move, .move, .move, .move, .restore, .restore, .backup]))
    }
  }

  private func change(_ action: VolumeChange.Action, to node: String? = nil) {
    guard let volume = ledger.volume else { return }
    var change = VolumeChange(action, of: volume.id)
    change.companions = ledger.companions.map(\.id)
    let choices = clients.map(\.nodeID).filter { action != .move || $0 != volume.nodeID }
    change.nodeID = node ?? simulation.draw(from: choices)
    change.isForced = forces && action == .restore && simulation.random.chance(0.5)
    if change.isForced { ledger.hasForced = true }
    simulation.note("the user asks for a \(action) to \(change.nodeID)")
    let start = simulation.now
    simulation.ask(anyServer, .nomaddChangeVolume, change) { [self] (queued: VolumeActivity?) in
      guard let queued else { return changeNext() }
      follow(queued.id, since: start)
    }
  }

  private func follow(_ id: String, since start: Instant) {
    pause(upTo: .seconds(2)) { [self] in
      simulation.ask(anyServer, .nomaddVolumeBackups, NoFields()) { [self] (list: VolumeBackupList?) in
        guard let activity = list?.activities.first(where: { $0.id == id }) else { return changeNext() }
        // An impatient user asks for the next change while this one is under way.
        let isPatient = mood != .adventurous || simulation.random.chance(0.92)
        if !activity.hasEnded, isPatient { return follow(id, since: start) }
        if activity.hasEnded, activity.failure.isEmpty, activity.change.action != .backup {
          ledger.succeeded(activity, since: start)
          if activity.change.action == .move { simulation.statistics.moves += 1 }
          if activity.change.action == .restore { simulation.statistics.restores += 1 }
        }
        changeNext()
      }
    }
  }

  // MARK: Images

  /// Each image has a name of its own, so that a deletion which arrives late cannot mean a later push.
  private func pushNext() {
    imageCount += 1
    var image = PushedImage()
    image.namespace = "default"
    image.name = "app:\(imageCount)"
    image.architecture = DataScenario.architecture
    image.blobs = [100 + imageCount, 0, 1 + simulation.random.below(2)].map { number in
      var blob = ImageBlob()
      blob.digest = number.digits(64)
      blob.size = 1
      return blob
    }
    push(image)
  }

  /// Repeats the request until nothing is missing, as `nomad image push` does.
  private func push(_ image: PushedImage) {
    simulation.ask(anyServer, .nomaddPushImage, image) { [self] (progress: ImageProgress?) in
      guard let progress else { return pause(upTo: .seconds(2)) { [self] in push(image) } }
      guard progress.missing.isEmpty else { return upload(progress.missing[...], of: image, to: progress.holders[0]) }
      simulation.note("\(image.name) is pushed to \(progress.holders)")
      simulation.statistics.pushes += 1
      ledger.images[image.name] = (image.files, progress.holders)
      ledger.check()
      if simulation.random.chance(0.15) { _ = simulation.request(anyServer, "PUT", "/v1/jobs", Self.job(of: image)) }
      pause(upTo: .seconds(imageCount == 1 ? 2 : 25)) { [self] in delete(image) }
    }
  }

  private func upload(_ chunks: ArraySlice<ImageChunk>, of image: PushedImage, to holder: String) {
    guard let chunk = chunks.first else { return push(image) }
    simulation.ask(anyServer, .nomaddUploadImage, ImageRequest(image, chunk, at: holder)) { [self] (_: NoFields?) in
      upload(chunks.dropFirst(), of: image, to: holder)
    }
  }

  /// The blobs are still needed afterwards if a job names the image.
  private func delete(_ image: PushedImage) {
    if ledger.state?.job(JobKey(id: image.name)) == nil { ledger.images[image.name] = nil }
    simulation.ask(anyServer, .nomaddDeleteImage, ImageRequest(image)) { [self] (_: NoFields?) in
      pause(upTo: .seconds(20)) { [self] in pushNext() }
    }
  }

  private static func job(of image: PushedImage) -> String {
    """
    {"Job": {"ID": "\(image.name)", "TaskGroups": [{"Name": "g", "Count": 0,
      "Tasks": [{"Name": "t", "Driver": "docker", "Config": {"image": "\(image.name)"}}]}]}}
    """
  }

  // MARK: Both

  private struct NoFields: Record {
    mutating func declare(_ field: inout Fields) {}
  }

  /// Mostly one that is not cut off, since little happens while a user waits for such a server.
  private var anyServer: VirtualAgent {
    var servers = simulation.servers(of: "global")
    if simulation.random.chance(0.8) {
      servers.removeAll { server in clients.allSatisfy { simulation.isCut(from: server.number, to: $0.number) } }
    }
    return servers.randomElement(using: &simulation.random) ?? simulation.agents[0]
  }

  private func pause(upTo most: Interval, then next: @escaping () -> Void) {
    simulation.after(simulation.random.interval(.zero, mood == .brisk ? .seconds(2) : most)) { [self] in
      if mood != .done { next() }
    }
  }
}
