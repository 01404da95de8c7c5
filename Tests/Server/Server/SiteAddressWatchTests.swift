import Base
import IngressRecords
import Testing
import Workload

@testable import Server

@Suite struct SiteAddressWatchTests {
  /// Three nodes that do as they are told, unless they are silent or refuse.
  private struct Site {
    var watch = SiteAddressWatch(SiteAddress(), at: .start)
    var settings = SiteAddressWatch.Settings(address: "10.0.0.200")
    var hosts = ["a", "b", "c"].map {
      SiteAddressWatch.Host(id: $0, name: $0, publicAddresses: ["ip-" + $0], address: $0, takesWork: true)
    }
    var failures: [String: NodeFailure] = [:]
    var holders: Set<String> = []
    var wasUnheld = false
    var now = Instant.start

    mutating func run(seconds: Int) {
      for _ in 0..<seconds * 10 {
        now += .milliseconds(100)
        watch.update(settings, hosts: hosts, exists: { _ in true }, at: now)
        for order in watch.orders(settings, isHookDone: false, at: now) {
          if failures[order.nodeID] == nil {
            if order.address.isEmpty { holders.remove(order.nodeID) } else { holders.insert(order.nodeID) }
            wasUnheld = wasUnheld || holders.isEmpty
          }
          watch.handle(failures[order.nodeID], of: order, at: now)
        }
      }
    }
  }

  private var site = Site()

  init() { site.run(seconds: 1) }

  @Test mutating func `a silent holder is replaced after three seconds, and lets go when it returns`() {
    site.failures["a"] = .silent("")
    site.run(seconds: 2)
    #expect(site.holders == ["a"])
    site.run(seconds: 2)
    #expect(site.watch.record.holder == "b" && site.watch.record.healthy == ["ip-b", "ip-c"])
    site.failures = [:]
    site.run(seconds: 1)
    #expect(site.holders == ["b"] && site.watch.record.healthy.count == 3)
  }

  @Test mutating func `a drained holder lets go only after the next one has the address`() {
    site.hosts[0].takesWork = false
    site.failures["b"] = .refused("no such network")
    site.run(seconds: 1)
    #expect(site.holders == ["c"] && !site.wasUnheld)
  }

  @Test mutating func `the former holder serves while a provider moves the address`() {
    site.settings.hasHook = true
    site.hosts[0].takesWork = false
    site.run(seconds: 7)
    #expect(site.holders == ["a", "b"])
    site.run(seconds: 2)
    #expect(site.holders == ["b"])
  }

  @Test mutating func `without any proxy, the address and the last records stay`() {
    site.hosts = []
    site.run(seconds: 30)
    #expect(site.holders == ["a"] && site.watch.record.healthy.count == 3)
  }

  @Test mutating func `an address that every host refuses is not reported as held`() {
    site.settings.address = "192.0.2.1"
    for host in site.hosts { site.failures[host.id] = .refused("no such network") }
    site.run(seconds: 1)
    #expect(!site.watch.record.isHeld && site.watch.record.failure.hasSuffix("no such network"))
  }

  @Test mutating func `a later leader takes the address from the holders of an earlier one`() {
    site.failures["a"] = .notConnected
    site.run(seconds: 4)
    let items = site.watch.record.items
    site.watch = SiteAddressWatch(SiteAddress { name in items.first { $0.name == name }?.value }, at: site.now)
    site.failures = [:]
    site.run(seconds: 1)
    #expect(site.holders == ["b"])
  }
}
