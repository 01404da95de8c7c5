import Base
import Flags
import HTTP

/// `nomad job restart`.
enum JobRestartCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "restart"], synopsis: "Restart a job's tasks, or replace its instances", usage: "[options] <job>",
      help: """
        Restarts the tasks of a job, a few allocations at a time.

        With -rolling, the servers replace the allocations as the job's update block says, and
        continue when this command ends. That option is not in HashiCorp's Nomad CLI.
        """,
      options: [
        Option(.allTasks, help: "Restart all tasks, including finished ones."),
        Option(.batchSize, .string, "<number>", default: "1", "Allocations per batch, as a number or percentage."),
        Option(.batchWait, .string, "<duration>", default: "0s", "Wait between batches, or 'ask' to prompt."),
        Option(.group, .strings, "<name>", "Restart only this group. Repeatable."),
        Option(.task, .strings, "<name>", "Restart only this task. Repeatable."),
        Option(.noShutdownDelay, help: "Stop at once, without waiting for any shutdown_delay."),
        Option(.onError, .string, "<action>", default: "ask", "What to do after an error: ask or fail."),
        Option(.reschedule, help: "Replace the allocations instead of restarting them in place."),
        Option(.rolling, help: "Let the servers replace the allocations, each when the one before is healthy."),
        Option(.detach, help: "With -rolling: do not wait for the outcome."),
        Option(.yes, help: "Do not ask for confirmation."), JobCommands.verbose,
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    if call.flags.bool(.rolling) { return RollingRestart.run(call) }
    if call.flags.bool(.detach) { return call.failWithUsage("The -detach option needs -rolling") }
    if let error = usageError(call) { return call.failWithUsage(error) }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    return call.attempt("Error restarting job") {
      if try match.client.get(match.path, as: JobView.self).type == "sysbatch", call.flags.bool(.reschedule) {
        return call.fail("The allocations of a sysbatch job are never replaced. Leave out -reschedule.")
      }
      let versions = try match.client.get(match.path + "/versions", [("diffs", "false")], as: JobVersionsView.self)
        .versions
      let all = try match.client.list(match.path + "/allocations", [("all", "true")], of: AllocationView.self)
      let selected = all.newestFirst.filter { isSelected($0, versions, call.flags) }
      var monitor = RestartHealthMonitor(match: match, versions: versions, call: call)
      let ordered = selected.isEmpty ? [] : try monitor.ordered(selected)
      guard !ordered.isEmpty else {
        call.console.print("No allocations to restart")
        return 0
      }
      warnOfOnlyInstances(among: ordered, all: all, call.console)
      return JobRestart(match: match, call: call).run(ordered, &monitor)
    }
  }

  /// Does not ask for confirmation, because Nomad's command does not, and scripts rely on that.
  private static func warnOfOnlyInstances(among selected: [AllocationView], all: [AllocationView], _ console: Console) {
    // The restart waits for an instance that is starting, so that one counts too.
    let live = all.filter { $0.isLiveAllocation && ["pending", "running"].contains($0.clientStatus) }
    let byGroup = Dictionary(grouping: live) { $0.taskGroup }
    for allocation in selected where !allocation.jobType.hasSuffix("batch") {
      guard let group = byGroup[allocation.taskGroup], group.count == 1, group[0].id == allocation.id else { continue }
      console.printHint(
        "Group \(allocation.taskGroup.goQuoted) has only one running instance, so nothing serves in its place "
          + "until it is ready again.")
    }
  }

  private static func usageError(_ call: Invocation) -> String? {
    let flags = call.flags
    let size = flags.string(.batchSize)
    let wait = flags.string(.batchWait)
    let action = flags.string(.onError)
    let isInteractive = call.system.terminalSize() != nil
    let restriction = "\"ask\" cannot be used when terminal is not interactive"
    if JobRestart.batchSize(size, of: 1) == nil {
      return "Invalid -batch-size value \(size.goQuoted): batch size must be an integer or a percentage"
    }
    if wait == "ask" {
      if !isInteractive { return "Invalid -batch-wait value \"ask\": \(restriction)" }
    } else if GoDuration.parse(wait) == nil {
      return "Invalid -batch-wait value \(wait.goQuoted): time: invalid duration \(wait.goQuoted)"
    }
    if !["ask", "fail"].contains(action) {
      return "Invalid -on-error value \(action.goQuoted): valid options are \"ask\" and \"fail\""
    }
    if action == "ask", !isInteractive, !flags.bool(.yes) {
      return "Invalid -on-error value \"ask\": \(restriction)"
    }
    guard flags.isGiven(.task) else { return nil }
    if flags.bool(.allTasks) { return "Choose either -all-tasks or -task" }
    return flags.bool(.reschedule) ? "Leave out -task: -reschedule replaces whole allocations" : nil
  }

  private static func isSelected(_ allocation: AllocationView, _ versions: [JobView], _ flags: CommandFlags) -> Bool {
    let groups = flags.strings(.group)
    let tasks = flags.strings(.task)
    let name = allocation.taskGroup
    guard allocation.desiredStatus == "run", groups.isEmpty || groups.contains(name) else { return false }
    let version = versions.first { $0.version == allocation.jobVersion }
    let group = version?.taskGroups.first { $0.name == name } ?? .missing
    return tasks.isEmpty || group.tasks.contains { tasks.contains($0.name) }
  }
}

