import Testing

@testable import Client

@Suite struct DiskSourceTests {
  @Test func `a node's address adds nothing to the URL of its disk`() {
    for address in ["10.0.0.1:4646", "[fd00::1]:4646", "node-1.example:4646"] {
      #expect(PeerQueryReply(httpAddress: address).diskRefusal(needsHTTPS: false) == nil)
    }
    for address in ["a:1/other", "a:1?b", "a:1#", "ada@a:1", "a:1\n"] {
      #expect(PeerQueryReply(httpAddress: address).diskRefusal(needsHTTPS: false) != nil)
    }
  }

  @Test(arguments: [false, true])
  func `a client with HTTPS fetches disks only over HTTPS`(servesHTTPS: Bool) {
    let reply = PeerQueryReply(httpAddress: "a:1", servesHTTPS: servesHTTPS)
    #expect((reply.diskRefusal(needsHTTPS: true) == nil) == servesHTTPS)
  }
}
