import ACLRecords
import Base
import Crypto
import State

/// The secrets of one login by OIDC.
///
/// No server remembers an attempt. Its secrets are derived from a root key, the caller's request and the public part of
/// `state`. So any later leader can complete it, and a stranger who begins logins fills no table.
struct OIDCAttempt {
  /// Enough for a password and a second factor.
  private static let lifeSeconds: Int64 = 600

  /// `st_KEY_EXPIRY_SALT_MAC`: the ID of the root key, Unix seconds, a UUID, and hexadecimal digits.
  let state: String
  /// The claim that the ID token must have. Unlike in Nomad it is not the caller's nonce, which thus stays out of all
  /// URLs: whoever reads them cannot complete the login.
  let nonce: String
  /// PKCE's secret and its SHA-256 (RFC 7636, section 4).
  let verifier: String, challenge: String

  init(beginning login: OIDCRequest, by method: AuthMethod, in state: StateStore, at now: WallTime) throws {
    let key = try RootKey(state.activeRootKey)
    let head = "st_\(key.id)_\(now.unixSeconds + Self.lifeSeconds)_\(try ACLAdmitter.newSecret())"
    try self.init(head: head, login, method, key)
  }

  /// Throws unless this caller has begun the attempt recently, with the same redirect URI and an unchanged method.
  init(completing login: OIDCRequest, by method: AuthMethod, in state: StateStore, at now: WallTime) throws {
    let unknown = RequestError.invalid("no OIDC request found for client nonce and state; log in again")
    let parts = login.state.split(separator: "_", maxSplits: 4)
    guard parts.count == 5, let stored = state.rootKey(String(parts[1])), let expiry = Int64(parts[2]) else {
      throw unknown
    }
    try self.init(head: parts.dropLast().joined(separator: "_"), login, method, RootKey(stored))
    guard Array(self.state.utf8).isEqualInConstantTime(to: Array(login.state.utf8)) else { throw unknown }
    guard now.unixSeconds <= expiry else {
      throw RequestError.invalid("the login has taken more than \(Self.lifeSeconds / 60) minutes; log in again")
    }
  }

  private init(head: String, _ login: OIDCRequest, _ method: AuthMethod, _ key: RootKey) throws {
    let content = [head, method.name, "\(method.modifyIndex)", login.clientNonce, login.redirectURI].packed
    guard let code = key.authenticationCode(of: content, purpose: "oidc state"),
      let nonce = key.authenticationCode(of: content, purpose: "oidc nonce"),
      let secret = key.authenticationCode(of: content, purpose: "oidc verifier"),
      let digest = Digest.sha256.of(Array(Base64.encodeForURL(secret).utf8))
    else { throw RequestError.refused("SHA-256 is not available") }
    state = head + "_" + code.prefix(16).hexadecimal
    self.nonce = Base64.encodeForURL(nonce)
    verifier = Base64.encodeForURL(secret)
    challenge = Base64.encodeForURL(digest)
  }
}
