import Base
import HTTP
import Workload

/// Names `nomad image push` when a job's task cannot pull an image that the local engine has.
final class PushAdvice {
  private var names: [String]
  private let namespace: String
  private let path: String
  private let client: APIClient
  private let console: Console
  private let pause: (Int) -> Void
  /// The version whose allocations count.
  private let version: Int64?
  private var hasLooked = false

  /// Call it once the job is registered. Nil if the engine has none of its images.
  init?(_ job: JobView, id: String, _ client: APIClient, _ call: Invocation) {
    let tasks = job.taskGroups.flatMap(\.tasks).filter { ["docker", "podman"].contains($0.driver) }
    let wanted = Set(tasks.compactMap { ImageReference.canonical($0.config.text("image")) }).sorted()
    // This delays every `job run`, so only the likelier engine is asked.
    let engines = LocalEngine.installed(call)
    let isForPodman = tasks.contains { $0.driver == "podman" }
    guard !wanted.isEmpty, let engine = isForPodman ? engines.last : engines.first else { return nil }
    names = engine.images(among: wanted, withinSeconds: 10)
    guard !names.isEmpty else { return nil }
    var reader = client
    if !job.namespace.isEmpty { reader.namespace = job.namespace }
    self.client = reader
    namespace = reader.namespace
    path = "/v1/job/" + id.percentEncoded()
    console = call.console
    pause = call.system.pause
    // Advice is optional, and a token may be allowed only to submit jobs.
    version = (try? reader.get(path, as: JobView.self))?.version
  }

  /// Prints the advice once for each image. Returns whether a task may still fail to pull one.
  @discardableResult func look() -> Bool {
    hasLooked = true
    guard !names.isEmpty, let all = try? client.list(path + "/allocations", of: AllocationView.self) else {
      return false
    }
    let current = all.filter { $0.jobVersion == version }
    let states = current.flatMap { $0.taskStates.map(\.value) }.filter { $0.startedAt == nil }
    for event in states.flatMap(\.events) {
      let parts = event.displayMessage.split(separator: "`")
      guard parts.count > 2, parts[0] == "Failed to pull ", let name = ImageReference.canonical(String(parts[1])),
        let index = names.firstIndex(of: name)
      else { continue }
      let command = ImageReference(namespace: namespace, name: names.remove(at: index), digest: "").pushCommand
      console.printHint("A host cannot pull \(name), which this machine has. Run '\(command)', and the job again.")
    }
    return !names.isEmpty && current.contains { $0.clientStatus == "pending" }
  }

  /// Nobody waits for the tasks of a job without a deployment, so this gives a registry five seconds to refuse.
  func finish() {
    for _ in 0..<(hasLooked ? 0 : 20) {
      guard look() else { return }
      pause(250)
    }
  }
}
