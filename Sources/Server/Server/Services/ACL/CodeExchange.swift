import ACLRecords
import Base
import JSON
import RPC
import State

/// The requests that turn a provider's authorization code into an ID token and the user's claims (OpenID Connect
/// Core 1.0, sections 3.1.3 and 5.3).
public struct CodeExchange: Hashable, Sendable {
  /// One request to the provider. It holds secrets, so redirects must not be followed.
  public struct Call: Sendable {
    public let url: String
    /// The certificates to trust, in PEM; empty for those of the system.
    public let authorities: String
    /// The value of the header `Authorization`.
    public let authorization: String?
    /// The URL-encoded body of a POST; nil for a GET.
    public let form: String?
  }

  /// Returns the HTTP status and the body, or throws if there is no response.
  public typealias Send = (Call) throws(RPCErrorMessage) -> (status: Int, body: [UInt8])

  /// A code works once, so two requests with the same code must not share an answer.
  let caller: CallerID
  let provider: OIDCProvider
  let settings: AuthMethod.Settings
  let code: String, redirectURI: String, verifier: String

  /// Sends up to three requests. The answer is a JSON object with `id_token` and perhaps `userinfo`, both unchecked, or
  /// with the provider's `refusal`. It is a failure if the provider does not respond.
  public func perform(_ send: Send) -> Lookup.Answer {
    do { return .success(Array(try outcome(send).text().utf8)) } catch { return .failure(error) }
  }

  private func outcome(_ send: Send) throws(RPCErrorMessage) -> JSONValue {
    let tokens = try redeem(send)
    guard tokens.status == 200, let idToken = tokens.body["id_token"]?.string else {
      let reason = tokens.refusal ?? "it has sent no ID token"
      return ["refusal": .string("failed to exchange token with provider: \(reason)")]
    }
    guard let url = provider.userInfoURL else { return ["id_token": .string(idToken)] }
    guard let access = tokens.body["access_token"]?.string, access.utf8.allSatisfy({ $0 >= 0x20 }) else {
      return Self.userInfoRefusal("it has sent no usable access token")
    }
    let user = try ask(url, authorization: "Bearer " + access, form: nil, send)
    guard user.status == 200, user.body.object != nil else {
      return Self.userInfoRefusal(user.refusal ?? "they are not plain JSON")
    }
    return ["id_token": .string(idToken), "userinfo": user.body]
  }

  private static func userInfoRefusal(_ reason: String) -> JSONValue {
    ["refusal": .string("failed to retrieve the user info claims: \(reason); OIDCDisableUserInfo does without them")]
  }

  /// Discovery does not say whether this client must send its secret in the header or in the form, so both are tried.
  private func redeem(_ send: Send) throws(RPCErrorMessage) -> Reply {
    var form = ["code": code, "grant_type": "authorization_code", "redirect_uri": redirectURI]
    if provider.usesPKCE { form["code_verifier"] = verifier }
    var first: Reply?
    if !settings.clientSecret.isEmpty {
      let pair = Array("\(settings.clientID.percentEncoded()):\(settings.clientSecret.percentEncoded())".utf8)
      let reply = try ask(provider.tokenURL, authorization: "Basic " + Base64.encode(pair.bytes), form: form, send)
      if reply.status == 200 || reply.blamesCode { return reply }
      first = reply
      form["client_secret"] = settings.clientSecret
    }
    form["client_id"] = settings.clientID
    let reply = try ask(provider.tokenURL, authorization: nil, form: form, send)
    // The first request may have used the code up.
    return reply.blamesCode ? first ?? reply : reply
  }

  private func ask(
    _ url: String, authorization: String?, form: [String: String]?, _ send: Send
  ) throws(RPCErrorMessage) -> Reply {
    let (status, body) = try send(
      Call(
        url: url, authorities: settings.discoveryAuthorities, authorization: authorization,
        form: form.map(OIDCProvider.encode)))
    return Reply(status: status, body: (try? JSONValue(parsing: body)) ?? .null)
  }

  private struct Reply {
    let status: Int
    /// Null if it is not JSON, like a proxy's error page.
    let body: JSONValue

    var blamesCode: Bool { body["error"]?.string == "invalid_grant" }

    /// The error of RFC 6749, section 5.2. Nothing else of the body is shown, because the caller is unauthenticated.
    var refusal: String? {
      let words = ["error", "error_description"].compactMap { body[$0]?.string }.joined(separator: ": ")
      guard !words.isEmpty else { return status == 200 ? nil : "the provider has answered with status \(status)" }
      return "the provider has refused: " + String(decoding: words.utf8.prefix(512), as: UTF8.self).quoted
    }
  }
}
