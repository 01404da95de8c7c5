import Testing
import Workload

@testable import Server

@Suite struct ServiceReadTests {
  @Test func `a few large registrations are a long list`() {
    var registration = ServiceRegistration()
    #expect(!DiscoveryService.isLong(Array(repeating: registration, count: LongList.length)))
    registration.tags = [String(repeating: "x", count: 200_000)]
    #expect(DiscoveryService.isLong(Array(repeating: registration, count: 16)))
  }
}
