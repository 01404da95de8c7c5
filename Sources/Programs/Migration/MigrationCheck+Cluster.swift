import APIClient
import Base
import Configuration
import JSON

/// Reads a running Nomad, with GET requests alone.
extension MigrationCheck {
  /// Reads the settings of each of these agents, and the region's objects through the first.
  mutating func read(cluster clients: [APIClient]) throws {
    guard let client = clients.first else { return }
    var nodesRead: Set<String> = []
    for each in clients {
      nodesRead.insert(try readAgent(each))
      access.add(host: each.address.host)
    }
    if agents.contains(where: \.configuration.acl.isEnabled) {
      // Lists silently leave out what a token may not see.
      guard try client.get("/v1/acl/token/self").text("Type") == "management" else {
        throw ClientError(text: "this token may not see everything", status: 403)
      }
      for name in try rows("/v1/acl/auth-methods", client).map({ $0.text("Name") }) {
        checkAuthMethod("auth method \(name)", try client.get("/v1/acl/auth-method/" + name.percentEncoded()).text())
        report.add(.works, "auth method \(name)", "Logins")
      }
    }
    let region = agents.first?.configuration.region
    for other in try rows("/v1/regions", client).compactMap(\.string) where other != region {
      report.add(.differs, "region \(other)", "Each region moves by itself; run this check there too")
    }
    for node in try rows("/v1/nodes", client) where node.text("Status") != "down" {
      access.add(host: node.text("Address"))
      try readNode(client.get("/v1/node/" + node.text("ID").percentEncoded()), client, known: nodesRead)
    }
    for stub in try rows("/v1/jobs", client) where stub.text("ParentID").isEmpty && !stub.flag("Stop") {
      let job = try client.get("/v1/job/" + stub.text("ID").percentEncoded(), [("namespace", stub.text("Namespace"))])
      access.read(job.text())
      jobs.append(FoundJob(subject: "job \(stub.text("Namespace"))/\(stub.text("ID"))", posted: job.object ?? [:]))
    }
    for volume in try rows("/v1/volumes?type=csi", client) {
      // A volume has modes only while it is in use.
      let modes = ["AccessMode", "AttachmentMode"].map { volume.text($0).isEmpty ? nil : volume.text($0) }
      addVolume(
        "volume \(volume.text("Namespace"))/\(volume.text("ID"))", type: "csi", access: modes[0], attachment: modes[1])
    }
  }

  private func rows(_ path: String, _ client: APIClient) throws -> [JSONValue] {
    try client.get(path, [("namespace", "*")]).array ?? []
  }

  /// Returns the ID of the agent's node, which is empty without a client.
  private mutating func readAgent(_ client: APIClient) throws -> String {
    let own = try client.get("/v1/agent/self")
    let subject = client.address.text
    guard let shown = own["config"] else { throw ClientError(text: "\(subject) does not answer like a Nomad agent") }
    let text = AgentConfiguration.file(fromShown: shown).text()
    access.read(text)
    // The warnings would mostly be about defaults that nobody has written.
    _ = checkAgent(subject, [try Block(parsing: Array(text.utf8), path: subject)])
    report.add(.works, subject, "Agent configuration")
    return own["stats"]?["client"]?.text("node_id") ?? ""
  }

  private mutating func readNode(_ node: JSONValue, _ client: APIClient, known: Set<String>) throws {
    let url = "\(node.flag("TLSEnabled") ? "https" : "http")://\(node.text("HTTPAddr"))"
    let subject = "node \(node.text("Name")) at \(url)"
    guard node["Attributes"]?.text("kernel.name") == "linux" else {
      return report.add(.blocks, subject, "nomadd runs only on Linux; this node can stay a Nomad client")
    }
    if IntendedDifference.armArchitecture.matches(node["Attributes"]?.text("cpu.arch") ?? "") {
      report.add(.arm, subject)
    }
    guard !known.contains(node.text("ID")), !settingsFiles.contains(where: \.hasRole) else { return }
    do {
      // A node chooses its own address, so it gets no token unless the operator names it.
      var direct = APIClient(address: try Address(url), transport: client.transport, tls: client.tls).withShortTimeouts
      direct.tls.serverName = "client.\(agents.first?.configuration.region ?? "global").nomad"
      _ = try readAgent(direct)
    } catch {
      report.add(.unchecked, subject, "Its settings cannot be read; name it with --address, or add their folder")
    }
  }
}
