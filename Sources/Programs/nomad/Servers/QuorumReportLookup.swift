import Base
import HTTP

/// Gets a quorum report through any agent. Only servers have one, and only about their own region.
enum QuorumReportLookup {
  private static let path = "/v1/operator/quorum"
  private static let serversAskedMax = 3

  static func find(_ client: APIClient) throws(ClientError) -> QuorumReportView {
    var agent = client
    agent.region = ""
    var localReport: QuorumReportView?
    let response = try agent.sendUnchecked("GET", path)
    // A client agent answers 501. In that case, or for another region, the region's servers are asked directly.
    if response.status == 200 {
      let report = try agent.json(response).as(QuorumReportView.self)
      if client.region.isEmpty { return report }
      localReport = report
    } else if response.status != 501 {
      throw ClientError(response)
    }
    let pool = try agent.get("/v1/agent/members", as: MembersView.self)
    let region = client.region.isEmpty ? pool.serverRegion : client.region
    if let localReport, region == pool.serverRegion { return localReport }
    let servers = pool.members.filter { $0.tags.region == region }
    let alive = servers.filter { $0.status == "alive" }
    for server in alive.prefix(serversAskedMax) {
      if let report = report(of: server, like: client) { return report }
    }
    throw ClientError(
      text: "\(alive.count) of the \(servers.count) known servers of region \(region) are alive, and none of them "
        + "answers over HTTP")
  }

  /// Asks a server directly. Servers do not announce their HTTP port, so this tries the port below the RPC port, as
  /// with the defaults 4646 and 4647. The token is not sent, because another program may listen there.
  private static func report(of server: MemberView, like first: APIClient) -> QuorumReportView? {
    let host = server.address
    var first = first
    first.tls.serverName = PeerIdentity.Role.server.name(in: server.tags.region)
    guard let port = UInt16(server.tags.port), port > 1, !first.address.isSocket,
      let address = try? Address("\(first.address.scheme)://\(host.contains(":") ? "[\(host)]" : host):\(port - 1)"),
      let report = try? first.probe(at: address).get(path, as: QuorumReportView.self)
    else { return nil }
    // The port may belong to an agent of another cluster.
    let id = server.tags.id
    return report.servers.contains { $0.id == id } ? .some(report) : .none
  }
}
