import Flags
import HTTP

/// `nomad acl policy`.
enum PolicyCommands {
  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["acl", "policy", "apply"], synopsis: "Save a file of rules as a policy",
        usage: "[options] <name> <path>",
        help: "Creates or replaces a policy. Its rules are in the file, or in standard input for -. With -namespace, "
          + "the tasks there have the policy without any token.",
        options: [
          Option(.description, .string, "<text>", "A description for people."),
          Option(.job, .string, "<id>", "Attach the policy to this job. Needs -namespace."),
          Option(.group, .string, "<name>", "Attach the policy to this task group. Needs -job."),
          Option(.task, .string, "<name>", "Attach the policy to this task. Needs -group."),
        ], run: apply),
      Subcommand(
        words: ["acl", "policy", "ready"], synopsis: "Print the rules of a built-in policy",
        usage: "[options] <viewer, deployer or admin>",
        help: "Prints the rules that 'acl invite' and 'acl token create' store under this name, as a start for a "
          + "policy of your own.",
        options: [Option(.namespace, .string, "<name>", "For this namespace only.")], usesAPI: false,
        run: printBuiltInPolicy),
      kind.command(
        "self", "List the policies that apply to you",
        help: "Lists the policies of the token or identity in use.", takesKey: false, options: [JobCommands.json],
        run: showSelf),
      kind.list, kind.info(failing: "Error fetching info on ACL policy", options: []),
      kind.delete { "Successfully deleted \($0) policy!" },
    ]
  }

  /// Describes policies to `ACLKind`, which implements the subcommands that all ACL objects share.
  private static var kind: ACLKind<ACLPolicyView, ACLPolicyField> {
    ACLKind(
      word: "policy", noun: "ACL policy", argument: "<name>", columns: ["Name", "Description"],
      row: { policy, _ in [policy.name, policy.description] },
      details: { policy in
        var text = keyValues([
          ("Name", policy.name), ("Description", policy.description), ("CreateIndex", policy.createIndex),
          ("ModifyIndex", policy.modifyIndex),
        ])
        let job = policy.jobACL
        if !job.isNull {
          text +=
            "\n\nAssociated Workload\n"
            + keyValues([("Namespace", job.namespace), ("JobID", job.jobID), ("Group", job.group), ("Task", job.task)])
        }
        return text + "\n\nRules\n\n" + policy.rules
      })
  }

  /// The flags that attach a policy to a workload. Each one requires the one before it.
  private static let workloadFlags: [(option: FlagName, field: JobACLField)] = [
    (.namespace, .namespace), (.job, .jobID), (.group, .group), (.task, .task),
  ]

  private static func apply(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 2 else {
      return call.failWithUsage("This command takes two arguments: <name> and <path>")
    }
    return call.withClient { call, client throws(ClientError) in
      try call.refuseEmpty(.namespace, .job, .group, .task)
      let name = call.arguments[0]
      let flags = call.flags
      var policy: RequestBody<ACLPolicyField> = [
        .name: .string(name), .description: .string(flags.string(.description)),
        .rules: .string(try call.text(ofFile: call.arguments[1], failing: "Failed to read file")),
      ]
      for (outer, inner) in zip(workloadFlags, workloadFlags.dropFirst())
      where flags.string(outer.option).isEmpty && !flags.string(inner.option).isEmpty {
        return call.fail("-\(outer.option) is required if -\(inner.option) is set")
      }
      if !flags.string(.namespace).isEmpty {
        var workload = RequestBody<JobACLField>()
        for (option, field) in workloadFlags { workload[field] = .string(flags.string(option)) }
        policy[.jobACL] = workload.json
      }
      try client.sendRequest("PUT", kind.path(name), policy.bytes, failing: "Error writing ACL policy")
      call.console.print("Successfully wrote \(name.goQuoted) ACL policy!")
      return 0
    }
  }

  private static func printBuiltInPolicy(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1, let kind = BuiltInPolicy.Kind(rawValue: call.arguments[0]) else {
      return call.failWithUsage("This command takes one argument: viewer, deployer or admin")
    }
    do throws(ClientError) {
      call.console.print(
        BuiltInPolicy(kind: kind, namespace: try PolicyResolver.namespace(of: call)).rules, terminator: "")
    } catch {
      return call.fail(error.text)
    }
    return 0
  }

  private static func showSelf(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    let policies = try client.sendRequest("GET", kind.path("self"), failing: "Error fetching WI policies").list(
      of: ACLPolicyView.self)
    // A workload identity is a JWT, which contains dots, and has no ACL token to look up.
    if !client.token.contains("."),
      try client.sendRequest("GET", "/v1/acl/token/self", failing: "Error fetching self token").as(ACLTokenView.self)
        .type
        == "management"
    {
      call.console.print("This is a management token. No individual policies are assigned.")
      return 0
    }
    if call.wantsJSONOrTemplate, !policies.isEmpty { return call.printACLData(policies.json) }
    let rows = policies.map { policy in
      let job = policy.jobACL
      return [policy.name] + [job.jobID, job.group, job.task].map { job.isNull ? "<unavailable>" : $0 }
    }
    let head = ["Name", "Job ID", "Group Name", "Task Name"]
    call.console.print(
      rows.isEmpty ? "No policies found for this identity." : table([head] + rows, emptyCell: "<not specified>"))
    return 0
  }
}

