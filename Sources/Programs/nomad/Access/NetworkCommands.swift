import Base
import Flags
import HTTP
import Wire
import Workload

/// `nomad network`: edits the variable that holds the `SeparationSettings`.
enum NetworkCommands {
  private static let variable = "nomadd/" + SeparationSettings.path
  private static let attemptsMax = 5

  static var all: [Subcommand] {
    let own = "\nNeeds a management token. Not in HashiCorp's Nomad CLI."
    let usage = "[options] <job> <metadata|hosts|jobs|root>..."
    return [
      Subcommand(
        words: ["network", "status"], synopsis: "Show whether jobs are separated", usage: "[options]",
        help: "Shows whether the region is closed, and what has been opened to single jobs." + own,
        options: [JobCommands.json]
      ) { call in setClosed(nil, call) },
      Subcommand(
        words: ["network", "close"], synopsis: "Separate namespaces, closed jobs and hosts", usage: "[options]",
        help: "Makes the nodes of the private network refuse the connections that nobody has allowed,\n"
          + "including those that are open now. 'nomad status' then names what is refused." + own
      ) { call in setClosed(true, call) },
      Subcommand(
        words: ["network", "open"], synopsis: "Let every task reach everything", usage: "[options]",
        help: "Ends all separation, also that of closed jobs." + own
      ) { call in setClosed(false, call) },
      Subcommand(
        words: ["network", "allow"], synopsis: "Open more of the network to one job", usage: usage,
        help: "Lets the job with this ID reach the cloud's metadata service, the ports of hosts, or all\n"
          + "jobs. With root, a tenant's job may use raw_exec, privileged and load, and so control its\n"
          + "node. Whoever may submit jobs in its namespace can use that." + own
      ) { call in setPrivileges(true, call) },
      Subcommand(
        words: ["network", "revoke"], synopsis: "Take back what was opened to a job", usage: usage,
        help: "Undoes 'nomad network allow'." + own
      ) { call in setPrivileges(false, call) },
    ]
  }

  /// Nil only shows the settings.
  private static func setClosed(_ isClosed: Bool?, _ call: Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error \(isClosed == nil ? "reading" : "changing") the network's settings") {
      guard let isClosed else { return show(try read(client).settings, call) }
      return show(try update(client) { $0.isClosed = isClosed }, call)
    }
  }

  private static func setPrivileges(_ isGiven: Bool, _ call: Invocation) -> Int32 {
    let privileges = call.arguments.dropFirst().compactMap(NetworkPrivilege.init)
    guard let id = call.arguments.first, !id.isEmpty, !privileges.isEmpty, privileges.count == call.arguments.count - 1
    else { return call.failWithUsage("This command takes a job, and one or more of: metadata, hosts, jobs, root") }
    guard let client = call.client() else { return 1 }
    guard client.namespace != "*", id != "*" else { return call.fail("Name one job in one namespace, without *.") }
    let job = JobKey(namespace: client.namespace.isEmpty ? "default" : client.namespace, id: id)
    let name = "job \(id.quoted) in the namespace \(job.namespace.quoted)"
    return call.attempt("Error changing the network's settings") {
      var former: Set<NetworkPrivilege> = []
      let settings = try update(client) { settings in
        former = settings.privileges(of: job)
        for privilege in privileges { settings.set(privilege, of: job, to: isGiven) }
      }
      if isGiven, try client.sendUnchecked("GET", "/v1/job/" + id.percentEncoded(), []).status == 404 {
        call.console.error("Warning: there is no \(name) yet.")
      } else if !isGiven, former.isDisjoint(with: privileges) {
        call.console.error("Warning: that was not open to the \(name).")
      }
      return show(settings, call)
    }
  }

  private static func show(_ settings: SeparationSettings, _ call: Invocation) -> Int32 {
    if call.wantsJSONOrTemplate {
      let jobs: [JSONValue] = settings.jobs.sorted().map { job in
        let reaches = settings.privileges(of: job).map(\.rawValue).sorted().map(JSONValue.string)
        return ["Job": .string(job.id), "Namespace": .string(job.namespace), "AlsoReaches": .array(reaches)]
      }
      let tenants = JSONValue.array(settings.tenants.map(JSONValue.string))
      return call.printJSONOrTemplate(["Closed": .bool(settings.isClosed), "Tenants": tenants, "Jobs": .array(jobs)])
    }
    call.console.print(
      settings.isClosed
        ? "The cluster is closed. That holds for tasks with an address in the private network."
        : "The cluster is open: every task reaches every job, the hosts and the metadata service.")
    if !settings.tenants.isEmpty { call.console.print("Tenants: " + settings.tenants.joined(separator: ", ")) }
    let rows = settings.jobs.sorted().map { job in
      [job.id, job.namespace, settings.privileges(of: job).map(\.rawValue).sorted().joined(separator: ", ")]
    }
    if !rows.isEmpty { call.console.print("\n" + table([["Job", "Namespace", "Also Reaches"]] + rows)) }
    return 0
  }

  static func read(_ client: APIClient) throws -> (settings: SeparationSettings, index: String) {
    let response = try send("GET", client)
    if response.status == 404 { return (SeparationSettings(isClosed: false), "0") }
    guard response.status == 200 else { throw ClientError(response) }
    let stored = try client.json(response).as(VariableView.self)
    let items = (stored.items.json.object?.members ?? []).map { (name: $0.name, value: $0.value.string ?? "") }
    return (SeparationSettings(items: NameMap(items)), stored.modifyIndex)
  }

  private static func update(_ client: APIClient, _ change: (inout SeparationSettings) -> Void) throws
    -> SeparationSettings
  {
    for _ in 0..<attemptsMax {
      var (settings, index) = try read(client)
      change(&settings)
      let items = JSONObject(members: settings.items.map { .init(name: $0.name, value: .string($0.value)) })
      let body: RequestBody<VariableField> = [.path: .string(variable), .items: .object(items)]
      let response = try send("PUT", client, [("cas", index)], body: body.bytes)
      if response.status == 200 { return settings }
      guard response.status == 409 else { throw ClientError(response) }
    }
    throw ClientError(text: "somebody else keeps changing them; try again")
  }

  private static func send(_ method: String, _ client: APIClient, _ query: [Parameter] = [], body: [UInt8]? = nil)
    throws -> HTTPResponse
  {
    var client = client
    client.namespace = "default"
    return try client.sendUnchecked(method, "/v1/var/" + variable, query, body: body)
  }
}
