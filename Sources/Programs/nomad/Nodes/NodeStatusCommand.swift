import Base
import Flags
import HTTP

/// `nomad node status`.
enum NodeStatusCommand {
  static func make(words: [String], isHidden: Bool = false) -> Subcommand {
    Subcommand(
      words: words, synopsis: "List nodes, or show how one is doing", usage: "[options] <node>",
      help: "Lists the client nodes, or shows one by its name, its ID or an ID prefix.",
      options: [
        Option(.localNode, help: "Show the local node."),
        Option(.short, help: "Show a shorter summary of a single node."),
        Option(.verbose, help: "Show full IDs and all details."),
        Option(.stats, help: "Show detailed resource statistics."),
        Option(.allocs, help: "Show the number of running allocations in the list."),
        Option(.quiet, help: "Print IDs only."),
        Option(.os, help: "Show the operating system in the list."),
        Option(.json, help: "Print the node or nodes as JSON."),
      ] + Paging.options, isHidden: isHidden, canonicalName: "node status", run: run)
  }

  static let shortIDLength = 8

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.failWithUsage("Name at most one node")
    }
    guard let client = call.client() else { return 1 }
    let length = call.flags.bool(.verbose) ? 36 : shortIDLength
    var prefix = call.arguments.first
    if call.flags.bool(.localNode) {
      guard case .found(let id) = NodeLookup.local(client, call, failure: "Error querying agent info") else { return 1 }
      prefix = id
    }
    guard let prefix else { return list(client, call, length: length) }
    let found = NodeLookup.find(
      prefix, noun: "prefix", length: length, failure: "Error querying node info", client, call)
    guard case .found(let id) = found else { return 1 }
    return show(id, client, call)
  }

  // MARK: List

  private static func list(_ client: APIClient, _ call: Invocation, length: Int) -> Int32 {
    if call.flags.bool(.quiet), call.flags.bool(.verbose) || call.flags.bool(.json) {
      return call.fail("Leave out -verbose and -json to use -quiet")
    }
    let response: HTTPResponse
    let nodes: [NodeView]
    do throws(ClientError) {
      response = try client.send(
        "GET", "/v1/nodes", Paging.query(call) + (call.flags.bool(.os) ? [("os", "true")] : []))
      nodes = try client.json(response).list(of: NodeView.self).newestFirst
    } catch {
      return call.fail("Error querying node status: \(error.text)")
    }
    if call.wantsJSONOrTemplate {
      return call.printJSONOrTemplate(nodes.json.without("HostVolumes"))
    }
    guard !nodes.isEmpty else {
      if !call.flags.bool(.quiet) { call.console.print("No nodes registered") }
      return 0
    }
    if call.flags.bool(.quiet) {
      for node in nodes { call.console.print(node.id) }
      return 0
    }
    var rows = NodeLookup.rows(nodes, idLength: length, verbose: call.flags.bool(.verbose))
    func insert(_ title: String, at column: Int, _ value: (NodeView) -> String) {
      for (row, cell) in ([title] + nodes.map(value)).enumerated() { rows[row].insert(cell, at: column) }
    }
    insert("Node Pool", at: 1) { $0.nodePool }
    if nodes.contains(where: { !$0.nomaddVersion.isEmpty }) { insert("nomadd", at: 5) { $0.nomaddVersion } }
    if call.flags.bool(.os) { insert("OS", at: 5) { $0.attributes.json.text("os.name") } }
    if call.flags.bool(.allocs) {
      rows[0].append("Running Allocs")
      for (index, node) in nodes.enumerated() {
        do throws(ClientError) {
          rows[index + 1].append("\(try runningCount(node.id, client))")
        } catch {
          return call.fail("Error querying node allocations: \(error.text)")
        }
      }
    }
    call.console.print(table(rows))
    Paging.printNext(response, call)
    call.printUILink("View and manage Nomad clients", page: "clients", client)
    return 0
  }

  private static func runningCount(_ id: String, _ client: APIClient) throws(ClientError) -> Int {
    let allocations = try client.list("/v1/node/\(id.percentEncoded())/allocations", of: AllocationView.self)
    return allocations.filter { $0.clientStatus == "running" }.count
  }

  // MARK: One node

  private static func show(_ id: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    let node: NodeView
    do throws(ClientError) {
      node = try client.get("/v1/node/\(id.percentEncoded())", as: NodeView.self)
    } catch {
      return call.fail("Error querying node info: \(error.text)")
    }
    if call.wantsJSONOrTemplate {
      return call.printJSONOrTemplate(
        node.json.without(
          "ComputedClass", "LastAllocUpdateIndex", "IdentitySigningKeyID", "HostVolumes.*.Name",
          "NodeResources.NodeNetworks", "NodeResources.Processors"))
    }
    let isVerbose = call.flags.bool(.verbose)
    let allocations: [AllocationView]
    do throws(ClientError) {
      allocations = try client.list("/v1/node/\(node.id.percentEncoded())/allocations", of: AllocationView.self)
    } catch {
      return call.fail("Error querying node allocations: \(error.text)")
    }
    var pairs = summaryFields(node)
    if call.flags.bool(.short) {
      pairs.append(("Drivers", attributeDrivers(node).joined(separator: ",")))
      call.console.print(keyValues(pairs))
      list(allocations, call)
      return 0
    }
    var stats: HostStatsView?
    do throws(ClientError) {
      stats = try client.get("/v1/client/stats", [("node_id", node.id)], as: HostStatsView.self)
    } catch {
      call.console.print("")
      call.console.error("error fetching node stats: \(error.text)")
    }
    if let uptime = stats?.uptime {
      pairs.append(("Uptime", GoDuration.text(.seconds(uptime))))
    }
    if !isVerbose {
      pairs.append(("Host Volumes", node.hostVolumes.map(\.name).joined(separator: ",")))
      pairs.append(("Host Networks", node.hostNetworks.map(\.name).joined(separator: ",")))
      // A token that may read the node need not be allowed to list volumes.
      let mounted = node.csiNodePlugins.isEmpty ? [] : try? VolumeKind.csi.list(client, [("node_id", node.id)])
      pairs.append(("CSI Volumes", mounted?.map(\.name).joined(separator: ",") ?? "<unknown>"))
      pairs.append(("Driver Status", driverStatus(node)))
    }
    call.console.print(keyValues(pairs))
    let volumes = node.hostVolumes.map { [$0.name, "\($0.value.readOnly)", $0.value.path] }
    if isVerbose, !volumes.isEmpty {
      call.console.section("Host Volumes", table([["Name", "ReadOnly", "Source"]] + volumes))
    }
    if isVerbose { printDrivers(node, call) }
    printEvents(node, call, isVerbose: isVerbose)
    printResources(node, stats, NodeUsage(of: allocations, client), call)
    if let devices = DeviceTable.text(of: node, allocations) { call.console.section("Devices", devices) }
    if call.flags.bool(.stats), let stats { printStatistics(stats, call) }
    list(allocations, call)
    if isVerbose {
      section("Attributes", node.attributes, call)
      section("Meta", node.meta, call)
    }
    call.printUILink("View client details and metrics", page: "clients/" + id, client)
    return 0
  }

  private static func summaryFields(_ node: NodeView) -> [(key: String, value: String)] {
    [
      ("ID", node.id), ("Name", node.name),
      ("Node Pool", node.nodePool), ("Class", node.nodeClass),
      ("DC", node.datacenter), ("Drain", drainText(node)), ("Eligibility", node.schedulingEligibility),
      ("Status", node.status),
      ("CSI Controllers", node.csiControllerPlugins.map(\.name).joined(separator: ",")),
      ("CSI Drivers", node.csiNodePlugins.map(\.name).joined(separator: ",")),
    ]
  }

  private static func drainText(_ node: NodeView) -> String {
    let strategy = node.drainStrategy
    guard !strategy.isNull else { return "false" }
    let deadline = strategy.deadline
    var text = "true; "
    if deadline < 0 {
      text += "force drain"
    } else if let force = strategy.forceDeadline {
      text += (unixSeconds(force).map(localTime) ?? force) + " deadline"
    } else {
      text += "no deadline"
    }
    return strategy.ignoreSystemJobs ? text + "; ignoring system jobs" : text
  }

  /// The drivers for which the node has the attribute `driver.<name> = 1`.
  private static func attributeDrivers(_ node: NodeView) -> [String] {
    node.attributes.compactMap { attribute in
      let parts = attribute.name.split(separator: ".")
      guard parts.count == 2, parts[0] == "driver", attribute.value.string == "1" else { return nil }
      return String(parts[1])
    }
  }

  private static func driverStatus(_ node: NodeView) -> String {
    node.drivers.filter { $0.value.detected }
      .map { $0.name + ($0.value.healthy ? "" : " (unhealthy)") }.joined(separator: ",")
  }

  private static func printDrivers(_ node: NodeView, _ call: Invocation) {
    call.console.section("Drivers")
    call.console.print(
      table(
        [["Driver", "Detected", "Healthy", "Message", "Time"]]
          + node.drivers.map { driver in
            [
              driver.name, "\(driver.value.detected)", "\(driver.value.healthy)",
              driver.value.healthDescription, time(driver.value.updateTime),
            ]
          }))
  }

  private static func time(_ text: String) -> String { unixSeconds(text).map(localTime) ?? text }

  private static func printEvents(_ node: NodeView, _ call: Invocation, isVerbose: Bool) {
    call.console.section("Node Events")
    let header = ["Time", "Subsystem", "Message"] + (isVerbose ? ["Details"] : [])
    let rows = node.events.reversed().map { event in
      [time(event.timestamp), event.subsystem, event.message]
        + (isVerbose
          ? [event.details.map { "\($0.name) : \($0.value.string ?? "")" }.joined(separator: " ")] : [])
    }
    call.console.print(table([header] + rows))
  }

  private static func list(_ allocations: [AllocationView], _ call: Invocation) {
    let isVerbose = call.flags.bool(.verbose)
    let now = call.system.now()
    call.console.section("Allocations", allocationTable(allocations, isVerbose: isVerbose, now: now, namesNode: false))
  }

  private static func section(_ title: String, _ members: ViewMap<JSONValue>, _ call: Invocation) {
    call.console.section(title)
    let pairs = members.map { (key: $0.name, value: $0.value.string ?? "") }
    if !pairs.isEmpty { call.console.print(keyValues(pairs)) }
  }

  // MARK: Resources

  private static func printResources(_ node: NodeView, _ stats: HostStatsView?, _ use: NodeUsage, _ call: Invocation) {
    func allocatable(_ amount: KeyPath<ResourcesView, UInt64>) -> UInt64 {
      let capacity = node.nodeResources[keyPath: amount]
      let reserved = node.reservedResources[keyPath: amount]
      return capacity >= reserved ? capacity - reserved : 0
    }
    let mebibyte: UInt64 = 1 << 20
    let cpu = allocatable(\.cpu.cpuShares)
    let memory = binarySize(allocatable(\.memory.memoryMB).multipliedReportingOverflow(by: mebibyte).partialValue)
    let disk = binarySize(allocatable(\.disk.diskMB).multipliedReportingOverflow(by: mebibyte).partialValue)
    call.console.section("Allocated Resources")
    call.console.print(
      table([
        ["CPU", "Memory", "Disk", "Alloc Count"],
        [
          "\(use.allocated.cpu)/\(cpu) MHz", binarySize(use.allocated.memory) + "/" + memory,
          binarySize(use.allocated.disk) + "/" + disk, String(use.count),
        ],
      ]))
    guard let stats else {
      call.console.print("")
      return call.console.error("error fetching node stats: actual resource usage not present")
    }
    call.console.section("Allocation Resource Utilization")
    call.console.print(
      table([["CPU", "Memory"], ["\(use.used.cpu)/\(cpu) MHz", binarySize(use.used.memory) + "/" + memory]]))
    call.console.section("Host Resource Utilization")
    // Ticks are MHz. The bound below keeps an absurd value from trapping in the conversion to an integer.
    let ticks = stats.cpuTicksConsumed
    let hostMHz = node.nodeResources.cpu.cpuShares
    call.console.print(
      table([
        ["CPU", "Memory", "Disk"],
        [
          "\(ticks >= 0 && ticks < 1e15 ? Int64(ticks) : 0)/\(hostMHz) MHz",
          binarySize(stats.memory.used) + "/" + binarySize(stats.memory.total),
          binarySize(stats.allocDirStats.used) + "/" + binarySize(stats.allocDirStats.size),
        ],
      ]))
  }

  private static func printStatistics(_ stats: HostStatsView, _ call: Invocation) {
    call.console.section("CPU Stats")
    for core in stats.cpu {
      call.console.print(
        keyValues([
          ("CPU", core.cpu), ("User", core.user), ("System", core.system),
          ("Idle", core.idle),
        ]))
    }
    call.console.section("Memory Stats")
    call.console.print(
      keyValues([
        ("Total", binarySize(stats.memory.total)), ("Available", binarySize(stats.memory.available)),
        ("Used", binarySize(stats.memory.used)), ("Free", binarySize(stats.memory.free)),
      ]))
    call.console.section("Disk Stats")
    for disk in stats.diskStats {
      call.console.print(
        keyValues([
          ("Device", disk.device), ("MountPoint", disk.mountpoint), ("Size", binarySize(disk.size)),
          ("Used", binarySize(disk.used)), ("Available", binarySize(disk.available)),
          ("Used Percent", disk.usedPercent), ("Inodes Percent", disk.inodesUsedPercent),
        ]))
    }
  }
}