/// `nomad acl role`.
enum RoleCommands {
  static var all: [Subcommand] {
    let options = [
      Option(.name, .string, "<name>", "Its name: letters, digits and hyphens."),
      Option(.description, .string, "<text>", "A description for people."),
      Option(.policy, .strings, "<name>", "A policy of the role. May be repeated."), JobCommands.json,
    ]
    return [
      kind.command(
        "create", "Bundle policies under one name", help: "Creates a named set of policies for tokens.",
        takesKey: false,
        options: options
      ) { call, client throws(ClientError) in try replace([:], call, client) },
      kind.command(
        "update", "Change a role's name or policies", help: "Changes a role. Policies are added to the old ones.",
        takesKey: true, options: options + [Option(.noMerge, help: "Replace all of the role.")], run: update),
      kind.list, kind.info(options: [Option(.byName, help: "The argument is a name."), JobCommands.json]),
      kind.delete(),
    ]
  }

  private static var kind: ACLKind<ACLRoleView, ACLRoleField> {
    func cells(_ role: ACLRoleView) -> [String] {
      [role.id, role.name, role.description] + [policies(of: role).sorted().joined(separator: ",")]
    }
    let columns = ["ID", "Name", "Description", "Policies"]
    return ACLKind(
      word: "role", noun: "ACL role", argument: "<acl_role_id>", columns: columns, row: { role, _ in cells(role) },
      details: { keyValues(zip(columns, cells($0)).map { ($0, $1) } + $0.indexPairs) })
  }

  private static func policies(of role: ACLRoleView) -> [String] { role.policies.map { $0.name } }
  private static func links(_ names: [String]) -> JSONValue {
    .array(names.map { RequestBody<ACLLinkField>([.name: .string($0)]).json })
  }

  /// Saves a role that is built from the flags alone. Only the ID of `old` is kept; without one, a role is created.
  private static func replace(_ old: RequestBody<ACLRoleField>, _ call: Invocation, _ client: APIClient)
    throws(ClientError) -> Int32
  {
    try call.refuseNamespace(for: "role")
    let flags = call.flags
    guard !flags.string(.name).isEmpty else {
      return call.fail("ACL role name must be specified using the -name flag")
    }
    guard flags.isGiven(.policy) else {
      return call.fail("At least one policy name must be specified using the -policy flag")
    }
    let role: RequestBody<ACLRoleField> = [
      .id: old[.id] ?? "", .name: .string(flags.string(.name)), .description: .string(flags.string(.description)),
      .policies: links(flags.strings(.policy)),
    ]
    return try kind.save(role, call, client)
  }

  private static func update(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    try call.refuseNamespace(for: "role")
    var role = try kind.current(call, client)
    if call.flags.bool(.noMerge) { return try replace(role, call, client) }
    guard [FlagName.name, .description, .policy].contains(where: call.flags.isGiven) else {
      return call.failWithUsage("Please provide at least one flag to update the ACL role")
    }
    for (option, field) in [(FlagName.name, ACLRoleField.name), (.description, .description)]
    where !call.flags.string(option).isEmpty {
      role[field] = .string(call.flags.string(option))
    }
    let old = policies(of: ACLRoleView(json: role.json))
    role[.policies] = links(old + call.flags.strings(.policy).filter { !old.contains($0) })
    return try kind.save(role, call, client)
  }
}
