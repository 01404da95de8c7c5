import Flags
import Glibc
import HTTP

/// `nomad ui`, and the links to the web UI that other commands print.
enum WebUI {
  static func make() -> Subcommand {
    Subcommand(
      words: ["ui"], synopsis: "Show the cluster in a browser", usage: "[options] [<identifier>]",
      help: "Opens the web UI, optionally at an application, an instance or a host. Through SSH, it signs you in "
        + "and serves the UI on this machine until it is interrupted.",
      options: [
        Option(.showURL, help: "Print the URL instead of opening it."),
        Option(.authenticate, help: "Log in with a link that works once."),
        Option(.json, help: "Print the URL as JSON instead of opening it."),
      ], run: run)
  }

  private static let pages = ["jobs": "jobs", "allocs": "allocations", "nodes": "clients"]

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.failWithUsage("Give at most one name or ID")
    }
    guard let client = call.client() else { return 1 }
    var path = ""
    var query: [Parameter] = []
    if let id = call.arguments.first {
      do throws(ClientError) {
        guard let match = try StatusCommand.find(id, client, call) else { return 1 }
        guard let page = pages[match.context] else { return call.fail("Unable to resolve ID: \(id.goQuoted)") }
        path = "/ui/\(page)/\(match.id.percentEncoded())"
      } catch {
        return call.fail("Error querying search with id: \(error.text.goQuoted)")
      }
    }
    guard !client.address.isSocket else {
      return call.fail("A browser cannot open \(client.address.text); set NOMAD_ADDR or -address to an HTTP address.")
    }
    let session = call.system.ssh.session
    if call.flags.ifGiven(.authenticate, call.flags.bool) ?? (session != nil && !client.token.isEmpty) {
      do throws(ClientError) {
        let token = try client.json(client.put("/v1/acl/token/onetime")).as(OneTimeTokenReplyView.self).oneTimeToken
        query = [("ott", token.oneTimeSecretID)]
      } catch {
        return call.fail("Could not get one-time token: \(error.text)")
      }
    }
    if let session {
      return serve(client.request("GET", path.isEmpty ? "/ui/" : path, query).target, client, session, call)
    }
    let url = client.address.text + client.request("GET", path, query).target
    guard onlyPrints(call) else {
      call.console.print("Opening URL \((client.address.text + client.request("GET", path, []).target).goQuoted)")
      let remedy = "run 'nomad ui -authenticate -show-url', and paste the link into the browser."
      return query.isEmpty ? open(url, call) : open(secret: url, call, remedy: remedy)
    }
    print(url, call)
    return 0
  }

  private static func onlyPrints(_ call: Invocation) -> Bool { call.flags.bool(.showURL) || call.flags.bool(.json) }

  private static func print(_ url: String, _ call: Invocation) {
    guard call.flags.bool(.json) else { return call.console.print("URL for web UI: " + url) }
    call.console.print(JSONValue.object(["URL": .string(url)]).text())
    call.console.textStream = .error
  }

  private static func serve(_ target: String, _ client: APIClient, _ session: SSHSession, _ call: Invocation) -> Int32 {
    let gateway: BrowserGateway
    do throws(ClientError) { gateway = try BrowserGateway() } catch { return call.fail(error.text) }
    // The link is of no use once this command has ended, so it is also printed for a browser that does not open.
    print(gateway.url + target, call)
    if !onlyPrints(call) { _ = open(secret: gateway.url + target, call, remedy: "open the link above.") }
    call.console.print("It works through \(session.name) until you press Ctrl-C.")
    exitQuietlyOnInterrupt()
    // An xdg-open that still runs would otherwise get this signal in place of the command.
    signal(SIGHUP, SIG_DFL)
    gateway.serve(client, through: session, call.console)
    return call.fail("The web UI is no longer served; run 'nomad ui' again.")
  }

  /// Opens a URL that holds a secret. Any local user can read the browser's arguments, so the browser gets a private
  /// file that redirects to the URL. The CLI cannot tell when the browser has read the file, so the file stays until
  /// the next run replaces it.
  private static func open(secret url: String, _ call: Invocation, remedy: String) -> Int32 {
    guard let directory = SavedClusters(call.environment)?.directory else {
      return call.fail("This user has no home directory for the sign-in file; \(remedy)")
    }
    let file = directory + "/sign-in.html"
    let target = url.replacing("&", with: "&amp;").replacing("\"", with: "&quot;")
    let page = """
      <!doctype html>
      <meta charset="utf-8">
      <meta http-equiv="refresh" content="0;url=\(target)">
      <title>Signing in</title>
      <a href="\(target)">Sign in</a>

      """
    makeDirectories(above: file)
    do throws(SystemError) { try writeFile(file, Array(page.utf8)) } catch {
      return call.fail("Could not write the sign-in file: \(error.text); \(remedy)")
    }
    call.console.printHint("A browser in a sandbox (Snap, Flatpak) may not read \(file). If so, \(remedy)")
    return open(file, call)
  }

  private static func open(_ url: String, _ call: Invocation) -> Int32 {
    do throws(SystemError) {
      // xdg-open may keep running as long as the browser does.
      let code = try call.system.start(["xdg-open", url]).wait(milliseconds: 2000) ?? 0
      guard code == 0 else { throw SystemError(text: "xdg-open: exit status \(code)") }
      return 0
    } catch {
      return call.fail("Error opening URL: 1 error occurred:\n\t* \(error.text)\n\n")
    }
  }

  static func page(ofJob id: String, in namespace: String) -> String {
    "jobs/\(id.percentEncoded())@\(namespace.isEmpty ? "default" : namespace.percentEncoded())"
  }
}

extension Invocation {
  var showsHints: Bool { !["0", "f", "false"].contains(environment("NOMAD_CLI_SHOW_HINTS")?.lowercased() ?? "") }

  private func printsUILink(_ client: APIClient) -> Bool {
    showsHints && !client.address.isSocket && client.tunnel == nil
  }

  /// A client whose next read takes that of `printUILink` along.
  func expectingUILink(_ client: APIClient) -> APIClient {
    var agent = client
    agent.namespace = ""
    return printsUILink(client) && !wantsJSONOrTemplate ? client.expecting([("/v1/agent/self", [])], of: agent) : client
  }

  /// Prints a link to the matching UI page, if the agent has the UI and CLI hints enabled. `onNomadd` prints
  /// further hints, which do not apply to Nomad's agents.
  func printUILink(
    _ text: String, page: String, _ client: APIClient, endsParagraph: Bool = false, onNomadd: () -> Void = {}
  ) {
    guard printsUILink(client) else { return }
    var agent = client
    agent.namespace = ""
    // The command already succeeded, so a failed request only drops the hint.
    guard let configuration = (try? agent.get("/v1/agent/self", as: AgentView.self))?.config, configuration.ui.enabled,
      configuration.ui.showCLIHints
    else { return }
    // With nomadd agents, the hint is for terminals only unless requested. Only nomadd reports `TrustedNetworks`.
    let isNomadd = configuration.trustedNetworks != .none
    guard !isNomadd || console.isTerminal || environment("NOMAD_CLI_SHOW_HINTS") != nil else { return }
    let head = console.styled("==> \(text) in the Web UI:", .bold, .magenta)
    let link = console.styled("\(client.address.text)/ui/\(page)", .blue)
    let lines = (console.usesColor ? "\n" : "\n\n") + "\(head) \(link)\n" + (endsParagraph ? "\n" : "")
    console.print(bytes: Array(lines.utf8), to: .error)
    if isNomadd { onNomadd() }
  }
}
