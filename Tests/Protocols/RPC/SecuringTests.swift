import Base
import RPC
import Testing
import Wire

/// Which first bytes are accepted with TLS, and from whom.
@Suite struct SecuringTests {
  private static func configuration(_ change: (inout RPCSecurity) -> Void = { _ in }) -> RPCConfiguration {
    var security = RPCSecurity(region: "global")
    change(&security)
    var configuration = RPCConfiguration()
    configuration.tls = security
    return configuration
  }

  /// A connection whose handshake has succeeded.
  private func secured(as identity: PeerIdentity, _ configuration: RPCConfiguration = configuration()) -> Driver {
    var driver = Driver(configuration: configuration)
    driver.receive("04 16")
    driver.collect()
    driver.machine.handleSecured(driver.id, TLSPeer(identity: identity), at: driver.now)
    return driver
  }

  @Test(arguments: [
    (PeerIdentity(.server, of: "global"), CertificateRole.server), (PeerIdentity(.client, of: "global"), .client),
    (PeerIdentity(.server, of: "west"), .other), (PeerIdentity(names: ["*.global.nomad"]), .other),
  ])
  func `only a server of the region gets to Raft`(identity: PeerIdentity, certificateRole: CertificateRole) throws {
    var caller = secured(as: identity)
    caller.receive("06")
    let session = caller.session()
    #expect(session.map(caller.machine.certificateRole(of:)) == certificateRole)
    var peer = secured(as: identity)
    peer.receive("02")
    peer.collect()
    #expect(
      peer.isClosed == (certificateRole != .server) && peer.takeEvents().count == (certificateRole == .server ? 1 : 0))
  }

  @Test(arguments: ["01", "02", "03", "05", "06", "4a"])
  func `a plain connection is closed without a byte`(first: String) {
    var driver = Driver(configuration: Self.configuration())
    driver.receive(first)
    #expect(driver.takeSent() == "" && driver.isClosed && driver.takeEvents().isEmpty)
  }

  @Test func `bytes that come during the handshake are never read as a request`() {
    var driver = Driver(configuration: Self.configuration())
    driver.receive("04 06", chunk: 1)
    driver.collect()
    #expect(driver.handshakes == [.acceptAgent(region: "global")] && driver.isClosed && driver.takeEvents().isEmpty)
  }

  @Test(arguments: ["04", "4a", ""])
  func `inside TLS there is no second handshake, and no endless wait`(first: String) {
    var driver = secured(as: PeerIdentity(.client, of: "global"), Self.configuration { $0.acceptsJoiners = true })
    driver.receive(first)
    driver.advance(by: .seconds(first.isEmpty ? 5 : 0))
    driver.collect()
    #expect(driver.isClosed && driver.handshakes.count == 1)
  }

  @Test func `a joiner is handed over and gets no session`() {
    var driver = Driver(configuration: Self.configuration { $0.acceptsJoiners = true })
    driver.receive("4a 16")
    driver.collect()
    let peer = TLSPeer(identity: PeerIdentity(names: []), sessionSecret: [1])
    driver.machine.handleSecured(driver.id, peer, at: driver.now)
    #expect(driver.takeEvents() == [.joinConnection(driver.id, from: clientAddress, peer)])
    #expect(driver.handshakes == [.acceptJoiner] && !driver.machine.owns(driver.id))
  }

  @Test func `a plain session loses its standing when the upgrade ends`() throws {
    var driver = Driver(configuration: Self.configuration { $0.isUpgrading = true })
    driver.receive("06")
    let found = driver.session()
    let session = try #require(found)
    #expect(driver.machine.certificateRole(of: session) == .unchecked)
    driver.machine.setSecurity(RPCSecurity(region: "global"))
    #expect(driver.machine.certificateRole(of: session) == .other)
  }

  @Test func `a connection serves only the region that it was checked for`() {
    var driver = Driver(configuration: Self.configuration(), accepts: false)
    for regions in [[serverAddress: "west"], [serverAddress: "west"], [:]] {
      driver.machine.setOtherRegions(regions)
      _ = driver.machine.call(
        .statusPing, to: serverAddress, deadline: .distantFuture, at: driver.now, effects: &driver.effects
      ) { $0.packMapHeader(0) }
    }
    driver.collect()
    #expect(driver.handshakes == ["west", "global"].map { .dialServer(region: $0, orPlain: false) })
  }
}