/// Restarts the selected allocations in batches.
private struct JobRestart {
  let match: JobLookup.Match
  let call: Invocation

  private var id: IDShortener { IDShortener(isVerbose: call.flags.bool(.verbose)) }
  private var time: String { Timestamp(nanoseconds: call.system.now()).text }
  private func title(_ text: String) { call.console.print(call.console.styled("==> \(time): \(text)", .bold)) }
  private func detail(_ text: String) { call.console.print("    \(time): \(text.inPlainWords)") }

  /// Parses a count such as `3`, or a percentage such as `25%`, which is rounded up.
  static func batchSize(_ text: String, of count: Int) -> Int? {
    guard text.hasSuffix("%") else { return Int(text).flatMap { $0 > 0 ? $0 : nil } }
    guard let percentage = Int(text.dropLast()), (1...100).contains(percentage) else { return nil }
    return max(1, (count * percentage + 99) / 100)
  }

  func run(_ allocations: [AllocationView], _ monitor: inout RestartHealthMonitor) -> Int32 {
    let wanted = Self.batchSize(call.flags.string(.batchSize), of: allocations.count) ?? 1
    let size = min(wanted, allocations.count)
    title("Restarting \(Self.countText(allocations.count))")
    var errors: [String] = []
    // `nil` stands for `-batch-wait=ask`, which does not parse as a duration.
    var wait = GoDuration.parse(call.flags.string(.batchWait))
    for start in stride(from: 0, to: allocations.count, by: size) {
      let batch = allocations[start..<min(start + size, allocations.count)]
      if start > 0, !waitBetweenBatches(&wait) { break }
      do throws(ClientError) {
        try monitor.awaitOthers(than: batch, report: detail)
      } catch {
        errors.append(error.text)
        detail(error.text)
        if !shouldContinue() { break }
      }
      if wanted > 1 { title("Restarting \(Self.ordinal(start / size + 1)) batch of \(Self.countText(batch.count))") }
      if let blockingReason = blockingReason(for: batch) {
        errors.append(blockingReason)
        break
      }
      let failures = restart(batch, &monitor)
      errors += failures
      if !failures.isEmpty, batch.endIndex < allocations.count, !shouldContinue() { break }
    }
    do throws(ClientError) {
      if errors.isEmpty { try monitor.awaitRestarted(report: detail) }
    } catch {
      errors.append(error.text)
    }
    guard !errors.isEmpty else {
      title("Job restart finished")
      call.console.print("\nJob restarted successfully!")
      return 0
    }
    title("Job restart finished with errors")
    return call.fail(
      "\n\(errors.count) error\(errors.count == 1 ? "" : "s") occurred while restarting job:\n"
        + errors.map { "* " + $0 }.joined(separator: "\n"))
  }

  private static func countText(_ number: Int) -> String { "\(number) allocation\(number == 1 ? "" : "s")" }

