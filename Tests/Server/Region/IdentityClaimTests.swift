import Testing

@testable import Region

@Suite struct IdentityClaimTests {
  private func isConfirmed(_ expectation: IdentityClaim.Expectation, _ answer: ServerIdentity?) -> Bool {
    IdentityClaim(id: "x", address: "a", expectation: expectation).isConfirmed(answer)
  }

  @Test func `a server is present if it confirms its identity`() {
    #expect(isConfirmed(.isThere, ServerIdentity(id: "x", address: "a")))
    #expect(!isConfirmed(.isThere, ServerIdentity(id: "y", address: "a")))
    #expect(!isConfirmed(.isThere, ServerIdentity(id: "x", address: "behind a relay")))
    #expect(!isConfirmed(.isThere, nil))
    // Nomad servers do not report their identity.
    #expect(isConfirmed(.isThere, ServerIdentity()))
  }

  @Test func `a server is gone if it no longer answers at its old address`() {
    #expect(isConfirmed(.isGone(to: "b", isTaken: false), nil))
    #expect(isConfirmed(.isGone(to: "b", isTaken: false), ServerIdentity(id: "y", address: "a")))
    #expect(!isConfirmed(.isGone(to: "b", isTaken: false), ServerIdentity(id: "x", address: "a")))
    // The same machine, which still listens at its old address.
    #expect(isConfirmed(.isGone(to: "b", isTaken: false), ServerIdentity(id: "x", address: "b")))
    #expect(!isConfirmed(.isGone(to: "b", isTaken: false), ServerIdentity()))
    #expect(isConfirmed(.isGone(to: "b", isTaken: true), ServerIdentity()))
  }

  @Test func `an unanswered query removes no server that answers Raft`() {
    let left = IdentityClaim(id: "a", address: "10.0.0.1:4647", expectation: .isGone(to: "", isTaken: true))
    #expect(left.isInconclusiveWithoutReply(lastContact: .milliseconds(50)))
    #expect(!left.isInconclusiveWithoutReply(lastContact: .seconds(3)))
    #expect(!left.isInconclusiveWithoutReply(lastContact: nil))
  }
}
