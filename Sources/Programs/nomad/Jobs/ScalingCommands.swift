import Flags
import HTTP

/// The subcommands of `nomad scaling policy`.
enum ScalingCommands {
  static var all: [Subcommand] {
    let shared = [JobCommands.json, JobCommands.verbose]
    return [
      Subcommand(
        words: ["scaling", "policy", "list"], synopsis: "List the scaling limits of all jobs", usage: "[options]",
        help: "Lists the scaling policies.",
        options: shared + [
          Option(.job, .string, "<job>", "Filter by job."),
          Option(.type, .string, "<type>", "Filter by policy type."),
        ], run: list),
      Subcommand(
        words: ["scaling", "policy", "info"], synopsis: "Show one scaling policy in full",
        usage: "[options] <policy_id>", help: "Shows a scaling policy.", options: shared, run: info),
    ]
  }

  private static func list(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error listing scaling policies") {
      let query = Paging.parameters([(.job, "job"), (.type, "type")], call)
      let found = try client.list("/v1/scaling/policies", query, of: ScalingPolicyView.self)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(found.json) }
      call.console.print(found.isEmpty ? "No policies found" : policyTable(found, call))
      return 0
    }
  }

  private static func info(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <policy_id>") }
    let prefix = call.arguments[0]
    if prefix.count == 1 { return call.fail("Identifier must contain at least two characters.") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying scaling policy") {
      let found = try client.list(
        "/v1/scaling/policies", [("prefix", NodeLookup.evenLengthPrefix(prefix))], of: ScalingPolicyView.self)
      if found.isEmpty { throw ClientError(text: "no scaling policies with prefix or ID \(prefix.goQuoted) found") }
      if found.count > 1 { return call.fail("Prefix matched multiple scaling policies\n\n" + policyTable(found, call)) }
      let policy = try client.get("/v1/scaling/policy/" + found[0].id.percentEncoded(), as: ScalingPolicyView.self)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(policy) }
      let id = IDShortener(isVerbose: call.flags.bool(.verbose))
      call.console.print(
        keyValues([
          ("ID", id(policy.id)), ("Enabled", policy.enabled), ("Target", target(policy)),
          ("Min", policy.min), ("Max", policy.max),
        ]))
      call.console.print("\nPolicy:")
      return call.printJSONOrTemplate(policy.policy)
    }
  }

  private static func policyTable(_ policies: [ScalingPolicyView], _ call: Invocation) -> String {
    let id = IDShortener(isVerbose: call.flags.bool(.verbose))
    let targetColumn = 3
    let rows = policies.map { [id($0.id), $0.enabled, $0.type, target($0)] }
    return table([["ID", "Enabled", "Type", "Target"]] + rows.sorted { $0[targetColumn] < $1[targetColumn] })
  }

  private static func target(_ policy: ScalingPolicyView) -> String {
    ["Namespace", "Job", "Group", "Task"].compactMap { name in policy.target[name]?.string.map { "\(name):\($0)" } }
      .joined(separator: ",")
  }
}
