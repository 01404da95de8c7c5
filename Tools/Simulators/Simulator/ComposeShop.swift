import Base
import Client
import Compose
import JSON
import JobFile
import Workload

/// A Compose application whose releases go through the real converter: a database with a volume, a migration, a web
/// service with canaries, and at times a worker. Each release has images of its own, such as `shop/web:3`.
final class ComposeShop: CustomStringConvertible {
  /// What is wrong with one image of a release.
  enum Flaw: Equatable {
    /// No registry has it.
    case missing
    /// Its program exits with 1.
    case failing
  }

  static let key = JobKey(id: "shop")
  static let step = "migrate"
  /// The services that wait for `step`.
  static let dependants = ["web", "worker"]

  /// A planted bug: the services wait only for the step to start.
  var awaitsOnlyStart = false
  /// The `x-schedule` of a further service, `tick`; empty for none.
  var schedule: String = ""
  /// By image.
  private(set) var flaws: [String: Flaw] = [:]
  /// The names of the host volumes that the releases so far have needed.
  private(set) var volumes: [String] = []
  /// The number of the latest release.
  private(set) var number = 0
  private var databaseNumber = 1
  private let replicas: Int
  private let hasChecks: Bool

  var description: String { "\(replicas) replicas \(hasChecks ? "with" : "without") checks" }

  init(_ random: inout RandomSource) {
    replicas = 1 + random.below(3)
    hasChecks = random.chance(0.5)
  }

  /// The image of the step that a dependant's image needs.
  static func stepImage(before image: String) -> String { "shop/\(step):" + (image.split(separator: ":").last ?? "") }

  /// Makes the next release, and returns the body of its registration. Throws if the file is refused.
  func release(isFlawed: Bool, _ random: inout RandomSource) throws -> String {
    number += 1
    if random.chance(0.2) { databaseNumber = number }
    let services = [Self.step] + Self.dependants.prefix(random.chance(0.8) ? 2 : 1)
    if isFlawed { flaws[image(services[random.below(services.count)])] = random.chance(0.5) ? .missing : .failing }
    let file = Array(text(withWorker: services.contains("worker")).utf8)
    let path = "/shop/compose.yaml"
    let host = ComposeHost(
      directory: "/shop", environment: [:],
      entry: { $0 == path ? .file(bytes: file.count, isExecutable: false) : .missing },
      read: { $0 == path ? file : nil })
    let conversion = try ComposeConversion.convert([path], hosts: ["web:8000=shop.example.com"], on: host)
    volumes = conversion.volumes.map(\.name)
    var job: JSONObject = try conversion.tree.job()
    job["Release"] = ["Compose": true]
    return JSONValue.object(["Job": .object(job)]).text()
  }

  func role(of task: TaskSpecification) -> TaskRole {
    switch flaws[task.image] {
    case .missing: .broken
    case .failing: .failing
    case nil: task.id.task == Self.step || task.runsOnce ? .batch : .main
    }
  }

  private func image(_ service: String) -> String { "shop/\(service):\(number)" }

  private func text(withWorker: Bool) -> String {
    let check = hasChecks ? "healthcheck: {test: [CMD, check], interval: 2s}" : ""
    let condition = awaitsOnlyStart ? "service_started" : "service_completed_successfully"
    let awaitsStep = "depends_on: {\(Self.step): {condition: \(condition)}}"
    let worker = "worker: {image: '\(image("worker"))', restart: always, \(awaitsStep)}"
    return """
      name: \(Self.key.id)
      volumes: {data: {}}
      services:
        db:
          image: postgres:17.\(databaseNumber)
          volumes: ["data:/var/lib/postgresql/data"]
          \(check)
        \(Self.step):
          image: \(image(Self.step))
          depends_on: {db: {condition: \(hasChecks ? "service_healthy" : "service_started")}}
        web:
          image: \(image("web"))
          deploy: {replicas: \(replicas)}
          \(awaitsStep)
          \(check)
        \(withWorker ? worker : "")
        \(schedule.isEmpty ? "" : "tick: {image: '\(image("tick"))', x-schedule: '\(schedule)', profiles: [cron]}")
      """
  }
}

extension TaskSpecification {
  /// Empty if the task has none.
  var image: String { if case .text(let name)? = config["image"] { name } else { "" } }
}

extension JobGroup {
  /// The image of the task that has the group's name, as a Compose service's has.
  var serviceImage: String { self.tasks.first { $0.name == self.name }?.config["image"]?.string ?? "" }
}
