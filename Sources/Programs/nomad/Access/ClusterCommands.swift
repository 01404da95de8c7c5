import Base
import Flags
import HTTP

/// `nomad cluster add`, `list`, `use` and `remove`.
enum ClusterCommands {
  static let force = Option(.force, help: "Replace the cluster that is saved under this name.")

  static var all: [Subcommand] {
    [
      command(
        "add", ["<name>", "<ssh://user@host>"], "Save a cluster that is reached through SSH, and use it",
        "Commands get the rights that this user's nomad has there. 'nomad acl accept -name' saves an invitation.",
        options: [force], add),
      command(
        "list", [], "List the saved clusters", "A star marks the one that commands use.", options: [JobCommands.json],
        list),
      command(
        "use", ["<name>"], "Choose the saved cluster for later commands",
        "-cluster chooses one for a single command, and \(SavedClusters.variable) for a shell."
      ) { saved, call in
        try saved.choose(call.arguments[0])
        call.console.print("nomad now uses the cluster \(call.arguments[0].quoted).")
        warnOfOverrides(call)
      },
      command(
        "remove", ["<name>"], "Forget a saved cluster", "Nothing changes in the cluster itself.",
        options: [Option(.yes, help: "Do not ask before forgetting a token.")]
      ) { saved, call in
        let name = call.arguments[0]
        // This may be the only copy of the token.
        if hasToken(name, in: saved), !call.confirm("Forget \(name.quoted) with its token?") {
          throw ClientError(text: "The cluster \(name.quoted) stays saved.")
        }
        try remove(name, from: saved, call)
      },
    ]
  }

  private static func command(
    _ word: String, _ arguments: [String], _ synopsis: String, _ help: String, options: [Option] = [],
    _ body: @escaping (SavedClusters, Invocation) throws -> Void
  ) -> Subcommand {
    let usage = arguments.joined(separator: " ")
    return Subcommand(
      words: ["cluster", word], synopsis: synopsis, usage: (options.isEmpty ? "" : "[options] ") + usage,
      help: help + "\nNot in HashiCorp's Nomad CLI.", options: options, usesAPI: false
    ) { call in
      guard call.arguments.count == arguments.count else {
        return call.failWithUsage("This command takes \(arguments.isEmpty ? "no arguments" : usage)")
      }
      return withSaved(call) { saved in
        try body(saved, call)
        return 0
      }
    }
  }

  /// Returns the exit code of `body`, or prints its error and fails.
  static func withSaved(_ call: Invocation, _ body: (SavedClusters) throws -> Int32) -> Int32 {
    guard let saved = SavedClusters(call.environment) else {
      return call.fail("This user has no home directory. Set \(Invitation.variable) or NOMAD_ADDR instead.")
    }
    do { return try body(saved) } catch {
      return call.fail((error as? ClientError)?.text ?? (error as? SystemError)?.text ?? "\(error)")
    }
  }

  /// Throws if the name is not valid, or is that of another cluster. Nothing could bring a replaced token back.
  static func claim(
    _ name: String, in saved: SavedClusters, _ call: Invocation, otherwise remedy: String, isSame: (String) -> Bool
  ) throws(ClientError) {
    guard SavedClusters.isValid(name: name) else {
      throw ClientError(text: "A cluster's name has up to 64 letters, digits, - and _.")
    }
    guard saved.names.contains(name), !call.flags.bool(.force), !isSame(saved.content(of: name)) else { return }
    throw ClientError(
      text: "The cluster \(name.quoted) is already saved, for \(address(in: saved.content(of: name))). "
        + "Keep both with \(remedy), or replace it with -force.")
  }

  private static func hasToken(_ name: String, in saved: SavedClusters) -> Bool {
    (try? Invitation(saved.content(of: name)))?.token.isEmpty == false
  }

  static func remove(_ name: String, from saved: SavedClusters, _ call: Invocation) throws {
    let hasToken = hasToken(name, in: saved)
    try saved.remove(name)
    call.console.print(
      "The cluster \(name.quoted) is forgotten."
        + (hasToken ? " Its token stays valid until it is deleted or expires." : ""))
  }

  static func warnOfOverrides(_ call: Invocation) {
    let variables = call.system.environment()
    for name in [SavedClusters.variable] + Dispatcher.clusterVariables where variables[name]?.isEmpty == false {
      call.console.printHint("\(name) is set, and overrides the saved cluster; unset it.")
    }
  }

  private static func add(_ saved: SavedClusters, _ call: Invocation) throws {
    let name = call.arguments[0]
    guard SSHDestination.isNamed(by: call.arguments[1]) else {
      throw ClientError(text: "Name the cluster as ssh://user@host. For an invitation, use 'nomad acl accept -name'.")
    }
    let url = try SSHDestination.text(of: call.arguments[1])
    try claim(name, in: saved, call, otherwise: "another name") { $0 == url }
    let session = try call.system.ssh.session(to: url, isBare: false, isSilent: false)
    var client = try InvitationCommands.client(for: call.access(of: session), call)
    client.tunnel = session
    client.namespace = session.greeting.access?.namespace ?? ""
    _ = try client.sendRequest("GET", "/v1/jobs?per_page=1&stale", failing: "The cluster was not saved")
    try saved.save(url, as: name)
    call.console.print("nomad now uses the cluster \(name.quoted), through \(url).")
    warnOfOverrides(call)
  }

  private static func list(_ saved: SavedClusters, _ call: Invocation) throws {
    if call.wantsJSONOrTemplate {
      let all: [JSONValue] = saved.names.map {
        [
          "Name": .string($0), "Address": .string(address(in: saved.content(of: $0))),
          "Chosen": .bool($0 == saved.chosen),
        ]
      }
      guard call.printJSONOrTemplate(.array(all)) == 0 else { throw ClientError(text: "Nothing was listed.") }
      return
    }
    let rows = saved.names.map { [$0 + ($0 == saved.chosen ? " *" : ""), address(in: saved.content(of: $0))] }
    guard !rows.isEmpty else {
      return call.console.print("No clusters are saved; 'nomad cluster add' and 'nomad acl accept' save one.")
    }
    call.console.print(table([["Name", "Address"]] + rows))
    warnOfOverrides(call)
  }

  private static func address(in content: String) -> String {
    SSHDestination.isNamed(by: content) ? content : (try? Invitation(content))?.route ?? "a damaged invitation"
  }
}
