import Base
import HTTP
import Ingress
import Workload

/// Follows a release of a job to its end. It prints a line whenever a group's state changes and never moves the cursor,
/// so a pipeline's log reads like a terminal.
struct ReleaseMonitor {
  private let id: String
  private let client: APIClient
  private let call: Invocation
  private var output: ReleaseOutput
  /// The last line of each group.
  private var shown: [String: String] = [:]

  /// How long the cluster may be out of reach, and how long a group may lack instances when no deployment watches it.
  private static let patience = Interval.minutes(2)
  /// How long a service without a deployment must stay up: the default of `min_healthy_time`.
  private static let steadyTime = Interval.seconds(10)

  /// Returns the exit code, which is 0 only if the version that `evaluation` was made for runs. An empty `evaluation`
  /// stands for the current version. `client` must have the job's namespace.
  static func follow(job: String, evaluation: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    let reader = ImpactWarnings(client, call).client
    var monitor = ReleaseMonitor(id: job, client: reader, call: call, output: ReleaseOutput(reader, call.console))
    return watchingServers {
      do throws(ClientError) { return try monitor.follow(evaluation) } catch {
        return call.fail(
          "The outcome is unknown (\(error.text)). The servers go on with the release; see 'nomad status \(job)'.")
      }
    }
  }

  /// As `follow`, and then waits until the ingress sends the job's visitors to that version.
  static func followToIngress(job: String, evaluation: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    let code = follow(job: job, evaluation: evaluation, client, call)
    return code == 0 ? confirmRoutes(of: job, client, call) : code
  }

  /// Returns 0 if the job has no routes, or if the ingress sends its visitors to the present instances.
  static func confirmRoutes(of job: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    call.attempt("The routes cannot be checked") {
      let current = try client.get("/v1/job/" + job.percentEncoded(), as: JobView.self)
      return current.stop ? 0 : JobRoutes(current, client)?.confirm(call) ?? 0
    }
  }

  /// Sends the reads of a `follow` that needs only one look in one round trip.
  static func readAhead(job: String, evaluation: String, _ client: APIClient) {
    let path = "/v1/job/" + job.percentEncoded()
    let parts = ["", "/evaluations", "/deployments", "/allocations", "", "/allocations"].map { path + $0 }
    let paths = parts + (evaluation.isEmpty ? [] : ["/v1/evaluation/" + evaluation.percentEncoded()])
    // `follow` reports a failure.
    _ = try? client.expecting(paths.map { ($0, []) }).get("/v1/status/leader")
  }

  private mutating func follow(_ evaluation: String) throws(ClientError) -> Int32 {
    let job = try persist { () throws(ClientError) in try submittedJob(evaluation) }
    guard job.periodic.isNull, !job.isParameterized else {
      call.console.print("Version \(job.version) is registered, and applies to the next run.")
      return 0
    }
    var state = try watch(job)
    let deployment = state.deployment(of: job.version)
    let hasFailed = deployment?.status == "failed" && !(state.job.version == job.version && state.hasRecovered)
    guard hasFailed || (state.job.version == job.version && !state.job.stop) else {
      return call.fail(
        state.job.stop
          ? "The job was stopped, so version \(job.version) does not run."
          : "Version \(job.version) was replaced by version \(state.job.version); see 'nomad job history \(id)'.")
    }
    let lacking = state.lackingGroups
    guard let deployment, hasFailed else {
      guard lacking.isEmpty else {
        let cause = state.cause(in: lacking, version: job.version) ?? "\(lacking[0]) does not run in full"
        _ = DiagnosticReport.print(job: id, in: job.namespace, client, call)
        return call.fail(state.verdict(on: job.version, cause: cause))
      }
      call.console.print("Version \(job.version) is running.")
      return 0
    }
    let cause = state.cause(of: deployment)
    if let kept = deployment.keptImages { call.console.print((kept + ".").withoutControls()) }
    if deployment.reverts, state.job.version > job.version {
      call.console.print("Version \(job.version) has failed. The servers go back to the former one.")
      output = ReleaseOutput(client, call.console)
      state = try watch(state.job)
      if !state.lackingGroups.isEmpty { _ = DiagnosticReport.print(job: id, in: job.namespace, client, call) }
    }
    return call.fail(state.verdict(on: job.version, cause: cause))
  }

  /// The job as it was when the evaluation was made.
  private func submittedJob(_ evaluation: String) throws(ClientError) -> JobView {
    let path = "/v1/job/" + id.percentEncoded()
    let current = try client.get(path, as: JobView.self)
    guard !evaluation.isEmpty else { return current }
    let index = try client.get("/v1/evaluation/" + evaluation.percentEncoded(), as: EvaluationView.self).createIndex
    if current.jobModifyIndex <= index { return current }
    let versions = try client.get(path + "/versions", as: JobVersionsView.self).versions
    guard let job = versions.first(where: { $0.jobModifyIndex <= index }) else {
      throw ClientError(text: "later versions have replaced this one", status: 404)
    }
    return job
  }

