import Base
import Flags
import HTTP

/// `nomad alloc status`.
enum AllocationStatusCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["alloc", "status"], synopsis: "Show an allocation's tasks, usage and events",
      usage: "[options] <allocation>", help: "Shows an allocation: its tasks, addresses, checks and recent events.",
      options: [
        Option(.short, help: "Show only the last event of each task."),
        Option(.stats, help: "Show detailed resource statistics."), JobCommands.json, JobCommands.verbose,
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 || (call.arguments.isEmpty && call.wantsJSONOrTemplate) else {
      return call.failWithUsage(
        "Name one allocation, or list them all with -json or -t")
    }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying allocation") {
      guard let argument = call.arguments.first else {
        return call.printJSONOrTemplate(try client.get("/v1/allocations"))
      }
      let found = try AllocationLookup.matches(argument, client)
      guard let first = found.first else { return call.fail(AllocationLookup.notFoundMessage(argument)) }
      guard found.count == 1 else {
        let list = AllocationLookup.ambiguityMessage(found, argument, call)
        if AllocationLookup.isName(argument, of: found) { return call.fail(list) }
        // Nomad's CLI exits with 0 for an ambiguous prefix (recording 299 in Tests/Programs/Command/Corpus).
        call.console.print(list)
        return 0
      }
      let allocation = try AllocationLookup.fetchFull(first, client)
      if call.wantsJSONOrTemplate {
        return call.printJSONOrTemplate(allocation.json.without("SharedResources", "SigningKeyID"))
      }
      try AllocationStatusOutput(allocation: allocation, client: client, call: call).print()
      call.printUILink("View allocation details", page: "allocations/" + allocation.id, client)
      return 0
    }
  }
}

private struct AllocationStatusOutput {
  let allocation: AllocationView
  let client: APIClient
  let call: Invocation

  private var now: Int64 { call.system.now() }
  private var isVerbose: Bool { call.flags.bool(.verbose) }
  private var id: IDShortener { IDShortener(isVerbose: isVerbose) }
  private func age(_ time: Timestamp) -> String {
    isVerbose ? time.text : time.age(at: now)
  }

  func print() throws(ClientError) {
    if call.flags.bool(.short) { return printShortStatus() }
    call.console.print(keyValues(try summaryFields()))
    printAddresses()
    let path = "/v1/client/allocation/\(allocation.id.percentEncoded())"
    if let checks = try? client.get(path + "/checks") { self.printChecks(checks) } else { call.console.print("") }
    var stats: AllocationStatsView = .missing
    do throws(ClientError) {
      stats = try client.get(path + "/stats", as: AllocationStatsView.self)
    } catch {
      call.console.error("Couldn't retrieve stats: \(error.text)")
    }
    for task in tasks { print(task, stats.tasks[task.name] ?? .missing) }
    if isVerbose { printPlacementMetrics() }
  }

  // MARK: Fields

  private func summaryFields() throws(ClientError) -> [(key: String, value: String)] {
    var pairs = [
      ("ID", allocation.id), ("Eval ID", id(allocation.evalID)), ("Name", allocation.name),
      ("Node ID", id(allocation.nodeID)),
      ("Node Name", allocation.nodeName), ("Job ID", allocation.jobID),
      ("Job Version", "\(allocation.job.version)"), ("Client Status", allocation.clientStatus),
      ("Client Description", allocation.clientDescription), ("Desired Status", allocation.desiredStatus),
      ("Desired Description", allocation.desiredDescription), ("Created", age(allocation.createTime)),
      ("Modified", age(allocation.modifyTime)),
    ]
    if !allocation.deploymentID.isEmpty {
      let status = allocation.deploymentStatus
      pairs.append(("Deployment ID", id(allocation.deploymentID)))
      pairs.append(("Deployment Health", status.healthy.map { $0 ? "healthy" : "unhealthy" } ?? "unset"))
      if status.canary { pairs.append(("Canary", "true")) }
    }
    if let attempts = rescheduleAttempts { pairs.append(("Reschedule Attempts", attempts)) }
    let replacement = allocation.nextAllocation
    if !replacement.isEmpty {
      pairs.append(("Replacement Alloc ID", id(replacement)))
    } else if !allocation.followupEvalID.isEmpty {
      let path = "/v1/evaluation/\(allocation.followupEvalID.percentEncoded())"
      if let time = try client.get(path, [("related", "true")], as: EvaluationView.self).waitUntil,
        time.nanoseconds > now
      {
        pairs.append(("Reschedule Eligibility", time.age(at: now)))
      }
    }
    if isVerbose {
      let metrics = allocation.metrics
      pairs += [
        ("Evaluated Nodes", "\(metrics.nodesEvaluated)"), ("Filtered Nodes", "\(metrics.nodesFiltered)"),
        ("Exhausted Nodes", "\(metrics.nodesExhausted)"),
      ]
      pairs.append(("Allocation Time", GoDuration.text(Interval(nanoseconds: metrics.allocationTime))))
      pairs.append(("Failures", "\(metrics.coalescedFailures)"))
    }
    return pairs
  }

