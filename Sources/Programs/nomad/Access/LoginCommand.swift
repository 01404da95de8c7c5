import Base
import Flags
import HTTP

/// `nomad login`.
enum LoginCommand {
  private static let defaultCallback = "localhost:4649"
  private static let failure = "Error performing login"
  /// How long a code is offered to a cluster that has no leader. Providers let it expire after a minute or so.
  private static let electionWait = Interval.seconds(30)

  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["login"], synopsis: "Get a token from your identity provider", usage: "[options]",
        help: "Gets a token from a login in the browser (OIDC), or for a JWT of an issuer such as a CI system. If you "
          + "have accepted an invitation from 'acl invite -auth-method', later commands use that token.",
        options: [
          Option(.method, .string, "<name>", "The auth method, if it is not the invitation's or the default one."),
          Option(.loginToken, .string, "<jwt>", "The JWT."),
          Option(.oidcCallbackAddr, .string, "<host:port>", "Where the browser returns. Default: \(defaultCallback)"),
          JobCommands.json,
        ],
        run: { $0.arguments.isEmpty ? $0.withClient(run) : $0.failWithUsage("This command takes no arguments") })
    ]
  }

  /// The auth method with this name, or the default one for an empty name.
  static func method(named name: String, _ client: APIClient) throws(ClientError) -> AuthMethodView {
    let list = try client.sendRequest("GET", "/v1/acl/auth-methods", failing: "Error listing ACL auth methods")
    let methods = list.list(of: AuthMethodView.self)
    if let method = methods.first(where: { name.isEmpty ? $0.isDefault : $0.name == name }) { return method }
    throw ClientError(
      text: name.isEmpty
        ? "Must specify an auth method name, no default found" : "Error: method \(name) not found in the state store. ")
  }

  private static func run(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    let invitation = call.namesAgent ? nil : try call.invitation()
    let name = call.flags.string(.method)
    let method = try method(named: name.isEmpty ? invitation?.authMethod ?? "" : name, client.withoutToken)
    let jwt = call.flags.string(.loginToken)
    let token: JSONValue
    if method.type == "OIDC" {
      guard jwt.isEmpty else { return call.fail("-login-token needs a method of type JWT; \(method.name) uses OIDC.") }
      token = try logInWithBrowser(by: method.name, call, client.withoutToken, invitation)
    } else {
      guard !jwt.isEmpty else { return call.fail("You need to provide a login token.") }
      let body: RequestBody<LoginField> = [.authMethodName: .string(method.name), .loginToken: .string(jwt)]
      token = try client.withoutToken.sendRequest("PUT", "/v1/acl/login", body.bytes, failing: failure)
    }
    if !call.wantsJSONOrTemplate {
      call.console.print("Successfully logged in via \(method.type) and \(method.name)\n")
    }
    let code = TokenCommands.kind.show(token, call)
    if try !keep(token.as(ACLTokenView.self), in: invitation, call), method.type == "OIDC", !call.wantsJSONOrTemplate {
      call.console.printHint("To use this token, set NOMAD_TOKEN to its Secret ID.")
    }
    return code
  }

  /// Saves the token, and returns true, if an accepted invitation is meant for it. One that came with its own token is
  /// left alone, because nothing could bring that token back.
  private static func keep(_ token: ACLTokenView, in invitation: Invitation?, _ call: Invocation) throws(ClientError)
    -> Bool
  {
    let variables = call.system.environment()
    guard var invitation, !invitation.authMethod.isEmpty, variables[Invitation.variable] == nil,
      let file = Invitation.file(in: call.environment)
    else { return false }
    invitation.token = token.secretID
    do throws(SystemError) { try writeFile(file, Array((invitation.text + "\n").utf8)) } catch {
      throw ClientError(text: "The token could not be kept, so set NOMAD_TOKEN to it: \(error.text)")
    }
    call.console.printHint(
      variables["NOMAD_TOKEN"] == nil
        ? "Later commands use this token. It is kept in \(file)."
        : "NOMAD_TOKEN is set, and overrides this token; unset it.")
    return true
  }

  private static func logInWithBrowser(
    by method: String, _ call: Invocation, _ client: APIClient, _ invitation: Invitation?
  ) throws(ClientError) -> JSONValue {
    let callback = try OIDCCallback(at: call.flags.ifGiven(.oidcCallbackAddr, call.flags.string) ?? defaultCallback)
    var body: RequestBody<LoginField> = [
      .authMethodName: .string(method), .clientNonce: .string(randomBytes(20).hexadecimal),
      .redirectURI: .string(callback.uri),
    ]
    let url = try client.sendRequest("PUT", "/v1/acl/oidc/auth-url", body.bytes, failing: failure)
      .as(AuthURLView.self).authURL
    // The desktop would hand any other kind of URL to some other program.
    guard url.hasPrefix("https://") || url.hasPrefix("http://"),
      let state = HTTPQuery(String(url.drop { $0 != "?" }.dropFirst())).first("state")
    else { throw ClientError(text: "\(failure): \(url.quoted) is not the login page of a provider") }
    openBrowser(at: url, call)
    return try callback.receive(state: state) {
      call.console.error($0)
    } complete: { reply throws(ClientError) in
      body[.state] = .string(state)
      body[.code] = .string(reply.first("code") ?? "")
      body[.issuer] = .string(reply.first("iss") ?? "")
      return try complete(body, call, client, invitation)
    }
  }

  private static func openBrowser(at url: String, _ call: Invocation) {
    let note = "Log in with your browser. If it does not open, visit:\n\n    \(url)\n\n"
    call.console.print(bytes: Array(note.utf8), to: .error)
    // The browser may outlive this command, so it must neither hold nor write to a pipe that waits for the token.
    let words = ["/bin/sh", "-c", "xdg-open \"$0\" </dev/null >/dev/null 2>&1 &", url]
    do throws(SystemError) { _ = try call.system.start(words).wait(milliseconds: 10_000) } catch {
      call.console.printHint("No browser was started: \(error.text)")
    }
  }

  /// Servers may have failed while the user was typing. Other errors are final, as the provider takes a code only once.
  private static func complete(
    _ body: RequestBody<LoginField>, _ call: Invocation, _ client: APIClient, _ invitation: Invitation?
  ) throws(ClientError) -> JSONValue {
    var client = client
    let end = call.system.now() + electionWait.nanoseconds
    while true {
      do throws(ClientError) {
        return try client.sendRequest("PUT", "/v1/acl/oidc/complete-auth", body.bytes, failing: failure)
      } catch {
        guard error.code == .noLeader || error.code.isUnreachable, call.system.now() < end else { throw error }
      }
      call.system.pause(1000)
      if let url = invitation?.locatingServer(like: client).address, let address = try? Address(url) {
        client.address = address
      }
    }
  }
}

extension APIClient {
  /// People log in because their token has expired, so it is not sent. Only a task's socket
  /// needs a token for every request.
  fileprivate var withoutToken: APIClient {
    var client = self
    if !address.isSocket { client.token = "" }
    return client
  }
}
