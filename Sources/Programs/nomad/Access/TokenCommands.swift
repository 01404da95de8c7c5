import Base
import Flags
import HTTP

/// `nomad acl bootstrap` and `nomad acl token`.
enum TokenCommands {
  static var force: Option { Option(.force, help: "Accept a policy or a namespace that does not exist yet.") }

  static var all: [Subcommand] {
    let editableOptions = [
      Option(.name, .string, "<name>", "A name for people."),
      Option(.type, .string, "<type>", "client, which is the default, or management."),
      Option(
        .policy, .strings, "<name>", "A policy of the token, such as viewer, deployer or admin. May be repeated."),
      force,
      Option(.roleID, .strings, "<id>", "A role of the token. May be repeated."),
      Option(.roleName, .strings, "<name>", "The same, by its name."),
    ]
    let creationOptions = [
      Option(.global, help: "Create a token that is valid in all regions."),
      Option(.ttl, .string, "<duration>", "How long the token is valid."), JobCommands.json,
    ]
    return [
      Subcommand(
        words: ["acl", "bootstrap"], synopsis: "Get the cluster's first management token",
        usage: "[options] [<path>]",
        help: "Creates the first management token. Its secret is the UUID in the file, or in standard input for -, or "
          + "else a random one.", options: [JobCommands.json], run: bootstrap),
      kind.command(
        "create", "Issue a token", help: "Creates a token and shows its secret.", takesKey: false,
        options: editableOptions + creationOptions, run: create),
      kind.command(
        "update", "Change a token's name or rights", help: "Changes a token. Policies and roles replace the old ones.",
        takesKey: true, options: editableOptions, run: update),
      kind.command(
        "self", "Show the token that you are using", help: "Shows the token in use.", takesKey: false, run: showSelf),
      kind.list, kind.info(failing: "Error fetching token", options: []),
      kind.delete(failing: "Error deleting token") { "Token \($0) successfully deleted" },
    ]
  }

  /// Describes tokens to `ACLKind`, which implements the subcommands that all ACL objects share.
  static var kind: ACLKind<ACLTokenView, ACLTokenField> {
    ACLKind(
      word: "token", noun: "ACL token", argument: "<token_accessor_id>",
      columns: ["Name", "Type", "Global", "Accessor ID", "Expired"],
      row: { token, call in
        let isExpired = Timestamp(rfc3339: token.expirationTime).map { $0.nanoseconds < call.system.now() } ?? false
        return [token.name, token.type, token.global, token.accessorID] + ["\(isExpired)"]
      }, details: details)
  }

  private static func details(_ token: ACLTokenView) -> String {
    var pairs: [(key: String, value: String)] = [
      ("Accessor ID", token.accessorID), ("Secret ID", token.secretID), ("Name", token.name),
      ("Type", token.type), ("Global", token.global), ("Create Time", token.createTime),
      ("Expiry Time", token.expirationTime.asGoTime),
    ]
    pairs += token.indexPairs
    if token.type == "management" { return keyValues(pairs + [("Policies", "n/a"), ("Roles", "n/a")]) }
    pairs.append(("Policies", "[\(token.policies.joined(separator: " "))]"))
    let roles = token.roles.map { [$0.id, $0.name] }
    return keyValues(pairs) + "\n\nRoles\n" + (roles.isEmpty ? "<none>" : table([["ID", "Name"]] + roles))
  }

  private static func bootstrap(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else { return call.failWithUsage("This command takes up to one argument") }
    return call.withClient { call, client throws(ClientError) in
      var secret = ""
      if let path = call.arguments.first {
        secret = try call.text(ofFile: path, failing: "Error reading provided token")
      }
      let body: RequestBody<ACLBootstrapField> = [.bootstrapSecret: .string(secret.trimmed())]
      return kind.show(
        try client.sendRequest("PUT", "/v1/acl/bootstrap", body.bytes, failing: "Error bootstrapping"), call)
    }
  }

  /// Returns `token` with the name, type, policies and roles from the flags.
  private static func applyingFlags(_ token: RequestBody<ACLTokenField>, by call: Invocation, _ client: APIClient)
    throws(ClientError)
    -> RequestBody<ACLTokenField>
  {
    let flags = call.flags
    let hasBuiltInPolicy = flags.strings(.policy).contains { BuiltInPolicy.Kind(rawValue: $0) != nil }
    if !hasBuiltInPolicy, try PolicyResolver.namespace(of: call) != nil {
      throw ClientError(
        text: "-namespace limits only the policies viewer, deployer and admin, and would not limit this token; "
          + "name one of them with -policy, or leave -namespace out")
    }
    var token = token
    for (option, field) in [(FlagName.name, ACLTokenField.name), (.type, .type)] where !flags.string(option).isEmpty {
      token[field] = .string(flags.string(option))
    }
    if flags.isGiven(.policy) {
      token[.policies] = .array(try PolicyResolver(call: call, client: client).resolve().map(JSONValue.string))
    }
    let roles: [RequestBody<ACLLinkField>] =
      flags.strings(.roleName).map { [.name: .string($0)] } + flags.strings(.roleID).map { [.id: .string($0)] }
    if !roles.isEmpty { token[.roles] = .array(roles.map(\.json)) }
    return token
  }

  /// A client token with the settings of `-ttl` and `-global`.
  static func newToken(_ call: Invocation) throws(ClientError) -> RequestBody<ACLTokenField> {
    try call.refuseEmpty(.ttl)
    let lifetime = call.flags.string(.ttl)
    guard lifetime.isEmpty || GoDuration.parse(lifetime) != nil else {
      throw ClientError(text: "Failed to parse TTL as time duration: time: invalid duration \(lifetime.goQuoted)")
    }
    return [.type: "client", .global: .bool(call.flags.bool(.global)), .expirationTTL: .string(lifetime)]
  }

  private static func create(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    try kind.save(applyingFlags(try newToken(call), by: call, client), call, client)
  }

  private static func update(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    try kind.save(applyingFlags(try kind.current(call, client), by: call, client), call, client)
  }

  private static func showSelf(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    guard !client.token.isEmpty else { return call.fail("No token present in the environment or set via the CLI flag") }
    return kind.show(try client.sendRequest("GET", kind.path("self"), failing: "Error fetching self token"), call)
  }
}
