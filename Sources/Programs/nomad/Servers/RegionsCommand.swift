import Base
import Flags
import HTTP

/// `nomad operator regions`: shows the state of all regions. Not in Nomad's CLI; it only uses requests that every Nomad
/// server answers.
enum RegionsCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["operator", "regions"], synopsis: "Show the regions with their servers, leaders and hosts",
      usage: "[options]",
      help: "Queries all regions known from gossip. Exits 1 if any has no leader or does not respond.\n"
        + "Age is the time since the answering server last heard from its leader.\nNot in HashiCorp's Nomad CLI.",
      options: [Option(.json, help: "Print the regions as JSON.")], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying regions") {
      let members = try client.get("/v1/agent/members", as: MembersView.self).members
      let listed = try client.get("/v1/regions").array?.compactMap(\.string) ?? []
      let present = members.filter { $0.status != "left" }.map { $0.tags.region }
      let regions = Set(listed + present)
      let rows = regions.sorted().map { region in self.region(region, members, client) }
      if call.wantsJSONOrTemplate {
        let code = call.printJSONOrTemplate(.array(rows.map { .object($0) }))
        if code != 0 { return code }
      } else {
        let fields = ["Region", "State", "Leader", "Servers", "Alive", "Nodes", "Age"]
        call.console.print(
          table([fields] + rows.map { row in fields.map { JSONValue.object(row).text($0) } }, emptyCell: "-"))
      }
      return rows.allSatisfy { JSONValue.object($0).text("State") == "ok" } ? 0 : 1
    }
  }

  private static func region(_ region: String, _ members: [MemberView], _ client: APIClient) -> JSONObject {
    let servers = members.filter { $0.tags.region == region && $0.status != "left" }
    var row = JSONObject()
    row["Region"] = .string(region)
    row["Servers"] = .integer(Int64(servers.count))
    row["Alive"] = .integer(Int64(servers.count { $0.status == "alive" }))
    do throws(ClientError) {
      let leader = try client.get("/v1/status/leader", [("region", region), ("stale", "")]).string ?? ""
      row["Leader"] = .string(leader)
      row["State"] = .string(leader.isEmpty ? "no leader" : "ok")
      let nodes = try client.sendUnchecked("GET", "/v1/nodes", [("region", region), ("stale", "")])
      if nodes.status == 200 {
        row["Nodes"] = .integer(Int64(try client.json(nodes).array?.count ?? 0))
        let contact = nodes.headers.first(named: "x-nomad-lastcontact") ?? ""
        row["Age"] = .string(contact.isEmpty ? "" : contact + "ms")
      }
    } catch {
      row["State"] = .string(error.code == .noPathToRegion ? "unreachable" : "does not answer")
    }
    return row
  }
}