  /// Used and allowed reschedule attempts, such as `1/3`; `nil` if they are unlimited or there were none.
  private var rescheduleAttempts: String? {
    let group = allocation.job.taskGroups.first { $0.name == allocation.taskGroup }
    let events = allocation.rescheduleTracker.events
    guard let policy = group?.reschedulePolicy, !policy.unlimited, policy.attempts > 0, !events.isEmpty else {
      return nil
    }
    let start = now &- policy.interval
    return "\(events.filter { $0.rescheduleTime >= start }.count)/\(policy.attempts)"
  }

  private func printAddresses() {
    let shared = allocation.allocatedResources.shared
    let ports = shared.ports
    guard !ports.isEmpty, let network = shared.networks.first else { return }
    // The "Dynamic" column says "yes" for every port of the group's network, including reserved ones.
    let networkLabels = Set((network.dynamicPorts + network.reservedPorts).map { $0.label })
    let mode = network.mode
    let rows = ports.map { port in
      let label = port.label
      let host = port.hostIP
      let mappedPort = port.to
      return [
        "*" + label, networkLabels.contains(label) ? "yes" : "no",
        (host.contains(":") ? "[\(host)]" : host) + ":\(port.value)" + (mappedPort > 0 ? " -> \(mappedPort)" : ""),
      ]
    }
    call.console.print(
      "\nAllocation Addresses\(mode.isEmpty ? "" : " (mode = \"\(mode)\")"):\n"
        + table([["Label", "Dynamic", "Address"]] + rows))
  }

  private func printChecks(_ checks: JSONValue) {
    let all = checks.entries(of: CheckResultView.self).map(\.value)
    guard !all.isEmpty else { return }
    let rows = all.map { check in
      let task = check.task
      return [
        check.service, task.isEmpty ? "(group)" : task, check.check, check.mode,
        check.status,
      ]
    }
    let sorted = rows.sorted { $0.lexicographicallyPrecedes($1) }
    call.console.print(
      "\nNomad Service Checks:\n" + table([["Service", "Task", "Name", "Mode", "Status"]] + sorted))
  }

  // MARK: Tasks

  /// The tasks in display order: ephemeral lifecycle tasks first, then sidecars, then main tasks.
  private var tasks: [TaskView] {
    func rank(_ task: TaskView) -> Int {
      let lifecycle = task.lifecycle
      guard !lifecycle.isNull else { return 2 }
      return lifecycle.sidecar ? 1 : 0
    }
    return AllocationLookup.tasks(allocation).sorted {
      (rank($0), $0.name) < (rank($1), $1.name)
    }
  }

  private func lifecycle(_ task: TaskView) -> String {
    let lifecycle = task.lifecycle
    guard !lifecycle.isNull else { return "" }
    return lifecycle.hook + (lifecycle.sidecar ? " sidecar" : "")
  }

  private func state(_ task: TaskView) -> TaskStateView { allocation.taskStates[task.name] ?? .missing }

  private func printShortStatus() {
    call.console.print(
      keyValues([
        ("ID", allocation.id), ("Name", allocation.name), ("Created", age(allocation.createTime)),
        ("Modified", age(allocation.modifyTime)),
      ]))
    let rows = tasks.map { task in
      let state = state(task)
      let event = state.events.last ?? .missing
      let lifecycle = lifecycle(task)
      return [
        task.name, state.state, event.type, event.time.text,
        lifecycle.isEmpty ? "main" : lifecycle,
      ]
    }
    call.console.section("Tasks", table([["Name", "State", "Last Event", "Time", "Lifecycle"]] + rows))
  }

