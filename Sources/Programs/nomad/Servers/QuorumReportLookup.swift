import Base
import HTTP

/// Gets a quorum report through any agent. Only servers have one, and only about their own region.
enum QuorumReportLookup {
  private static let path = "/v1/operator/quorum"
  private static let maximumServersAsked = 3

  static func find(_ client: APIClient) throws(ClientError) -> JSONValue {
    var agent = client
    agent.region = ""
    var own: JSONValue?
    let response = try agent.sendAny("GET", path)
    if response.status == 200 {
      let report = try agent.json(response)
      if client.region.isEmpty { return report }
      own = report
    } else if response.status != 501 {
      throw ClientError(response)
    }
    let pool = try agent.get("/v1/agent/members")
    let region = client.region.isEmpty ? pool.text("ServerRegion") : client.region
    if let own, region == pool.text("ServerRegion") { return own }
    let servers = pool.rows("Members").filter { ServerCommands.tag($0, "region") == region }
    let alive = servers.filter { $0.text("Status") == "alive" }
    for server in alive.prefix(maximumServersAsked) {
      if let report = report(of: server, like: client) { return report }
    }
    throw ClientError(
      text: "\(alive.count) of the \(servers.count) known servers of region \(region) are alive, and none of them "
        + "answers over HTTP")
  }

  /// Servers do not announce their HTTP port. It is usually the one below RPC, so that is tried, without the token.
  private static func report(of server: JSONValue, like first: APIClient) -> JSONValue? {
    let host = server.text("Addr")
    var tls = first.tls
    tls.serverName = PeerIdentity.Role.server.name(in: ServerCommands.tag(server, "region"))
    guard let port = UInt16(ServerCommands.tag(server, "port")), port > 1, !first.address.isSocket,
      let address = try? Address("\(first.address.scheme)://\(host.contains(":") ? "[\(host)]" : host):\(port - 1)"),
      let report = try? APIClient(address: address, transport: first.transport, tls: tls).impatient.get(path)
    else { return nil }
    // The port may belong to an agent of another cluster.
    let id = ServerCommands.tag(server, "id")
    return report.rows("Servers").contains { $0.text("ID") == id } ? .some(report) : .none
  }
}
