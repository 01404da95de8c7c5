import Base
import Flags
import HTTP

/// `nomad acl invite` and `nomad acl accept`. An invitation is one string that holds the servers' addresses, the CA
/// certificates and an ACL token.
enum InvitationCommands {
  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["acl", "invite"], synopsis: "Give a person or a CI system access, as one string",
        usage: "[options] -policy <name> <token name>",
        help: "Creates a token, and prints it as an invitation, together with all servers' addresses and the CA. The "
          + "policies viewer, deployer and admin are created when they are first used; -namespace limits them.",
        options: [
          Option(.policy, .strings, "<name>", "viewer, deployer, admin or one of your own. May be repeated."),
          Option(.ttl, .string, "<duration>", "Let the token expire after this time."),
          Option(.global, help: "Create a token that is valid in all regions."),
          Option(
            .url, .strings, "<url>",
            "A server's URL, or ssh://user@host to go through. May be repeated. Default: the advertised addresses."),
          Option(.authMethod, .string, "<name>", "Instead of a policy and a name: everybody logs in by this method."),
          TokenCommands.force,
        ]
      ) { call in
        if call.flags.isGiven(.authMethod) {
          guard call.arguments.isEmpty, ![.policy, .ttl, .global].contains(where: call.flags.isGiven) else {
            return call.failWithUsage("The auth method decides the token's name, -policy, -ttl and -global; omit them")
          }
          return call.withClient(inviteToLogIn)
        }
        guard call.arguments.count == 1, !call.arguments[0].isEmpty else {
          return call.failWithUsage("This command takes one argument: the name of the person or the system")
        }
        guard call.flags.isGiven(.policy) else {
          return call.failWithUsage(
            "Specify the new user's permissions: -policy viewer, deployer, admin or a policy of your own")
        }
        return call.withClient(invite)
      },
      Subcommand(
        words: ["acl", "accept"], synopsis: "Accept an invitation and use its cluster by default",
        usage: "[options] [<invitation>]",
        help: "Verifies an invitation, and saves it in ~/.config/nomadd for all later commands. It is the argument, "
          + "standard input for -, or else \(Invitation.variable). With that variable set, commands need no 'accept'.",
        options: [
          Option(.name, .string, "<name>", "Save it under this name, beside other clusters."),
          Option(.address, .string, "<url>", "Reach its servers through ssh://user@host. Overrides NOMAD_ADDR."),
          ClusterCommands.force, Option(.forget, help: "Remove the saved invitation."),
        ], usesAPI: false
      ) { call in
        guard call.arguments.count <= (call.flags.bool(.forget) ? 0 : 1) else {
          return call.failWithUsage("This command takes one invitation, or -forget")
        }
        return ClusterCommands.withSaved(call) { saved in
          let name = call.flags.ifGiven(.name, call.flags.string) ?? SavedClusters.defaultName
          guard call.flags.bool(.forget) else { return try accept(as: name, into: saved, call) }
          try ClusterCommands.remove(name, from: saved, call)
          return 0
        }
      },
    ]
  }

  // MARK: Inviting

  private static func invite(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    // Create the token last, so that a failure leaves no unused token behind.
    let namespace = try PolicyResolver.namespace(of: call)
    var invitation = try invitationWithoutToken(call, client)
    try warnOfUnreachableURLs(of: invitation, call, client)
    var token = try TokenCommands.newToken(call)
    token[.name] = .string(call.arguments[0])
    let policies = try PolicyResolver(call: call, client: client).resolve()
    token[.policies] = .array(policies.map(JSONValue.string))
    let createdToken = try client.sendRequest("PUT", "/v1/acl/token", token.bytes, failing: "Error creating token").as(
      ACLTokenView.self)
    invitation.token = createdToken.secretID
    invitation.namespace = namespace ?? ""
    let note = """
      This invitation gives \(call.arguments[0].quoted) the policy \(policies.joined(separator: " and ")) at \
      \(invitation.route). Pass it on like a password.
      A person runs 'nomad acl accept -' and pastes it. For CI, put it into the variable \(Invitation.variable).
      To end it: nomad acl token delete \(createdToken.accessorID)

      """
    call.console.print(bytes: Array(note.utf8), to: .error)
    call.console.print(invitation.text)
    return 0
  }

  private static func inviteToLogIn(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    try call.refuseEmpty(.authMethod)
    guard !call.flags.isGiven(.namespace) else {
      throw ClientError(text: "-namespace would not limit these logins; the method's binding rules do that.")
    }
    var invitation = try invitationWithoutToken(call, client)
    try warnOfUnreachableURLs(of: invitation, call, client)
    invitation.authMethod = try LoginCommand.method(named: call.flags.string(.authMethod), client).name
    let note = """
      This invitation leads to \(invitation.route). It holds no token, so everybody can get the same one.
      A person runs 'nomad acl accept -', pastes it, and runs 'nomad login'.

      """
    call.console.print(bytes: Array(note.utf8), to: .error)
    call.console.print(invitation.text)
    return 0
  }

  /// An invitation without a token, to the server that `client` talks to.
  private static func invitationWithoutToken(_ call: Invocation, _ client: APIClient)
    throws(ClientError) -> Invitation
  {
    let isSecure = client.address.scheme == "https"
    guard client.tls.verifies || !isSecure else {
      throw ClientError(text: "An invitation needs the CA. Set NOMAD_CACERT or -ca-cert instead of -tls-skip-verify.")
    }
    let agent = try client.sendRequest("GET", "/v1/agent/self", failing: "Error querying the agent").as(AgentView.self)
      .config
    guard agent.server.enabled else {
      throw ClientError(
        text: "This agent is a client, which must not be sent tokens. Run the command against a server.")
    }
    // An invitation names no region, so its holder would present the token, and run jobs, in this server's region.
    guard client.region.isEmpty || client.region == agent.region else {
      throw ClientError(
        text: "An invitation from this server leads to the region \(agent.region.quoted). Run the command against a "
          + "server of \(client.region.quoted), or leave out -region and NOMAD_REGION.")
    }
    let advertised = "\(client.address.scheme)://\(agent.advertiseAddrs.http)"
    let given = call.flags.strings(.url).filter { !$0.isEmpty && !SSHDestination.isNamed(by: $0) }
    let ways = call.flags.strings(.url).filter(SSHDestination.isNamed)
    var urls: [String] = []
    for url in given.isEmpty ? [isLocal(client.address) ? advertised : client.address.text] : given {
      urls.append(try checked(url, call, client))
    }
    var invitation = Invitation(address: urls[0], token: "", fallbacks: Array(urls.dropFirst()))
    if !ways.isEmpty {
      invitation.ssh = try SSHDestination.text(of: ways.joined(separator: ","))
    } else if client.tunnel != nil, given.isEmpty {
      call.console.printHint("A recipient who also needs SSH adds -address ssh://USER@HOST to 'nomad acl accept'.")
    }
    if given.isEmpty {
      invitation.serverPort = try address(advertised).port
      invitation.add(peers: try client.sendRequest("GET", "/v1/status/peers", failing: "Error listing the servers"))
    }
    guard isSecure else { return invitation }
    if client.tls.credentials != nil { call.console.printHint("The invitation holds no client certificate.") }
    invitation.authorities = client.tls.authorities ?? []
    invitation.serverName = client.tls.serverName
    // Prefer to verify the name `server.<region>.nomad`, so that a client agent cannot pose as a server. Try a request
    // first, because the address may be that of a proxy whose certificate lacks this name.
    var probe = client
    probe.tls.serverName = PeerIdentity.Role.server.name(in: agent.region)
    if invitation.serverName.isEmpty, (try? probe.sendUnchecked("GET", "/v1/status/leader", [("stale", "")])) != nil {
      invitation.serverName = probe.tls.serverName
    }
    return invitation
  }

  /// Completes a URL for an invitation, and warns of its drawbacks.
  private static func checked(_ url: String, _ call: Invocation, _ client: APIClient) throws(ClientError) -> String {
    let isSecure = client.address.scheme == "https"
    let full = url.contains("://") ? url : client.address.scheme + "://" + (try address(url).authority)
    let address = try address(full)
    guard address.scheme == "https" || address.scheme == "http" && !isSecure else {
      throw ClientError(text: "-url must begin with \(isSecure ? "https://" : "http:// or https://").")
    }
    if isLocal(address) {
      call.console.printHint("\(address.host) is reachable only from this host; set another address with -url.")
    }
    if address.scheme == "http" { call.console.printHint("Without TLS the token will travel in clear text.") }
    return address.text
  }

  /// Connects as the recipient will, but sends no token. A failure is only a warning, because the address may be
  /// reachable from the recipient's network alone.
  private static func warnOfUnreachableURLs(
    of invitation: Invitation, _ call: Invocation, _ client: APIClient
  ) throws(ClientError) {
    for url in call.flags.isGiven(.url) ? [invitation.address] + invitation.fallbacks : [] {
      var probe = client.probe(at: try address(url))
      probe.tls.serverName = invitation.serverName
      do throws(ClientError) { _ = try probe.get("/v1/status/leader", [("stale", "")]) } catch {
        call.console.printHint(
          "The invitation does not work from this host. Check that -url leads to a server of this region: "
            + error.text)
      }
    }
  }

  private static func isLocal(_ address: Address) -> Bool {
    address.host == "localhost" || IPAddress(address.host).map { $0.isLoopback || $0.isUnspecified } ?? false
  }

  private static func address(_ url: String) throws(ClientError) -> Address {
    do throws(Address.Failure) { return try Address(url) } catch {
      throw ClientError(text: "The address \(url.quoted) is not valid: \(error.text)")
    }
  }

  // MARK: Accepting

  private static func accept(as name: String, into saved: SavedClusters, _ call: Invocation) throws -> Int32 {
    var text = call.arguments.first ?? call.system.environment()[Invitation.variable] ?? ""
    if text == "-" {
      // On a terminal, read only the pasted line instead of waiting for EOF.
      let isTyped = call.system.terminalSize() != nil
      do throws(SystemError) { text = isTyped ? call.console.input() ?? "" : try call.system.text("-") } catch {
        return call.fail("Error reading the invitation: \(error.text)")
      }
    }
    guard !text.isEmpty else {
      return call.failWithUsage(
        "Give the invitation as the argument, on standard input with -, or in \(Invitation.variable)")
    }
    var invitation: Invitation
    do throws(ClientError) { invitation = try Invitation(text) } catch {
      return call.fail("Error reading the invitation: \(error.text)")
    }
    // The environment of the call also has the address of the cluster that is chosen now.
    let way = call.flags.ifGiven(.address, call.flags.string) ?? call.system.environment()["NOMAD_ADDR"] ?? ""
    if call.flags.isGiven(.address) || SSHDestination.isNamed(by: way) {
      invitation.ssh = try SSHDestination.text(of: way)
    }
    try ClusterCommands.claim(name, in: saved, call, otherwise: "-name NAME") { content in
      guard let old = try? Invitation(content) else { return false }
      guard invitation.token.isEmpty else { return old.token == invitation.token }
      return old.authMethod == invitation.authMethod && old.authorities == invitation.authorities
        && (old.fallbacks + [old.address]).contains(invitation.address)
    }
    var client = try client(for: invitation, call)
    client.tunnel = try call.logIn(to: invitation.ssh, isBare: true)
    client.timeouts.connect = 5
    if !invitation.fallbacks.isEmpty { invitation = invitation.locatingServer(like: client) }
    client.address = try address(invitation.address)
    let outcome = try verify(invitation, client)
    try saved.save(invitation.text, as: name)
    call.console.print(outcome)
    call.console.print("The invitation is kept in \(saved.file(of: name)); 'nomad cluster remove \(name)' removes it.")
    ClusterCommands.warnOfOverrides(call)
    return 0
  }

  /// A client for an invitation that is not yet saved.
  static func client(for invitation: Invitation, _ call: Invocation) throws -> APIClient {
    var client = APIClient(address: try address(invitation.address), transport: call.transport)
    client.token = invitation.token
    // Only the client certificate and its key come from the environment. The invitation supplies the rest.
    client.tls = try call.readTLS { _, variable in
      variable.hasPrefix("NOMAD_CLIENT_") ? call.environment(variable) ?? "" : ""
    }
    client.tls.authorities = invitation.authorities.isEmpty ? nil : invitation.authorities
    client.tls.serverName = invitation.serverName
    return client
  }

  /// Tries the invitation's token or finds its auth method, and returns what to tell the user.
  private static func verify(_ invitation: Invitation, _ client: APIClient) throws(ClientError) -> String {
    if invitation.token.isEmpty {
      let method = try LoginCommand.method(named: invitation.authMethod, client)
      return "nomad now uses \(invitation.route). Run 'nomad login' to log in by \(method.name.quoted)."
    }
    let failure = "The invitation does not work, and was not kept"
    let token = try client.sendRequest("GET", "/v1/acl/token/self", failing: failure).as(ACLTokenView.self)
    let policies = token.policies.joined(separator: " and ")
    return "nomad now uses \(invitation.route) as \(token.name.quoted), with the policy \(policies.quoted)."
  }
}