  private static func ordinal(_ number: Int) -> String {
    let endings = [1: "st", 2: "nd", 3: "rd"]
    return "\(number)" + ((11...13).contains(number % 100) ? "th" : endings[number % 10] ?? "th")
  }

  /// Returns an error message if a deployment is active or deployments cannot be read, which stops the restart.
  private func blockingReason(for batch: ArraySlice<AllocationView>) -> String? {
    // The same check runs once for each allocation of the batch.
    for _ in batch {
      do throws(ClientError) {
        let deployments = try match.client.list(match.path + "/deployments", [("all", "true")], of: DeploymentView.self)
        let ended: Set = ["successful", "failed", "cancelled"]
        if let active = deployments.first(where: { !ended.contains($0.status) }) {
          return "Deployment \"\(id(active.id))\" is \"\(active.status)\""
        }
      } catch {
        return "Error reading deployments: \(error.text)"
      }
    }
    return nil
  }

  /// Restarts the allocations of one batch, and returns the error messages.
  private func restart(_ batch: ArraySlice<AllocationView>, _ monitor: inout RestartHealthMonitor) -> [String] {
    batch.compactMap { allocation in
      do throws(ClientError) {
        if call.flags.bool(.reschedule) {
          monitor.add(try reschedule(allocation))
        } else {
          try restartInPlace(allocation)
          monitor.add(allocation.id)
        }
        return nil
      } catch {
        return "Error restarting allocation \"\(id(allocation.id))\": \(error.text)"
      }
    }
  }

  private func restartInPlace(_ allocation: AllocationView) throws(ClientError) {
    let name = allocation.id
    let tasks = call.flags.strings(.task)
    let restartsAll = call.flags.bool(.allTasks)
    let subject = restartsAll ? "all tasks" : tasks.isEmpty ? "running tasks" : "tasks " + tasks.joined(separator: ", ")
    detail("Restarting \(subject) in allocation \"\(id(name))\" for group \"\(allocation.taskGroup)\"")
    // An empty task name restarts the whole allocation.
    for task in tasks.isEmpty ? [""] : tasks {
      try match.client.put(
        "/v1/client/allocation/\(name.percentEncoded())/restart", [],
        RequestBody<TaskRestartField>([.taskName: .string(task), .allTasks: .bool(restartsAll)]))
    }
  }

  /// Returns the ID of the replacement.
  private func reschedule(_ allocation: AllocationView) throws(ClientError) -> String {
    let name = allocation.id
    detail("Rescheduling allocation \"\(id(name))\" for group \"\(allocation.taskGroup)\"")
    let query = call.flags.bool(.noShutdownDelay) ? [("no_shutdown_delay", "true")] : []
    let stop = try match.client.put("/v1/allocation/\(name.percentEncoded())/stop", query)
    // Nomad's servers replace a stopped allocation of a system job only at the job's next evaluation.
    if allocation.jobType == "system" {
      try match.client.put(match.path + "/evaluate", [], RequestBody<EvaluateField>([.jobID: .string(match.id)]))
    }
    let next = try replacement(of: name, after: match.client.index(stop))
    detail("Allocation \"\(id(name))\" replaced by \"\(id(next))\", waiting for \"\(id(next))\" to start running")
    while true {
      let status = try match.client.get("/v1/allocation/\(next.percentEncoded())", as: AllocationView.self).clientStatus
      switch status {
      case "running", "complete":
        detail("Allocation \"\(id(next))\" is \"\(status)\"")
        try awaitHealth(of: next)
        return next
      case "pending": call.system.pause(1000)
      default: throw ClientError(text: "replacement \"\(id(next))\" is \"\(status)\"")
      }
    }
  }

