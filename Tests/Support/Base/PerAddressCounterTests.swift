import Base
import Testing

@Suite struct PerAddressCounterTests {
  private let a = IPAddress.v4(1)
  private let b = IPAddress.v4(2)

  @Test func `counts an IPv6 network as one address`() throws {
    var tally = PerAddressCounter()
    tally.add(3, to: try #require(IPAddress("2001:db8::1")))
    tally.add(4, to: try #require(IPAddress("2001:db8::2")))
    tally.add(1, to: try #require(IPAddress("2001:db8:0:1::1")))
    #expect(tally[try #require(IPAddress("2001:db8::9"))] == 7)
    #expect(tally.holders == 2 && tally.total == 8)
    tally.add(-1, to: try #require(IPAddress("2001:db8:0:1::1")))
    #expect(tally.holders == 1 && tally.total == 7)
  }

  @Test func `the largest item of the heaviest address is picked first`() {
    // One large item from an honest peer weighs less than many from one address.
    let holdings = [(id: 1, host: a, amount: 50), (2, b, 20), (3, b, 25), (4, b, 15)]
    #expect(PerAddressCounter.largestConsumer(of: holdings) == 3)
    #expect(PerAddressCounter.largestConsumer(of: [(id: 1, host: a, amount: 5), (2, a, 5)]) == 2)
    #expect(PerAddressCounter.largestConsumer(of: [(id: 1, host: a, amount: 0)]) == nil)
  }

  @Test func `a share shrinks with more holders down to a minimum`() {
    var tally = PerAddressCounter()
    #expect(tally.share(of: 1000, atLeast: 10) == 1000)
    for host in 0..<4 { tally.add(1, to: .v4(UInt32(host))) }
    #expect(tally.share(of: 1000, atLeast: 10) == 250)
    #expect(tally.share(of: 1000, atLeast: 300) == 300)
  }
}
