import Base
import Testing

@testable import Configuration

@Suite struct AddressChoiceTests {
  /// `layout` is a list such as `eth0=10.0.0.1 eth1=10.1.0.1`. The default route is on `eth0`.
  private func facts(_ layout: String) throws -> HostFacts {
    let interfaces = try layout.split(separator: " ").map { entry in
      let parts = entry.split(separator: "=").map(String.init)
      let address = try #require(IPAddress(parts[1]))
      return InterfaceAddress(name: parts[0], address: address, hasDefaultRoute: parts[0] == "eth0")
    }
    return HostFacts(hostName: "host", interfaces: interfaces)
  }

  @Test(arguments: [
    ("eth0=10.0.2.15 eth1=192.168.56.1", "192.168.56.1"), ("eth0=10.0.2.15 docker0=172.17.0.1", "10.0.2.15"),
    ("eth0=198.51.100.1 eth0=10.10.0.5 eth1=10.114.0.2", "10.114.0.2"), ("eth0=198.51.100.1", "198.51.100.1"),
    ("eth0=198.51.100.1 eth0=192.168.128.1 wg0=10.9.0.1", "192.168.128.1"), ("eth0=10.0.0.1 eth1=10.1.0.1", "10.0.0.1"),
  ])
  func `a first server passes over addresses that lead nowhere`(layout: String, chosen: String) throws {
    #expect(try facts(layout).addressForFirstServer == IPAddress(chosen))
  }

  @Test(arguments: [("10.1.0.1", "10.2.0.9"), ("198.51.100.1", "198.51.100.9")])
  func `a preference outlasts a new lease`(before: String, after: String) throws {
    let address = try #require(IPAddress(before))
    let preference = try #require(try facts("eth0=198.51.100.1 eth0=10.0.0.1 eth1=10.1.0.1").preference(for: address))
    let later = try facts("eth0=198.51.100.9 eth0=10.0.0.1 eth1=10.2.0.9")
    #expect(later.address(preferring: preference) == IPAddress(after))
    #expect(later.preference(for: address) == nil)
  }

  /// Each route is `peer>source`.
  @Test(arguments: [
    ("10.8.0.1>10.8.0.2", "10.8.0.2"), ("fd00:1::1>fd00:1::2", "fd00:1::2"), ("10.8.0.2>10.8.0.2", "10.8.0.2"),
    ("fd00:1::1>fd00:1::2 10.8.0.1>10.8.0.2", "10.8.0.2"), ("203.0.113.9>192.168.1.5 10.9.0.1>10.8.0.2", "10.8.0.2"),
    ("10.7.0.1>192.168.1.5 10.8.0.1>10.8.0.2", "10.8.0.2"), ("127.0.1.1>127.0.0.1", ""), ("172.17.0.2>172.17.0.1", ""),
    ("10.8.0.1>none", ""),
  ])
  func `the route to the peers chooses the address, in any order`(routes: String, chosen: String) throws {
    let host = try facts("eth0=192.168.1.5 eth0=fd00:1::2 wg0=10.8.0.2 docker0=172.17.0.1 lo=127.0.0.1")
    let pairs = routes.split(separator: " ").map { $0.split(separator: ">").map { IPAddress(String($0)) } }
    let peers: [IPAddress] = pairs.compactMap { $0[0] }
    for order in [peers, peers.reversed()] {
      #expect(host.address(toReach: order) { peer in pairs.first { $0[0] == peer }?[1] } == IPAddress(chosen))
    }
  }

  @Test func `a command's error names its configuration file, and no other argument`() {
    let text = "/etc/nomadd.d/rclone.conf /s3cr3t"
    let command = ["rclone"] + text.split(separator: " ").map(String.init)
    #expect(text.redacting(argumentsOf: command) == "/etc/nomadd.d/rclone.conf <redacted>")
  }
}
