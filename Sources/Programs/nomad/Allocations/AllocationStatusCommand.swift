import Base
import Flags
import HTTP

/// `nomad alloc status`.
enum AllocationStatusCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["alloc", "status"], synopsis: "Display allocation status information and metadata",
      usage: "[options] <allocation>", help: "Shows an allocation: its tasks, addresses, checks and recent events.",
      options: [
        Option(.short, help: "Show only the last event of each task."),
        Option(.stats, help: "Show detailed resource statistics."), JobCommands.json, JobCommands.verbose,
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 || (call.arguments.isEmpty && call.wantsData) else {
      return call.misuse(
        "This command takes one of the following argument conditions:\n * A single <allocation>\n"
          + " * No arguments, with output format specified")
    }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying allocation") {
      guard let argument = call.arguments.first else { return call.printData(try client.get("/v1/allocations")) }
      let found = try AllocationLookup.matches(argument, client)
      guard let first = found.first else { return call.fail(AllocationLookup.absence(argument)) }
      guard found.count == 1 else {
        let list = AllocationLookup.ambiguity(found, argument, call)
        if AllocationLookup.isName(argument, of: found) { return call.fail(list) }
        // Nomad's command counts the list for a prefix as a result.
        call.console.print(list)
        return 0
      }
      let allocation = try AllocationLookup.full(first, client)
      if call.wantsData { return call.printData(allocation.without("SharedResources", "SigningKeyID")) }
      try AllocationStatusOutput(allocation: allocation, client: client, call: call).print()
      call.hint("View allocation details", page: "allocations/" + allocation.text("ID"), client)
      return 0
    }
  }
}

private struct AllocationStatusOutput {
  let allocation: JSONValue
  let client: APIClient
  let call: Invocation

  private var now: Int64 { call.system.now() }
  private var isVerbose: Bool { call.flags.bool(.verbose) }
  private var id: IDLength { IDLength(isVerbose: isVerbose) }
  private func age(_ name: String) -> String {
    isVerbose ? allocation.unixTime(name).text : allocation.unixTime(name).age(at: now)
  }

  func print() throws(ClientError) {
    if call.flags.bool(.short) { return short() }
    call.console.print(keyValues(try basics()))
    addresses()
    let path = "/v1/client/allocation/\(allocation.text("ID").percentEncoded())"
    if let checks = try? client.get(path + "/checks") { self.checks(checks) } else { call.console.print("") }
    var stats: JSONValue = nil
    do throws(ClientError) {
      stats = try client.get(path + "/stats")
    } catch {
      call.console.error("Couldn't retrieve stats: \(error.text)")
    }
    for task in tasks { print(task, stats["Tasks"]?[task.text("Name")] ?? nil) }
    if isVerbose { metrics() }
  }

  // MARK: Fields

  private func basics() throws(ClientError) -> [(key: String, value: String)] {
    func text(_ name: String) -> String { allocation.text(name) }
    var pairs = [
      ("ID", text("ID")), ("Eval ID", id(text("EvalID"))), ("Name", text("Name")), ("Node ID", id(text("NodeID"))),
      ("Node Name", text("NodeName")), ("Job ID", text("JobID")),
      ("Job Version", "\(allocation["Job"]?.integer("Version") ?? 0)"), ("Client Status", text("ClientStatus")),
      ("Client Description", text("ClientDescription")), ("Desired Status", text("DesiredStatus")),
      ("Desired Description", text("DesiredDescription")), ("Created", age("CreateTime")),
      ("Modified", age("ModifyTime")),
    ]
    if !text("DeploymentID").isEmpty {
      let status = allocation["DeploymentStatus"] ?? nil
      pairs.append(("Deployment ID", id(text("DeploymentID"))))
      pairs.append(("Deployment Health", status["Healthy"]?.bool.map { $0 ? "healthy" : "unhealthy" } ?? "unset"))
      if status.flag("Canary") { pairs.append(("Canary", "true")) }
    }
    if let attempts = rescheduleAttempts { pairs.append(("Reschedule Attempts", attempts)) }
    let replacement = text("NextAllocation")
    if !replacement.isEmpty {
      pairs.append(("Replacement Alloc ID", id(replacement)))
    } else if !text("FollowupEvalID").isEmpty {
      let path = "/v1/evaluation/\(text("FollowupEvalID").percentEncoded())"
      if let time = try client.get(path, [("related", "true")]).timestamp("WaitUntil"), time.nanoseconds > now {
        pairs.append(("Reschedule Eligibility", time.age(at: now)))
      }
    }
    if isVerbose {
      let metrics = allocation["Metrics"] ?? nil
      pairs += [
        ("Evaluated Nodes", "NodesEvaluated"), ("Filtered Nodes", "NodesFiltered"),
        ("Exhausted Nodes", "NodesExhausted"),
      ].map { ($0, "\(metrics.integer($1))") }
      pairs.append(("Allocation Time", GoDuration.text(Interval(nanoseconds: metrics.integer("AllocationTime")))))
      pairs.append(("Failures", "\(metrics.integer("CoalescedFailures"))"))
    }
    return pairs
  }

