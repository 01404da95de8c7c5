import Base
import Flags
import HTTP
import Templates

/// One run of a command.
struct Invocation {
  let command: Subcommand
  let console: Console
  let environment: (String) -> String?
  let transport: Transport
  var flags: CommandFlags
  var system: LocalSystem
  /// The whole command line.
  let typed: String
  /// Set by `job run`, for the monitor of its deployment.
  var pushAdvice: PushAdvice?

  var arguments: [String] { flags.arguments }

  /// Prints an error and returns the failure exit code: 1, or 255 for `job plan`.
  func fail(_ text: String) -> Int32 {
    console.error(text)
    return command.errorCode
  }

  /// Returns the exit code of `body`. If it throws, prints `failure`, a colon and the error, and fails.
  func attempt(_ failure: String, _ body: () throws -> Int32) -> Int32 {
    do {
      return try body()
    } catch {
      return fail("\(failure): \((error as? ClientError)?.text ?? "\(error)")")
    }
  }

  /// Prints what is wrong with the arguments and where to find help.
  func failWithUsage(_ text: String) -> Int32 {
    console.error(text)
    console.error("For additional help try 'nomad \(command.canonicalName) -help'")
    if let late = arguments.dropFirst().first(where: { $0.hasPrefix("-") && $0.contains(where: \.isLetter) }) {
      console.printHint("Options such as \(late.prefix { $0 != "=" }) go before the arguments.")
    }
    return command.errorCode
  }

  /// Returns a client for the agent named by options and environment, or `nil` after printing an error.
  func client() -> APIClient? {
    var invitation: Invitation?
    do throws(ClientError) { invitation = try self.invitation() } catch {
      console.error("Error reading \(Invitation.variable), or the invitation that was accepted: \(error.text)")
      return nil
    }
    let session: SSHSession?
    let hosts = namesURL ? "" : sshAddress ?? invitation?.ssh ?? ""
    do throws(ClientError) {
      session = try logIn(to: hosts, isBare: invitation != nil)
      if let session, invitation == nil { invitation = try access(of: session) }
    } catch {
      console.error(error.text)
      return nil
    }
    func setting(_ option: FlagName, _ variable: String) -> String {
      flags.ifGiven(option, flags.string) ?? environment(variable) ?? invitation?.variables[variable] ?? ""
    }
    let url = invitation?.address ?? setting(.address, "NOMAD_ADDR")
    var tls: CommandTLS
    do throws(SystemError) { tls = try readTLS(setting) } catch {
      console.error("Error initializing client: \(error.text)")
      return nil
    }
    if let invitation, !invitation.authorities.isEmpty { tls.authorities = tls.authorities ?? invitation.authorities }
    do throws(Address.Failure) {
      var client = APIClient(address: try Address(url.isEmpty ? Address.default : url), transport: transport)
      client.tls = tls
      client.tunnel = session
      if let invitation { client.address = try locateServer(of: invitation, like: client) }
      retry(client, through: hosts, at: invitation.map { [$0.address] + $0.fallbacks } ?? [])
      client.region = setting(.region, "NOMAD_REGION")
      client.namespace = setting(.namespace, "NOMAD_NAMESPACE")
      client.token = setting(.token, "NOMAD_TOKEN")
      client.credentials = environment("NOMAD_HTTP_AUTH") ?? ""
      return client
    } catch {
      console.error("Error initializing client: invalid address '\(url)': \(error.text)")
      return nil
    }
  }

  /// Names the client's other ways to its cluster: further hosts for SSH, or else the servers of its invitation.
  private func retry(_ client: APIClient, through hosts: String, at urls: [String]) {
    let own = Retries.Way(address: client.address, tunnel: client.tunnel)
    let logins = hosts.split(separator: ",").count
    let addresses = urls.compactMap { try? Address($0) }
    system.retries.watch(own, others: max(0, (logins > 1 ? logins : addresses.count) - 1)) { [ssh = system.ssh] way in
      if logins > 1 { return ssh.nextSession(among: hosts).map { Retries.Way(address: way.address, tunnel: $0) } }
      let position = addresses.firstIndex(of: way.address) ?? -1
      return Retries.Way(address: addresses[(position + 1) % addresses.count], tunnel: way.tunnel)
    }
  }

  /// True when JSON or a template is wanted instead of a table.
  var wantsJSONOrTemplate: Bool { flags.bool(.json) || flags.isGiven(.t) }

  func printJSONOrTemplate(_ view: some APIView) -> Int32 { printJSONOrTemplate(view.json) }

  /// Prints a value as `-json` (sorted names, 4 spaces) or `-t` ask for, and returns the exit code.
  func printJSONOrTemplate(_ given: JSONValue) -> Int32 {
    let value = console.printsTimesAsText ? given.withTimesAsText : given
    guard flags.isGiven(.t) else {
      console.print(value.sorted.text(pretty: true), terminator: "")
      return 0
    }
    if flags.bool(.json) { return fail("Choose either -json or -t") }
    do throws(TemplateError) {
      console.print(try Template(flags.string(.t)).text(value))
      return 0
    } catch {
      return fail("template: format:\(error.line): \(error.text)")
    }
  }
}
