import Base
import Flags
import HTTP

/// `nomad server ...`.
enum ServerCommands {
  static var all: [Subcommand] {
    let members = Subcommand(
      words: ["server", "members"], synopsis: "List the servers, and which of them are alive", usage: "[options]",
      help: "Lists the servers of all regions that this agent knows from gossip.",
      options: [
        Option(.detailed, help: "Show the tags of each server."),
        Option(.verbose, help: "Show all columns, including Raft version and tags."),
        Option(.json, help: "Print the members as JSON."),
      ], run: members)
    let join = Subcommand(
      words: ["server", "join"], synopsis: "Introduce this server to others", usage: "[options] <addr> [<addr>...]",
      help: "Makes the server join the gossip pool of the servers at the given addresses.\n"
        + "One address of an existing cluster is enough.", run: join)
    let forceLeave = Subcommand(
      words: ["server", "force-leave"], synopsis: "Mark a failed server as gone", usage: "[options] <node>",
      help: "Marks a failed server as left, so that the leader removes it from Raft, and reports what\n"
        + "was done. Takes the server's name (<node>.<region> or <node>), ID or address. A live\n"
        + "server is not affected.",
      options: [Option(.prune, help: "Also remove the server from the member list immediately.")], run: forceLeave)
    let leave = LeaveCommand.make()
    let old = [
      members.deprecatedAlias("server-members"), join.alias("server-join"),
      forceLeave.deprecatedAlias("server-force-leave"),
    ]
    return [members, join, forceLeave, leave, RemoveCommand.make(), BootstrapCommand.make(), DetachCommand.make()] + old
  }

  private static func members(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    let answer: MembersView
    do throws(ClientError) {
      answer = try client.get("/v1/agent/members", as: MembersView.self)
    } catch {
      return call.fail("Error querying servers: \(error.text)")
    }
    let members = answer.members.sorted { sortKey($0).lexicographicallyPrecedes(sortKey($1)) }
    let (leaders, failures) = leaders(members, client)
    if call.wantsJSONOrTemplate {
      let code = call.printJSONOrTemplate(.array(members.map { withLeaderTag($0, leaders) }))
      if code != 0 { return code }
    } else if call.flags.bool(.verbose) {
      call.console.print(verboseTable(members, leaders))
    } else if call.flags.bool(.detailed) {
      call.console.print(detailedTable(members))
    } else {
      call.console.print(standardTable(members, leaders))
    }
    if !call.wantsJSONOrTemplate { call.printUILink("View and manage Nomad servers", page: "servers", client) }
    guard !failures.isEmpty else { return 0 }
    call.console.print("")
    let list = failures.map { "\t* \($0)\n" }.joined()
    let count = "\(failures.count) error\(failures.count == 1 ? "" : "s") occurred:\n"
    return call.fail("Error determining leaders: " + count + list + "\n")
  }

  private static func sortKey(_ member: MemberView) -> [String] {
    [member.tags.region, member.tags.datacenter, member.name]
  }

  /// Asks each region for its leader, unless all its members have left. Returns the leaders as `<region>/<RPC
  /// address>`, and an error message for each region that failed.
  private static func leaders(_ members: [MemberView], _ client: APIClient) -> (Set<String>, [String]) {
    var leaders: Set<String> = []
    var failures: [String] = []
    let regions = Set(members.filter { $0.status != "left" }.map { $0.tags.region })
    for region in regions.sorted() {
      do throws(ClientError) {
        let leader = try client.get("/v1/status/leader", [("region", region)])
        if let address = leader.string, !address.isEmpty { leaders.insert(region + "/" + address) }
      } catch {
        failures.append("Region \"\(region)\": \(error.text)")
      }
    }
    return (leaders, failures)
  }

  private static func isLeader(_ member: MemberView, _ leaders: Set<String>) -> Bool {
    let address = member.address
    let host = address.contains(":") ? "[\(address)]" : address
    return leaders.contains(member.tags.region + "/" + host + ":" + member.tags.port)
  }

  private static func standardTable(_ members: [MemberView], _ leaders: Set<String>) -> String {
    let header = ["Name", "Address", "Port", "Status", "Leader", "Raft Version", "Build", "Datacenter", "Region"]
    let rows: [[String]] = members.map {
      [
        $0.name, $0.address, $0.port, $0.status, "\(isLeader($0, leaders))",
        $0.tags.raftVersion, $0.tags.build, $0.tags.datacenter, $0.tags.region,
      ]
    }
    // The column comes last, so that scripts find Nomad's in their places.
    let versions = members.map(\.tags.nomaddVersion)
    guard versions.contains(where: { !$0.isEmpty }) else { return table([header] + rows, emptyCell: "") }
    return table(zip([header] + rows, ["nomadd"] + versions).map { $0 + [$1.isEmpty ? "-" : $1] }, emptyCell: "")
  }