  /// `1/3`, where the number of attempts is limited.
  private var rescheduleAttempts: String? {
    let group = allocation["Job"]?.rows("TaskGroups").first { $0.text("Name") == allocation.text("TaskGroup") }
    guard let policy = group?["ReschedulePolicy"], !policy.flag("Unlimited"), policy.integer("Attempts") > 0,
      let events = allocation["RescheduleTracker"]?.rows("Events"), !events.isEmpty
    else { return nil }
    let start = now &- policy.integer("Interval")
    return "\(events.filter { $0.integer("RescheduleTime") >= start }.count)/\(policy.integer("Attempts"))"
  }

  private func addresses() {
    let shared = allocation["AllocatedResources"]?["Shared"] ?? nil
    let ports = shared.rows("Ports")
    guard !ports.isEmpty, let network = shared.rows("Networks").first else { return }
    let dynamic = Set((network.rows("DynamicPorts") + network.rows("ReservedPorts")).map { $0.text("Label") })
    let mode = network.text("Mode")
    let rows = ports.map { port in
      let label = port.text("Label")
      let host = port.text("HostIP")
      let inner = port.integer("To")
      return [
        "*" + label, dynamic.contains(label) ? "yes" : "no",
        (host.contains(":") ? "[\(host)]" : host) + ":\(port.integer("Value"))" + (inner > 0 ? " -> \(inner)" : ""),
      ]
    }
    call.console.print(
      "\nAllocation Addresses\(mode.isEmpty ? "" : " (mode = \"\(mode)\")"):\n"
        + table([["Label", "Dynamic", "Address"]] + rows))
  }

  private func checks(_ checks: JSONValue) {
    let all = (checks.object?.sorted.members ?? []).map(\.value)
    guard !all.isEmpty else { return }
    let rows = all.map { check in
      let task = check.text("Task")
      return [
        check.text("Service"), task.isEmpty ? "(group)" : task, check.text("Check"), check.text("Mode"),
        check.text("Status"),
      ]
    }
    let sorted = rows.sorted { $0.lexicographicallyPrecedes($1) }
    call.console.print(
      "\nNomad Service Checks:\n" + table([["Service", "Task", "Name", "Mode", "Status"]] + sorted))
  }

  // MARK: Tasks

  /// Ephemeral lifecycle tasks first, then sidecars, then main tasks.
  private var tasks: [JSONValue] {
    func rank(_ task: JSONValue) -> Int {
      guard let lifecycle = task["Lifecycle"], !lifecycle.isNull else { return 2 }
      return lifecycle.flag("Sidecar") ? 1 : 0
    }
    return AllocationLookup.tasks(allocation).sorted {
      (rank($0), $0.text("Name")) < (rank($1), $1.text("Name"))
    }
  }

  private func lifecycle(_ task: JSONValue) -> String {
    guard let lifecycle = task["Lifecycle"], !lifecycle.isNull else { return "" }
    return lifecycle.text("Hook") + (lifecycle.flag("Sidecar") ? " sidecar" : "")
  }

  private func state(_ task: JSONValue) -> JSONValue { allocation["TaskStates"]?[task.text("Name")] ?? nil }

  private func short() {
    call.console.print(
      keyValues([
        ("ID", allocation.text("ID")), ("Name", allocation.text("Name")), ("Created", age("CreateTime")),
        ("Modified", age("ModifyTime")),
      ]))
    let rows = tasks.map { task in
      let state = state(task)
      let event = state.rows("Events").last ?? nil
      let lifecycle = lifecycle(task)
      return [
        task.text("Name"), state.text("State"), event.text("Type"), event.unixTime("Time").text,
        lifecycle.isEmpty ? "main" : lifecycle,
      ]
    }
    call.console.section("Tasks", table([["Name", "State", "Last Event", "Time", "Lifecycle"]] + rows))
  }