  /// Waits, up to `healthy_deadline`, until an allocation with checks is healthy. If the client may never set its
  /// health, as in a batch job or with `health_check = "manual"`, the checks must pass for `min_healthy_time` instead.
  private func awaitHealth(of name: String) throws(ClientError) {
    var client = match.client
    client.timeouts = ImpactWarnings.timeouts
    let failure = ClientError(text: "replacement \"\(id(name))\" has not become healthy")
    let began = call.system.now()
    var lastFailure = began
    while true {
      let allocation = try client.get("/v1/allocation/\(name.percentEncoded())", as: AllocationView.self)
      let job = allocation.job
      guard let group = job.taskGroups.first(where: { $0.name == allocation.taskGroup })
      else { return }
      let services = group.services + group.tasks.flatMap(\.services)
      let health = allocation.deploymentStatus
      let status = allocation.clientStatus
      if health.healthy == true || services.allSatisfy({ $0.checks.isEmpty }) { return }
      if status == "complete", job.type.hasSuffix("batch") { return }
      guard health.healthy == nil, ["running", "pending"].contains(status) else { throw failure }
      let update = group.update
      if job.type != "service" || update.healthCheck == "manual" {
        let now = call.system.now()
        if try passesChecks(allocation, client) {
          if now - lastFailure >= update.minHealthyTime ?? Self.healthyTimeMin.nanoseconds { return }
        } else {
          lastFailure = now
          if now - began > update.healthyDeadline ?? Self.healthyDeadline.nanoseconds { throw failure }
        }
      }
      call.system.pause(1000)
    }
  }

  /// The defaults of an `update` block, for a group that has none.
  private static let healthyTimeMin = Interval.seconds(10)
  private static let healthyDeadline = RestartHealthMonitor.healthyDeadline

  /// Asks the node for the latest results of Nomad checks. Consul checks are only visible in `FailingChecks`.
  private func passesChecks(_ allocation: AllocationView, _ client: APIClient) throws(ClientError) -> Bool {
    // An "unready" check has `on_update = "ignore"`, so its failure does not count.
    guard allocation.clientStatus == "running",
      allocation.failingChecks.allSatisfy({ $0.kind == "unready" })
    else { return false }
    let results = try client.get("/v1/client/allocation/\(allocation.id.percentEncoded())/checks")
    let checks = (results.object?.members ?? []).map { CheckResultView(json: $0.value) }
    return checks.allSatisfy { $0.mode == "readiness" || $0.status == "success" }
  }

  /// Stop waiting for a replacement after this many one-second polls with an ended allocation and no pending
  /// evaluation.
  private static let idlePollsMax = 10

  /// Waits for the allocation that replaces a stopped one.
  private func replacement(of name: String, after index: UInt64) throws(ClientError) -> String {
    var idlePolls = 0
    while true {
      let stopped = try match.client.get("/v1/allocation/\(name.percentEncoded())", as: AllocationView.self)
      let next = stopped.nextAllocation
      if !next.isEmpty { return next }
      let evaluations = try match.client.list(match.path + "/evaluations", of: EvaluationView.self)
      let isBlocked = evaluations.contains {
        $0.status == "blocked" && $0.createIndex > index
      }
      // If a system job's node is ineligible, no blocked evaluation shows that, so idle polls are counted too.
      let hasEnded = !["running", "pending"].contains(stopped.clientStatus)
      idlePolls = hasEnded && !evaluations.contains { $0.status == "pending" } ? idlePolls + 1 : 0
      if isBlocked || idlePolls > Self.idlePollsMax {
        throw ClientError(text: "its replacement could not be placed")
      }
      call.system.pause(1000)
    }
  }

  // MARK: Prompts

  /// Returns false when the user wants to stop here. Answering with a duration stops further prompts.
  private func waitBetweenBatches(_ wait: inout Interval?) -> Bool {
    if let wait {
      call.system.pause(Int(clamping: wait.nanoseconds / 1_000_000))
      return true
    }
    let answer = promptUser("Proceed with the next batch? [Y/n/<wait duration>]")
    wait = GoDuration.parse(answer)
    return wait != nil || Self.yesAnswers.contains(answer)
  }

  private func shouldContinue() -> Bool {
    if call.flags.string(.onError) == "fail" || call.flags.bool(.yes) { return false }
    return Self.yesAnswers.contains(promptUser("Proceed with the next batch despite errors? [Y/n]"))
  }

  private static let yesAnswers = ["", "y", "yes"]

  private func promptUser(_ prompt: String) -> String {
    call.console.print(call.console.styled("==> \(time): \(prompt)", .bold), terminator: " ")
    return call.console.input()?.lowercased() ?? "n"
  }
}
