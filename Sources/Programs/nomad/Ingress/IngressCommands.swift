import Base
import Flags
import Glibc
import HTTP
import Ingress

/// `nomad ingress`.
enum IngressCommands {
  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["ingress", "init"], synopsis: "Set up HTTPS on every host", usage: "[options]",
        help: """
          Runs Traefik on every host, and one issuer that orders certificates with lego.
          This accepts the CA's terms of service, and needs a management token. To change
          one thing later, give only its option; the others stay as they are. An empty
          value, as in -trusted-proxy= or -domain example.org=, takes a setting away.
          Exits with 2 if one of the two jobs does not come to work.
          Not in HashiCorp's nomad command.
          """,
        options: IngressOptions.declarations + IngressOptions.imageDeclarations + [
          Option(
            .print, .choice(IngressJob.allCases.map(\.rawValue)), "<job>",
            "Print the file of the job ingress or certificates, and change nothing."),
          Option(.timeout, .duration, "<duration>", default: "5m", "How long to wait for the jobs."),
          Option(.force, help: "Drop domains, replace changed jobs, and use an existing namespace."),
        ], run: initialize),
      Subcommand(
        words: ["ingress", "update"], synopsis: "Update Traefik and lego", usage: "[options]",
        help: """
          Replaces the two images, and keeps all other options and your changes to the jobs.
          An image that you have chosen stays until you name another. If a job does not work
          with its new image, it gets the former one back, and the command exits with 2.
          Not in HashiCorp's nomad command.
          """,
        options: IngressOptions.imageDeclarations + [
          Option(.timeout, .duration, "<duration>", default: "15m", "How long to wait for each job.")
        ], run: update),
      Subcommand(
        words: ["ingress", "status"], synopsis: "Show the proxies, and each name's certificate", usage: "[options]",
        help: """
          Exits with 0 if the proxies and the issuer work and every name is valid, and
          otherwise with 2. Not in HashiCorp's nomad command.
          """, options: [Option(.json, help: "Print the status as JSON.")], run: status),
      Subcommand(
        words: ["ingress", "renew"], synopsis: "Order a name's certificate now", usage: "[options] <name>",
        help: """
          Asks the issuer for an order now, even if none is due. The order counts against
          the CA's rate limits. Not in HashiCorp's nomad command.
          """, run: renew),
      Subcommand(
        words: ["ingress", "routes"], synopsis: "Serve the allowed routes to Traefik", usage: "[options] <socket>",
        help: "A task of the job ingress.", isHidden: true, run: serveRoutes),
      Subcommand(
        words: ["ingress", "issuer"], synopsis: "Order and store certificates", usage: "[options] <directory>",
        help: "A task of the job certificates.", isHidden: true, run: issue),
      Subcommand(
        words: ["ingress", "failover"], synopsis: "Run the failover hook", usage: "[options] <directory>",
        help: "A task of the job ingress.", isHidden: true, run: runHook),
    ]
  }

  private static func initialize(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    return call.attempt("Error setting up the ingress") {
      guard let client = call.client().map(IngressClient.init) else { return 1 }
      do {
        let former: FormerOptions = try FormerOptions(client, at: call.wallTime.unixSeconds)
        var options = try IngressOptions(call.flags, keeping: former, call.system)
        options.settings.privateRange = try client.privateRange()
        if let job = IngressJob(rawValue: call.flags.string(.print)) {
          call.console.print(job.file(options), terminator: "")
          return 0
        }
        let installer = IngressInstaller(client, options, isForced: call.flags.bool(.force), call)
        try installer.install(within: call.flags.duration(.timeout))
      } catch let error as ClientError where error.isPermissionDenied {
        throw IngressProblem("Permission denied.", remedy: "Use a management token.")
      }
      let status = try IngressStatus(client, call)
      call.console.print(status.text)
      return status.jobProblems.isEmpty ? 0 : 2
    }
  }

  private static func update(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client().map(IngressClient.init) else { return 1 }
    return call.attempt("Error updating the ingress") {
      try IngressOptions.checkImages(call.flags)
      let images = ImageUpdate(client, timeout: call.flags.duration(.timeout), call)
      for (job, flag) in [(IngressJob.ingress, FlagName.traefikImage), (.certificates, .legoImage)] {
        guard try images.update(job, to: call.flags.ifGiven(flag, call.flags.string)) else { return 2 }
      }
      return 0
    }
  }

  private static func status(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client().map(IngressClient.init) else { return 1 }
    return call.attempt("Error reading the status of the ingress") {
      let status = try IngressStatus(client, call)
      if !call.wantsJSONOrTemplate {
        call.console.print(status.text)
      } else if call.printJSONOrTemplate(status.json) != 0 {
        return 1
      }
      return status.isHealthy ? 0 : 2
    }
  }

  private static func renew(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <name>") }
    guard let client = call.client().map(IngressClient.init) else { return 1 }
    return call.attempt("Error requesting a renewal") {
      let name = try client.requestRenewal(of: call.arguments[0].lowercased())
      call.console.print("An order for \(name) is requested; 'nomad ingress status' shows its outcome.")
      return 0
    }
  }

  private static func serveRoutes(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <socket>") }
    guard let client = call.client().map(IngressClient.init) else { return 1 }
    exitQuietlyOnInterrupt()
    var task = RoutesTask(client, call)
    do throws(SystemError) { try task.serve(at: call.arguments[0]) } catch {
      return call.fail("Error serving the routes: \(error.text)")
    }
  }

  private static func runHook(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <directory>") }
    guard let client = call.client().map(IngressClient.init) else { return 1 }
    exitQuietlyOnInterrupt()
    // The task's own token stays with it.
    let inherited = call.system.environment().filter { $0.key != "NOMAD_TOKEN" }
    var task = FailoverTask(client, directory: call.arguments[0], call) { words, variables in
      let child = try ChildProgram(words, environment: inherited.merging(variables) { $1 })
      let code = child.wait(milliseconds: 30_000)
      if code == nil { child.send(SIGKILL) }
      guard code ?? child.wait(milliseconds: 1000) != 0 else { return }
      let end = code.map { "has ended with \($0)" } ?? "has not ended within 30 s"
      throw ClientError(text: "\(words[0]) \(end); 'nomad logs -namespace ingress ingress' has its output")
    }
    task.run()
  }

  /// An agent's address has a scheme, so for `init` a bare IP address is the floating one.
  static func namingFloatingAddress(in words: [String]) -> [String] {
    words.indices.map { position in
      let parts = words[position].split(separator: "=", maxSplits: 1).map(String.init)
      let value = parts.count == 2 ? parts[1] : words.dropFirst(position + 1).first ?? ""
      guard ["-address", "--address"].contains(parts.first), IPAddress(value) != nil else { return words[position] }
      return (["-" + FlagName.floatingIP.rawValue] + parts.dropFirst()).joined(separator: "=")
    }
  }

  private static func issue(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1, let allocation = call.environment("NOMAD_ALLOC_ID") else {
      return call.failWithUsage("This command runs as a task, and takes one argument: <directory>")
    }
    guard let client = call.client().map(IngressClient.init) else { return 1 }
    exitQuietlyOnInterrupt()
    var task = IssuerTask(client, directory: call.arguments[0], allocationID: allocation, call)
    task.run()
  }
}

extension Invocation: IngressCall {
  var wallTime: WallTime { WallTime(unixNanoseconds: system.now()) }

  func pause(milliseconds: Int) { system.pause(milliseconds) }
  func secretBytes(_ count: Int) -> [UInt8] { randomBytes(count) }
  func printResult(_ line: String) { console.print(line) }
  func printError(_ line: String) { console.error(line) }
  func printJobWarnings(_ text: String) { RegistrationOutput.printWarnings(text, self) }
}
