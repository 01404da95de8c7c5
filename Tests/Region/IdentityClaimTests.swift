import Testing

@testable import Region

@Suite struct IdentityClaimTests {
  private func holds(_ expectation: IdentityClaim.Expectation, _ answer: ServerIdentity?) -> Bool {
    IdentityClaim(id: "x", address: "a", expectation: expectation).holds(answer)
  }

  @Test func `a server is present if it confirms its identity`() {
    #expect(holds(.isThere, ServerIdentity(id: "x", address: "a")))
    #expect(!holds(.isThere, ServerIdentity(id: "y", address: "a")))
    #expect(!holds(.isThere, ServerIdentity(id: "x", address: "behind a relay")))
    #expect(!holds(.isThere, nil))
    // Nomad servers do not report their identity.
    #expect(holds(.isThere, ServerIdentity()))
  }

  @Test func `a server is gone if it no longer answers at its old address`() {
    #expect(holds(.isGone(to: "b", isTaken: false), nil))
    #expect(holds(.isGone(to: "b", isTaken: false), ServerIdentity(id: "y", address: "a")))
    #expect(!holds(.isGone(to: "b", isTaken: false), ServerIdentity(id: "x", address: "a")))
    // The same machine, which still listens at its old address.
    #expect(holds(.isGone(to: "b", isTaken: false), ServerIdentity(id: "x", address: "b")))
    #expect(!holds(.isGone(to: "b", isTaken: false), ServerIdentity()))
    #expect(holds(.isGone(to: "b", isTaken: true), ServerIdentity()))
  }
}
