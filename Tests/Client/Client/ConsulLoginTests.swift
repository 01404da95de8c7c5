import Base
import JSON
import Testing
import Workload

@testable import Client

@Suite struct ConsulLoginTests {
  /// Answers the login's next call when it is due, and returns its path.
  private func answer(_ login: inout ConsulLogin, _ reply: ConsulMachine.Reply) throws -> String? {
    var random = RandomSource(seed: 1)
    let now = try #require(login.deadline)
    defer { login.handle(reply, ConsulSettings(), at: now, using: &random) }
    return login.nextCall(ConsulSettings(), at: now)?.path
  }

  @Test func `a token is handed out once Consul's servers have it`() throws {
    var login = ConsulLogin(IdentityRequest())
    #expect(login.deadline == nil)
    login.identity.take("jwt", at: .start)
    #expect(try answer(&login, .success(["SecretID": "a"])) == "login")
    #expect(try answer(&login, .failure(status: 403, "ACL not found")) == "token/self?stale")
    #expect(login.secret == nil && login.issued == "a")
    _ = try answer(&login, .success(.null))
    #expect(login.secret == "a")
  }

  @Test func `a token outlasts an outage, but not its deletion`() throws {
    var login = ConsulLogin(IdentityRequest(), secret: "a")
    for status in [0, 500] { _ = try answer(&login, .failure(status: status, "away")) }
    #expect(login.phase == .valid && login.deadline == .start + ConsulLogin.verificationInterval * 2)
    _ = try answer(&login, .failure(status: 403, "ACL not found"))
    #expect(login.phase == .loggingIn && login.issued == nil)
  }

  @Test(arguments: [.failure(status: 403, "no"), .success(["SecretID": "a\r\nb"])] as [ConsulMachine.Reply])
  func `a failed login is repeated with a fresh identity`(reply: ConsulMachine.Reply) throws {
    var login = ConsulLogin(IdentityRequest())
    let query = login.identity.query
    login.identity.take("jwt", at: .start)
    _ = try answer(&login, reply)
    #expect(login.issued == nil && login.problem != nil && login.identity.query != query)
  }

  @Test func `a logout waits for the token's service, and is repeated until the token is gone`() {
    var logouts = ConsulLogouts()
    let ended = ConsulAnnouncement(tokens: ["kept"], endedTokens: ["a"])
    logouts.take(ended, after: ConsulAnnouncement(tokens: ["kept", "a"]))
    #expect(logouts.nextCall(inUse: ["a"], at: .start) == nil)
    #expect(logouts.nextCall(inUse: [], at: .start)?.token == "a")
    #expect(logouts.handle(.failure(status: 500, "no leader"), at: .start) == "no leader")
    #expect(logouts.nextCall(inUse: [], at: .start) == nil)
    let later = Instant.start + .minutes(1)
    #expect(logouts.nextCall(inUse: [], at: later)?.token == "a")
    #expect(logouts.handle(.failure(status: 403, "ACL not found"), at: later) == nil)
    logouts.take(ended, after: ended)
    #expect(logouts.nextCall(inUse: [], at: later) == nil)
  }

  @Test func `only so many logouts are remembered`() {
    var logouts = ConsulLogouts()
    logouts.take(ConsulAnnouncement(endedTokens: Set((0...ConsulLogouts.pendingMax).map(String.init))), after: nil)
    #expect(logouts.nextCall(inUse: [], at: .start)?.token == "1")
  }
}
