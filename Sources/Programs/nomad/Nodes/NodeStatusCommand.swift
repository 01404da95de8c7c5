import Base
import Flags
import HTTP

/// `nomad node status`.
enum NodeStatusCommand {
  static func make(words: [String], isHidden: Bool = false) -> Subcommand {
    Subcommand(
      words: words, synopsis: "Display status information about nodes", usage: "[options] <node>",
      help: "Lists the client nodes, or shows one by its name, its ID or the beginning of that.",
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

  static let shortID = 8

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.misuse("This command takes either one or no arguments")
    }
    guard let client = call.client() else { return 1 }
    let length = call.flags.bool(.verbose) ? 36 : shortID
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
      return call.fail("-quiet cannot be used with -verbose or -json")
    }
    let response: HTTPResponse
    let nodes: [JSONValue]
    do throws(ClientError) {
      response = try client.send(
        "GET", "/v1/nodes", Paging.query(call) + (call.flags.bool(.os) ? [("os", "true")] : []))
      nodes = (try client.json(response).array ?? []).newestFirst
    } catch {
      return call.fail("Error querying node status: \(error.text)")
    }
    if call.wantsData {
      return call.printData(JSONValue.array(nodes).without("HostVolumes"))
    }
    guard !nodes.isEmpty else {
      if !call.flags.bool(.quiet) { call.console.print("No nodes registered") }
      return 0
    }
    if call.flags.bool(.quiet) {
      for node in nodes { call.console.print(node.text("ID")) }
      return 0
    }
    var rows = NodeLookup.rows(nodes, idLength: length, verbose: call.flags.bool(.verbose))
    func insert(_ title: String, at column: Int, _ value: (JSONValue) -> String) {
      for (row, cell) in ([title] + nodes.map(value)).enumerated() { rows[row].insert(cell, at: column) }
    }
    insert("Node Pool", at: 1) { $0.text("NodePool") }
    if call.flags.bool(.os) { insert("OS", at: 5) { $0["Attributes"]?.text("os.name") ?? "" } }
    if call.flags.bool(.allocs) {
      rows[0].append("Running Allocs")
      for (index, node) in nodes.enumerated() {
        do throws(ClientError) {
          rows[index + 1].append("\(try running(node.text("ID"), client))")
        } catch {
          return call.fail("Error querying node allocations: \(error.text)")
        }
      }
    }
    call.console.print(table(rows))
    Paging.printNext(response, call)
    call.hint("View and manage Nomad clients", page: "clients", client)
    return 0
  }

  private static func running(_ id: String, _ client: APIClient) throws(ClientError) -> Int {
    let allocations = try client.get("/v1/node/\(id.percentEncoded())/allocations").array ?? []
    return allocations.filter { $0.text("ClientStatus") == "running" }.count
  }

  // MARK: One node

  private static func show(_ id: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    let node: JSONValue
    do throws(ClientError) {
      node = try client.get("/v1/node/\(id.percentEncoded())")
    } catch {
      return call.fail("Error querying node info: \(error.text)")
    }
    if call.wantsData {
      return call.printData(
        node.without(
          "ComputedClass", "LastAllocUpdateIndex", "IdentitySigningKeyID", "HostVolumes.*.Name",
          "NodeResources.NodeNetworks", "NodeResources.Processors"))
    }
    let isVerbose = call.flags.bool(.verbose)
    let allocations: [JSONValue]
    do throws(ClientError) {
      allocations = try client.get("/v1/node/\(node.text("ID").percentEncoded())/allocations").array ?? []
    } catch {
      return call.fail("Error querying node allocations: \(error.text)")
    }
    var pairs = basics(node)
    if call.flags.bool(.short) {
      pairs.append(("Drivers", attributeDrivers(node).joined(separator: ",")))
      call.console.print(keyValues(pairs))
      list(allocations, call)
      return 0
    }
    var stats: JSONValue?
    do throws(ClientError) {
      stats = try client.get("/v1/client/stats", [("node_id", node.text("ID"))])
    } catch {
      call.console.print("")
      call.console.error("error fetching node stats: \(error.text)")
    }
    if let uptime = stats?["Uptime"]?.integer {
      pairs.append(("Uptime", GoDuration.text(.seconds(uptime))))
    }
    if !isVerbose {
      pairs.append(("Host Volumes", node.members("HostVolumes").map(\.name).joined(separator: ",")))
      pairs.append(("Host Networks", node.members("HostNetworks").map(\.name).joined(separator: ",")))
      pairs.append(("CSI Volumes", ""))
      pairs.append(("Driver Status", driverStatus(node)))
    }
    call.console.print(keyValues(pairs))
    let volumes = node.members("HostVolumes").map { [$0.name, "\($0.value.flag("ReadOnly"))", $0.value.text("Path")] }
    if isVerbose, !volumes.isEmpty {
      call.console.section("Host Volumes", table([["Name", "ReadOnly", "Source"]] + volumes))
    }
    if isVerbose { driverTable(node, call) }
    events(node, call, isVerbose: isVerbose)
    resources(node, stats, NodeUsage(of: allocations, client), call)
    if call.flags.bool(.stats), let stats { statistics(stats, call) }
    list(allocations, call)
    if isVerbose {
      section("Attributes", node.members("Attributes"), call)
      section("Meta", node.members("Meta"), call)
    }
    call.hint("View client details and metrics", page: "clients/" + id, client)
    return 0
  }

  private static func basics(_ node: JSONValue) -> [(key: String, value: String)] {
    [
      ("ID", node.text("ID")), ("Name", node.text("Name")),
      ("Node Pool", node.text("NodePool")), ("Class", node.text("NodeClass")),
      ("DC", node.text("Datacenter")), ("Drain", drain(node)), ("Eligibility", node.text("SchedulingEligibility")),
      ("Status", node.text("Status")),
      ("CSI Controllers", node.members("CSIControllerPlugins").map(\.name).joined(separator: ",")),
      ("CSI Drivers", node.members("CSINodePlugins").map(\.name).joined(separator: ",")),
    ]
  }

  private static func drain(_ node: JSONValue) -> String {
    guard let strategy = node["DrainStrategy"], !strategy.isNull else { return "false" }
    let deadline = strategy["Deadline"]?.integer ?? 0
    var text = "true; "
    if deadline < 0 {
      text += "force drain"
    } else if let force = strategy["ForceDeadline"]?.string {
      text += (unixSeconds(force).map(localTime) ?? force) + " deadline"
    } else {
      text += "no deadline"
    }
    return strategy.flag("IgnoreSystemJobs") ? text + "; ignoring system jobs" : text
  }

  private static func attributeDrivers(_ node: JSONValue) -> [String] {
    node.members("Attributes").compactMap { attribute in
      let parts = attribute.name.split(separator: ".")
      guard parts.count == 2, parts[0] == "driver", attribute.value.string == "1" else { return nil }
      return String(parts[1])
    }
  }

  private static func driverStatus(_ node: JSONValue) -> String {
    node.members("Drivers").filter { $0.value.flag("Detected") }
      .map { $0.name + ($0.value.flag("Healthy") ? "" : " (unhealthy)") }.joined(separator: ",")
  }

  private static func driverTable(_ node: JSONValue, _ call: Invocation) {
    call.console.section("Drivers")
    call.console.print(
      table(
        [["Driver", "Detected", "Healthy", "Message", "Time"]]
          + node.members("Drivers").map { driver in
            [
              driver.name, "\(driver.value.flag("Detected"))", "\(driver.value.flag("Healthy"))",
              driver.value.text("HealthDescription"), time(driver.value.text("UpdateTime")),
            ]
          }))
  }

  private static func time(_ text: String) -> String { unixSeconds(text).map(localTime) ?? text }

  private static func events(_ node: JSONValue, _ call: Invocation, isVerbose: Bool) {
    call.console.section("Node Events")
    let header = ["Time", "Subsystem", "Message"] + (isVerbose ? ["Details"] : [])
    let rows = node.rows("Events").reversed().map { event in
      [time(event.text("Timestamp")), event.text("Subsystem"), event.text("Message")]
        + (isVerbose
          ? [event.members("Details").map { "\($0.name) : \($0.value.string ?? "")" }.joined(separator: " ")] : [])
    }
    call.console.print(table([header] + rows))
  }

  private static func list(_ allocations: [JSONValue], _ call: Invocation) {
    let isVerbose = call.flags.bool(.verbose)
    let now = call.system.now()
    call.console.section("Allocations", allocationTable(allocations, isVerbose: isVerbose, now: now, namesNode: false))
  }

  private static func section(_ title: String, _ members: [JSONObject.Member], _ call: Invocation) {
    call.console.section(title)
    let pairs = members.map { (key: $0.name, value: $0.value.string ?? "") }
    if !pairs.isEmpty { call.console.print(keyValues(pairs)) }
  }

  // MARK: Resources

  private static func resources(_ node: JSONValue, _ stats: JSONValue?, _ use: NodeUsage, _ call: Invocation) {
    func total(_ section: String, _ field: String) -> UInt64 {
      let have = node["NodeResources"]?[section]?[field]?.unsigned ?? 0
      let reserved = node["ReservedResources"]?[section]?[field]?.unsigned ?? 0
      return have >= reserved ? have - reserved : 0
    }
    let mebibyte: UInt64 = 1 << 20
    let cpu = total("Cpu", "CpuShares")
    let memory = binarySize(total("Memory", "MemoryMB").multipliedReportingOverflow(by: mebibyte).partialValue)
    let disk = binarySize(total("Disk", "DiskMB").multipliedReportingOverflow(by: mebibyte).partialValue)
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
    let ticks = stats["CPUTicksConsumed"]?.number ?? 0
    let whole = node["NodeResources"]?["Cpu"]?["CpuShares"]?.unsigned ?? 0
    call.console.print(
      table([
        ["CPU", "Memory", "Disk"],
        [
          "\(ticks >= 0 && ticks < 1e15 ? Int64(ticks) : 0)/\(whole) MHz",
          size(stats["Memory"], "Used") + "/" + size(stats["Memory"], "Total"),
          size(stats["AllocDirStats"], "Used") + "/" + size(stats["AllocDirStats"], "Size"),
        ],
      ]))
  }

  private static func size(_ value: JSONValue?, _ name: String) -> String {
    binarySize(value?[name]?.unsigned ?? 0)
  }

  private static func statistics(_ stats: JSONValue, _ call: Invocation) {
    call.console.section("CPU Stats")
    for core in stats.rows("CPU") {
      call.console.print(
        keyValues([
          ("CPU", core.text("CPU")), ("User", core.percent("User")), ("System", core.percent("System")),
          ("Idle", core.percent("Idle")),
        ]))
    }
    call.console.section("Memory Stats")
    call.console.print(
      keyValues(["Total", "Available", "Used", "Free"].map { ($0, size(stats["Memory"], $0)) }))
    call.console.section("Disk Stats")
    for disk in stats.rows("DiskStats") {
      call.console.print(
        keyValues([
          ("Device", disk.text("Device")), ("MountPoint", disk.text("Mountpoint")), ("Size", size(disk, "Size")),
          ("Used", size(disk, "Used")), ("Available", size(disk, "Available")),
          ("Used Percent", disk.percent("UsedPercent")), ("Inodes Percent", disk.percent("InodesUsedPercent")),
        ]))
    }
  }
}
