import Base
import Flags
import HTTP
import Workload

/// `nomad image push`, `list` and `delete`.
enum ImageCommands {
  static var all: [Subcommand] {
    let own = "\nNot in HashiCorp's Nomad CLI."
    return [
      Subcommand(
        words: ["image", "push"], synopsis: "Send a local container image to the cluster", usage: "[options] <image>",
        help: "Sends the layers that the cluster lacks, from the local Docker or Podman. The next 'nomad job run'\n"
          + "in the namespace uses the image by this name. After an interruption, repeat the command." + own,
        options: [Option(.input, .string, "<path>", "Read an archive of 'docker save' instead; - is standard input.")]
      ) { withName($0, "Error pushing", push) },
      Subcommand(
        words: ["image", "list"], synopsis: "List pushed images", usage: "[options]",
        help: "Lists each build with its copies, and the jobs that have a version with it." + own,
        options: [JobCommands.json]
      ) { call in
        guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
        guard let client = call.client() else { return 1 }
        return call.attempt("Error listing images") { try list(client, call) }
      },
      Subcommand(
        words: ["image", "delete"], synopsis: "Delete a pushed image", usage: "[options] <image>",
        help: "Deletes the name. A build stays for as long as a version of a job has it." + own,
        options: [Option(.yes, help: "Do not ask for confirmation.")]
      ) { withName($0, "Error deleting", delete) },
    ]
  }

  private static func withName(
    _ call: Invocation, _ failure: String, _ run: (String, APIClient, Invocation) throws -> Int32
  ) -> Int32 {
    guard call.arguments.count == 1, let name = ImageReference.canonical(call.arguments[0]) else {
      return call.failWithUsage("This command takes one argument: <image>, such as myapp:1")
    }
    guard let client = call.client() else { return 1 }
    return call.attempt("\(failure) \(name)") { try run(name, client, call) }
  }

  private static func push(_ name: String, _ client: APIClient, _ call: Invocation) throws -> Int32 {
    let known = try images(client)
    let source = call.flags.isGiven(.input) ? nil : try source(of: name, call)
    let spool = try source.map { try $0.engine.save($0.name) } ?? archive(call)
    let digest = try send(SavedImage(spool, name: name, known: known), client, call)
    let key = client.namespace + "/" + name
    if let source {
      if try isOperator(client), !source.engine.markPrivate(source.name, key: key) {
        call.console.error("Warning: '\(source.engine.program) tag' has failed; on a host, tenants can run \(name).")
      }
    } else if case let engines = LocalEngine.installed(call), !engines.isEmpty, try isOperator(client) {
      // An archive need not have come from this machine, so a failure is usual.
      for engine in engines { _ = engine.markPrivate("sha256:" + digest, key: key) }
    }
    let isSame = known.contains { $0.name == name && $0.isCurrent && $0.blobs.first?.digest == digest }
    call.console.print(isSame ? "    It is the same build as before." : "    'nomad job run' releases it.")
    return 0
  }

  /// Returns the image's digest. `source` is the mounted path, for a `FileBundle`.
  static func send(_ saved: SavedImage, shownAs source: String? = nil, _ client: APIClient, _ call: Invocation) throws
    -> String
  {
    var client = client
    client.timeouts.read = 300
    var push = ImagePush(saved: saved, client: client, call: call)
    let outcome = try push.run()
    let digest = push.saved.image.reference.digest
    let nodes = outcome.holders.count == 1 ? "1 host" : "\(outcome.holders.count) hosts"
    let sent = binarySize(UInt64(push.sentBytes))
    let name = source?.withoutControls() ?? "\(saved.image.name) (\(digest.prefix(12)))"
    call.console.print("==> Pushed \(name) to \(nodes); sent \(sent).")
    if outcome.holders.count == 1, !outcome.failure.isEmpty {
      call.console.error("Warning: there is no second copy yet: \(outcome.failure.withoutControls())")
    }
    return digest
  }

  /// False for a token that may be a tenant's, whose push must not take an image from others.
  private static func isOperator(_ client: APIClient) throws -> Bool {
    guard !client.token.isEmpty, !["", "default"].contains(client.namespace) else { return true }
    let response = try client.sendUnchecked("GET", "/v1/acl/token/self")
    return try response.status == 200 && client.json(response).text("Type") == "management"
  }