  private func print(_ task: JSONValue, _ stats: JSONValue) {
    let state = state(task)
    let name = task.text("Name")
    let lifecycle = lifecycle(task)
    call.console.print(
      "\nTask \"\(name)\"\(lifecycle.isEmpty ? "" : " (\(lifecycle))") is \"\(state.text("State"))\"")
    resources(name, stats)
    let volumes = task.rows("VolumeMounts")
    if !volumes.isEmpty, state.timestamp("StartedAt") != nil { self.volumes(volumes) }
    func time(_ name: String) -> String { state.timestamp(name)?.text ?? "N/A" }
    call.console.print(
      "\nTask Events:\n"
        + keyValues([
          ("Started At", time("StartedAt")), ("Finished At", time("FinishedAt")),
          ("Total Restarts", "\(state.integer("Restarts"))"), ("Last Restart", time("LastRestart")),
        ]))
    let events = state.rows("Events").reversed().map { event in
      [event.unixTime("Time").text, event.text("Type"), event.text("DisplayMessage")]
    }
    call.console.print("\nRecent Events:\n" + table([["Time", "Type", "Description"]] + events))
  }

  private func resources(_ name: String, _ stats: JSONValue) {
    let resources = allocation["AllocatedResources"]?["Tasks"]?[name] ?? nil
    let mebibyte: UInt64 = 1 << 20
    func size(_ value: JSONValue?) -> String {
      binarySize((value?.unsigned ?? 0).multipliedReportingOverflow(by: mebibyte).partialValue)
    }
    var cpu = "\(resources["Cpu"]?.integer("CpuShares") ?? 0) MHz"
    var memory = size(resources["Memory"]?["MemoryMB"])
    let usage = stats["ResourceUsage"] ?? nil
    if !usage.isNull {
      let ticks = usage["CpuStats"]?["TotalTicks"]?.number ?? 0
      cpu = "\(Int64(ticks.magnitude < 1e15 ? ticks : 0))/" + cpu
      let counts = usage["MemoryStats"] ?? nil
      let resident = counts["RSS"]?.unsigned ?? 0
      let used = resident > 0 ? resident : counts["Usage"]?.unsigned ?? 0
      memory = binarySize(used) + "/" + memory
    }
    let disk = size(allocation["AllocatedResources"]?["Shared"]?["DiskMB"])
    let limit = resources["Memory"]?["MemoryMaxMB"]
    let memories = [memory] + ((limit?.integer ?? 0) > 0 ? ["Max: " + size(limit)] : [])
    let addresses = resources.rows("Networks").flatMap { network in
      (network.rows("DynamicPorts") + network.rows("ReservedPorts")).map {
        "\($0.text("Label")): \(network.text("IP")):\($0.text("Value"))"
      }
    }
    let columns = [["CPU", cpu], ["Memory"] + memories, ["Disk", disk], ["Addresses"] + addresses]
    let rows = (0...max(memories.count, addresses.count)).map { row in columns.map { row < $0.count ? $0[row] : "" } }
    call.console.print("Task Resources:\n" + table(rows, emptyCell: ""))
    if call.flags.bool(.stats), !usage.isNull { statistics(usage) }
  }

  private func statistics(_ usage: JSONValue) {
    let memory = usage["MemoryStats"] ?? nil
    let names = memory.texts("Measured")
    if !names.isEmpty {
      let sizes = names.map { binarySize(memory[$0.replacing(" ", with: "")]?.unsigned ?? 0) }
      call.console.section("Memory Stats", table([names, sizes]))
    }
    let cpu = usage["CpuStats"] ?? nil
    if cpu.isNull { return }
    let measured = cpu.texts("Measured")
    let columns = measured.isEmpty ? ["Percent", "Throttled Periods", "Throttled Time"] : measured
    let cells = columns.map { name in
      let field = name.replacing(" ", with: "")
      if name.hasPrefix("Throttled") { return "\(cpu.integer(field))" }
      return cpu.percent(field)
    }
    call.console.section("CPU Stats", table([columns, cells]))
  }

  private func volumes(_ mounts: [JSONValue]) {
    let group = allocation["Job"]?.rows("TaskGroups").first { $0.text("Name") == allocation.text("TaskGroup") }
    let requests = group?["Volumes"] ?? nil
    let rows = mounts.compactMap { mount -> [String]? in
      guard let request = requests[mount.text("Volume")], request.text("Type") == "host" else { return nil }
      return [mount.text("Volume"), "\(request.flag("ReadOnly") || mount.flag("ReadOnly"))"]
    }
    if !rows.isEmpty { call.console.print("\nHost Volumes:\n" + table([["ID", "Read Only"]] + rows)) }
  }

  private func metrics() {
    let metrics = PlacementMetrics(allocation["Metrics"] ?? nil)
    call.console.section("Placement Metrics")
    for reason in metrics.reasons { call.console.print("  * " + reason) }
    if !metrics.scores.isEmpty { call.console.print(table(metrics.scores)) }
  }
}
