import Base
import Region
import Testing

@Suite struct RememberedMembersTests {
  @Test func `a line of the gossip snapshot may be cut anywhere`() {
    let whole = "alive: one.global 10.0.0.1:4648"
    let other = "alive: two.global 10.0.0.2:4648"
    for length in 0..<other.count {
      let lines = [whole, String(other.prefix(length))]
      let found = RegionConfiguration.rememberedMembers(in: lines, keepingFailed: false)
      #expect(found.first == SocketAddress("10.0.0.1:4648"), "cut after \(length) characters")
    }
  }
}