  private func print(_ task: TaskView, _ stats: AllocationStatsView) {
    let state = state(task)
    let name = task.name
    let lifecycle = lifecycle(task)
    call.console.print(
      "\nTask \"\(name)\"\(lifecycle.isEmpty ? "" : " (\(lifecycle))") is \"\(state.state)\"")
    printResources(name, stats)
    let volumes = task.volumeMounts
    if !volumes.isEmpty, state.startedAt != nil { self.printVolumes(volumes) }
    func time(_ timestamp: Timestamp?) -> String { timestamp?.text ?? "N/A" }
    call.console.print(
      "\nTask Events:\n"
        + keyValues([
          ("Started At", time(state.startedAt)), ("Finished At", time(state.finishedAt)),
          ("Total Restarts", "\(state.restarts)"), ("Last Restart", time(state.lastRestart)),
        ]))
    let events = state.events.reversed().map { event in
      [event.time.text, event.type, event.displayMessage]
    }
    call.console.print("\nRecent Events:\n" + table([["Time", "Type", "Description"]] + events))
  }

  private func printResources(_ name: String, _ stats: AllocationStatsView) {
    let resources = allocation.allocatedResources.tasks[name] ?? .missing
    let mebibyte: UInt64 = 1 << 20
    func size(_ mebibytes: UInt64) -> String {
      binarySize(mebibytes.multipliedReportingOverflow(by: mebibyte).partialValue)
    }
    var cpu = "\(resources.cpu.cpuShares) MHz"
    var memory = size(resources.memory.memoryMB)
    let usage = stats.resourceUsage
    if !usage.isNull {
      let ticks = usage.cpuStats.totalTicks
      // Ticks are MHz. The bound keeps an absurd value from trapping in the conversion to an integer.
      cpu = "\(Int64(ticks.magnitude < 1e15 ? ticks : 0))/" + cpu
      let counts = usage.memoryStats
      let resident = counts.rss
      let used = resident > 0 ? resident : counts.usage
      memory = binarySize(used) + "/" + memory
    }
    let disk = size(allocation.allocatedResources.shared.diskMB)
    let limit = resources.memory.memoryMaxMB
    let memories = [memory] + (limit > 0 ? ["Max: " + size(limit)] : [])
    let addresses = resources.networks.flatMap { network in
      (network.dynamicPorts + network.reservedPorts).map {
        "\($0.label): \(network.ip):\($0.value)"
      }
    }
    let columns = [["CPU", cpu], ["Memory"] + memories, ["Disk", disk], ["Addresses"] + addresses]
    let rows = (0...max(memories.count, addresses.count)).map { row in columns.map { row < $0.count ? $0[row] : "" } }
    call.console.print("Task Resources:\n" + table(rows, emptyCell: ""))
    let devices = resources.devices.flatMap { model in model.ids.map { [model.name, $0] } }
    if !devices.isEmpty { call.console.print("\nDevices:\n" + table([["Device", "ID"]] + devices)) }
    if call.flags.bool(.stats), !usage.isNull { printStatistics(usage) }
  }

  private func printStatistics(_ usage: ResourceUsageView) {
    let memory = usage.memoryStats
    // `measured` has the titles of the values that the driver reports. Without spaces, a title is the JSON key.
    let names = memory.measured
    if !names.isEmpty {
      let sizes = names.map { binarySize(memory.json[$0.replacing(" ", with: "")]?.unsigned ?? 0) }
      call.console.section("Memory Stats", table([names, sizes]))
    }
    let cpu = usage.cpuStats
    if cpu.isNull { return }
    let measured = cpu.measured
    let columns = measured.isEmpty ? ["Percent", "Throttled Periods", "Throttled Time"] : measured
    let cells = columns.map { name in
      let field = name.replacing(" ", with: "")
      if name.hasPrefix("Throttled") { return "\(cpu.json.integer(field))" }
      return cpu.json.percent(field)
    }
    call.console.section("CPU Stats", table([columns, cells]))
  }

  private func printVolumes(_ mounts: [VolumeMountView]) {
    let group = allocation.job.taskGroups.first { $0.name == allocation.taskGroup }
    for (type, title) in [("host", "Host"), ("csi", "CSI")] {
      let rows = mounts.compactMap { mount -> [String]? in
        guard let request = group?.volumes[mount.volume], request.type == type else { return nil }
        return [mount.volume, "\(request.readOnly || mount.readOnly)"]
      }
      if !rows.isEmpty { call.console.print("\n\(title) Volumes:\n" + table([["ID", "Read Only"]] + rows)) }
    }
  }

  private func printPlacementMetrics() {
    let metrics = PlacementMetrics(allocation.metrics)
    call.console.section("Placement Metrics")
    for reason in metrics.reasons { call.console.print("  * " + reason) }
    if !metrics.scores.isEmpty { call.console.print(table(metrics.scores)) }
  }
}