  /// Prints the progress of a version until it runs, has failed or is replaced.
  private mutating func watch(_ job: JobView) throws(ClientError) -> ReleaseState {
    let order = job.order
    var waited = 0
    var lastProgress = call.system.now()
    var steadyAt = Int64.min
    // A release that had succeeded before this command looked has no progress to show.
    var isUnderWay = false
    while true {
      let state = try persist { () throws(ClientError) in try ReleaseState(of: id, client) }
      let now = call.system.now()
      let deployment = state.deployment(of: job.version)
      let new = state.allocations.reversed().filter {
        $0.jobVersion == job.version && $0.createIndex > job.jobModifyIndex
      }
      if deployment.map({ $0.status != "successful" }) == true { isUnderWay = true }
      for step in new where isUnderWay && order.isStep(step.taskGroup) { output.printOutput(of: step) }
      output.printFailures(among: new.filter { isUnderWay || $0.nextAllocation.isEmpty })
      if let deployment, isUnderWay { printProgress(of: job, deployment, state) }
      if deployment?.hasEnded == false || !state.isScheduled {
        lastProgress = now
      } else if state.job.version != job.version || state.job.stop || deployment?.status == "failed" {
        return state
      } else if case let lacking = state.lackingGroups, !lacking.isEmpty {
        if state.cause(in: lacking, version: job.version) != nil { return state }
        // A first start has no limit but that of its driver.
        if new.contains(where: \.isBeforeFirstStart) { lastProgress = now }
        if now - lastProgress > Self.patience.nanoseconds { return state }
        for group in lacking { show("waiting for its instances to run", of: group) }
        if !job.type.hasSuffix("batch") { steadyAt = now + Self.steadyTime.nanoseconds }
      } else if now >= steadyAt {
        return state
      }
      let pause = min(max(waited / 25, 40), 500)
      call.system.pause(pause)
      waited += pause
    }
  }

  private mutating func printProgress(of job: JobView, _ deployment: DeploymentView, _ state: ReleaseState) {
    guard !deployment.hasEnded || deployment.status == "successful" else { return }
    for group in job.taskGroups {
      guard let counts = deployment.taskGroups[group.name], counts.desiredTotal > 0 else { continue }
      let all = state.instances(of: group.name, version: job.version)
      let waiting = all.first { $0.deploymentStatus.healthy != true }
      var text: String
      if deployment.status == "paused" {
        text = "paused until 'nomad deployment resume \(deployment.id.prefix(8))'"
      } else if all.isEmpty, counts.healthyAllocs == 0 {
        let awaited = counts.awaited
        text = state.placementFailure(of: group.name) ?? (awaited.isEmpty ? "waiting" : "waiting for " + awaited)
        switch DeploymentPhase(description: deployment.statusDescription) {
        case .preparing: text = "checking images, secrets and volumes"
        case .awaitingTurn(let work): text = "waiting for " + work
        case nil: break
        }
      } else if all.allSatisfy({ $0.createIndex < job.jobModifyIndex }) {
        text = "keeps running"
      } else if let waiting {
        // Failures have lines of their own.
        guard waiting.crash == nil, waiting.deploymentStatus.healthy == nil else { continue }
        let main = group.tasks.filter { $0.json["Lifecycle"]?.object == nil }.compactMap { waiting.taskStates[$0.name] }
        let isStarting = waiting.isBeforeFirstStart || main.contains { $0.state == "pending" && $0.restarts == 0 }
        let awaited = waiting.failingChecks.first.map { "started, and waits for its check: " + $0.problem }
        text = waiting.complaint.map { "not healthy yet: " + $0 } ?? (isStarting ? "starting" : awaited ?? "started")
      } else if counts.desiredCanaries > 0, !counts.promoted {
        text = "the canary is healthy" + (group.update.autoPromote ? "" : ", and waits for 'nomad job promote \(id)'")
      } else {
        text = all.allSatisfy { $0.clientStatus == "complete" } ? "completed" : "healthy"
        if counts.desiredTotal > 1 { text = "\(all.count) of \(counts.desiredTotal) " + text }
        if all.count < counts.desiredTotal, let failure = state.placementFailure(of: group.name) {
          text += "; " + failure
        }
      }
      show(text, of: group.name)
    }
  }

  private mutating func show(_ text: String, of group: String) {
    if shown.updateValue(text, forKey: group) != text { call.console.print("\(group): \(text)".withoutControls()) }
  }

  /// Repeats a read while the agent cannot be reached, or cannot reach a leader.
  private func persist<Value>(_ read: () throws(ClientError) -> Value) throws(ClientError) -> Value {
    var limit: Int64?
    while true {
      do throws(ClientError) { return try read() } catch {
        let now = call.system.now()
        guard error.status.map({ $0 >= 500 || $0 == 429 }) ?? true, now < limit ?? .max else { throw error }
        // A new login could ask for a password.
        if call.system.ssh.session?.hasEnded == true { throw error }
        if limit == nil {
          call.console.error("The cluster does not answer. The release goes on, and this command keeps trying.")
          limit = now + Self.patience.nanoseconds
        }
        call.system.pause(1000)
      }
    }
  }
}

extension AllocationView {
  fileprivate var isBeforeFirstStart: Bool {
    clientStatus == "pending" && desiredStatus == "run" && taskStates.allSatisfy { $0.value.restarts == 0 }
  }
}