  private static func archive(_ call: Invocation) throws -> Spool {
    if call.flags.string(.input) == "-" { return try LocalEngine.archiveFromStandardInput(call) }
    do { return try openSpool(call.system.absolute(call.flags.string(.input))) } catch {
      throw ClientError(text: error.text)
    }
  }

  /// The engine that has the image, and what it calls it.
  private static func source(of name: String, _ call: Invocation) throws -> (engine: LocalEngine, name: String) {
    var engines = LocalEngine.installed(call)
    // Podman calls what it has built `localhost/myapp`.
    let prefix = call.arguments[0].hasPrefix("localhost/") ? "localhost/" : ""
    if !prefix.isEmpty { engines.reverse() }
    let owner = engines.count > 1 ? engines.first { !$0.images(among: [name], withinSeconds: 60).isEmpty } : nil
    guard let engine = owner ?? engines.first else {
      throw ClientError(text: "neither docker nor podman is installed; name an archive with -input")
    }
    call.console.print("==> Reading \(name) from \(engine.program)")
    return (engine, prefix + name)
  }

  private static func list(_ client: APIClient, _ call: Invocation) throws -> Int32 {
    let all = try images(client).filter { !$0.name.hasPrefix(MountedFiles.namePrefix) }.sorted {
      ($0.namespace, $0.name, $1.pushTime.nanoseconds) < ($1.namespace, $1.name, $0.pushTime.nanoseconds)
    }
    if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(all.json) }
    let rows = all.map { image -> [String] in
      [
        image.namespace, image.name, String(image.blobs.first?.digest.prefix(12) ?? ""),
        image.isCurrent ? "current" : image.isPushed ? "former" : "incomplete", image.architecture,
        binarySize(UInt64(clamping: image.blobs.reduce(0) { $0 &+ $1.size })), image.copies.map { "\($0)" } ?? "?",
        image.isPushed ? image.pushTime.age(at: call.system.now()) : "",
        image.jobs.joined(separator: ",").withoutControls(),
      ]
    }
    let lines = [["Namespace", "Name", "ID", "Status", "Arch", "Size", "Copies", "Pushed", "Jobs"]] + rows
    call.console.print(
      all.isEmpty ? "No images" : table(lines.map { Array($0.dropFirst(client.namespace == "*" ? 0 : 1)) }))
    for image in all where image.isCurrent && image.copies == 0 {
      let command = ImageReference(namespace: image.namespace, name: image.name, digest: "").pushCommand
      call.console.error("No running host has all layers of \(image.name). Start such a host, or run: \(command)")
    }
    return 0
  }

  private static func delete(_ name: String, _ client: APIClient, _ call: Invocation) throws -> Int32 {
    let jobs = Set(try images(client).filter { $0.name == name }.flatMap(\.jobs)).sorted()
    guard call.confirm("Delete \(name)?") else { return 1 }
    let response = try client.sendUnchecked("DELETE", "/v1/image/" + name)
    guard response.status == 200 else { throw error(response) }
    call.console.print("Deleted \(name).")
    guard !jobs.isEmpty else { return 0 }
    call.console.print(
      "The versions of \(jobs.joined(separator: ", ").withoutControls()) keep their builds. "
        + "The next 'nomad job run' looks for this name in a registry.")
    return 0
  }

  static func images(_ client: APIClient) throws -> [ImageView] { try listing(client).views("Images") }

  static func listing(_ client: APIClient) throws -> JSONValue {
    let response = try client.sendUnchecked("GET", "/v1/images")
    guard response.status != 200 else { return try client.json(response) }
    guard isUnsupported(response) else { throw error(response) }
    throw ClientError(text: "this agent or its leader runs Nomad; pushed images need nomadd on all servers")
  }

  /// Whether the agent lacks the path, or its leader the method, as Nomad's do.
  static func isUnsupported(_ response: HTTPResponse) -> Bool {
    response.status == 404 || (response.status == 500 && error(response).text.contains("Nomadd."))
  }

  /// The servers' refusals are whole sentences, to which a status adds nothing.
  static func error(_ response: HTTPResponse) -> ClientError {
    guard [400, 404, 503].contains(response.status) else { return ClientError(response) }
    return ClientError(text: String(decoding: response.body, as: UTF8.self).trimmed().withoutControls())
  }
}
