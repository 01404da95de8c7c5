import Base
import Membership
import Testing

@testable import Region

@Suite struct ServerVersionTests {
  private func entry(version: Int, alerts: String?) throws -> ServerEntry {
    var tags = SerfTags()
    for (key, value) in ["role": "nomad", "region": "global", "port": "5647", "build": "1.6.0"] { tags[key] = value }
    tags["nomadd"] = "\(version)"
    tags["alerts"] = alerts
    return try ServerEntry(
      name: "other.global", gossipAddress: SocketAddress(.loopback, port: 5648), tags: tags, status: .alive)
  }

  @Test(arguments: [ServerFeature.signedIdentities, .alerts, .orderedGroups, .preparedReleases, .reboots])
  func `the oldest supported release and this one have a feature that Nomad lacks`(feature: ServerFeature) throws {
    let versions = [0, 10, RegionMachine.protocolVersion]
    #expect(try versions.map { try entry(version: $0, alerts: nil).supports(feature) } == [false, true, true])
  }

  @Test func `only a server that would announce a receiver is said to lack one`() throws {
    let current = RegionMachine.protocolVersion
    #expect(try entry(version: current, alerts: nil).lacksAlerts)
    #expect(try entry(version: current, alerts: "1").lacksAlerts == false)
    #expect(try entry(version: 0, alerts: nil).lacksAlerts == false)
  }
}