  private static func tagList(_ member: MemberView) -> String {
    member.tags.json.entries(of: JSONValue.self).map { "\($0.name)=\($0.value.string ?? "")" }.joined(separator: ",")
  }

  private static func detailedTable(_ members: [MemberView]) -> String {
    table(
      [["Name", "Address", "Port", "Tags"]]
        + members.map { [$0.name, $0.address, $0.port, tagList($0)] }, emptyCell: "")
  }

  private static func verboseTable(_ members: [MemberView], _ leaders: Set<String>) -> String {
    let header = [
      "Name", "Address", "Port", "Status", "Leader", "Protocol", "Raft Version", "Build", "Datacenter", "Region",
      "Tags",
    ]
    return table(
      [header]
        + members.map {
          [
            $0.name, $0.address, $0.port, $0.status, "\(isLeader($0, leaders))",
            $0.protocolCur, $0.tags.raftVersion, $0.tags.build, $0.tags.datacenter, $0.tags.region,
            tagList($0),
          ]
        }, emptyCell: "")
  }

  private static func withLeaderTag(_ member: MemberView, _ leaders: Set<String>) -> JSONValue {
    guard var object = member.json.object, var tags = member.tags.json.object else { return member.json }
    tags["Leader"] = .string("\(isLeader(member, leaders))")
    object["Tags"] = .object(tags)
    return .object(object)
  }

  private static func join(_ call: inout Invocation) -> Int32 {
    guard !call.arguments.isEmpty else {
      return call.failWithUsage("One or more node addresses must be given as arguments")
    }
    guard let client = call.client() else { return 1 }
    do throws(ClientError) {
      let answer = try client.json(client.put("/v1/agent/join", call.arguments.map { ("address", $0) })).as(
        JoinReplyView.self)
      let error = answer.error
      if !error.isEmpty { return call.fail("Error joining: failed joining: \(error)") }
      let isOnlyAdmitted: Bool = answer.numJoined == "0" && !answer.warning.isEmpty
      call.console.print(isOnlyAdmitted ? answer.warning : "Joined \(answer.numJoined) servers successfully")
      return 0
    } catch {
      return call.fail("Error joining: failed joining: \(error.textForServerCommand)")
    }
  }

  private static func forceLeave(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <node>") }
    guard let client = call.client() else { return 1 }
    let name = call.arguments[0]
    var query: [Parameter] = [("node", name)]
    if call.flags.bool(.prune) { query.append(("prune", "1")) }
    // The member list is only used for the report; the command works without it.
    var members: [MemberView]?
    do throws(ClientError) { members = try client.get("/v1/agent/members", as: MembersView.self).members } catch {
      members = nil
    }
    return call.attempt("Error force-leaving server \(name)") {
      try client.put("/v1/agent/force-leave", query)
      if let members { report(name, members, client, call) }
      return 0
    }
  }

  private static func report(_ name: String, _ members: [MemberView], _ client: APIClient, _ call: Invocation) {
    guard let member = member(name, of: members) else {
      return call.console.error("No server has the name, ID or address \"\(name)\"; nothing was done")
    }
    let known = member.name
    switch member.status {
    case "alive":
      call.console.error(
        "\(known) is alive and was not changed; if it is meant to go for good, run 'nomad server leave' on it")
    case "left":
      call.console.print("\(known) had already left" + (call.flags.bool(.prune) ? "; removed from the list" : ""))
    case let status:
      let end = call.flags.bool(.prune) ? "removed from the list" : "marked as left"
      call.console.print("\(known) (\(status)) was \(end); \(raftOutcome(of: member, client))")
    }
  }

  /// Waits a few seconds for the leader of the member's region to remove it, and says what was seen.
  private static func raftOutcome(of member: MemberView, _ client: APIClient) -> String {
    do throws(ClientError) {
      for _ in 0..<50 {
        let path = "/v1/operator/raft/configuration"
        let peers = try client.get(path, [("region", member.tags.region)]).as(RaftConfigurationView.self).servers
        guard peers.contains(where: { $0.id == member.tags.id }) else { return "it is out of Raft" }
        sleepBriefly()
      }
      return "it is still in Raft, where 'nomad operator raft list-peers' shows it"
    } catch {
      return "whether it is still in Raft is not known: \(error.text)"
    }
  }

  /// Finds a member by its gossip name, its name without region, its ID, or one of its addresses.
  static func member(_ name: String, of members: [MemberView]) -> MemberView? {
    func names(_ member: MemberView) -> [String] {
      let address = member.address
      let host = address.contains(":") ? "[\(address)]" : address
      let full = member.name
      let region = "." + member.tags.region
      let short = full.hasSuffix(region) ? String(full.dropLast(region.count)) : full
      let addresses = ["\(host):\(member.port)", "\(host):\(member.tags.port)", address]
      return [full, short, member.tags.id] + addresses
    }
    // Match full names first, because one server's short name may be another's full name.
    return members.first { $0.name == name } ?? members.first { names($0).contains(name) }
  }
}
