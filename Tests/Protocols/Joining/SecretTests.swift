import Base
import Crypto
import Testing

@testable import Joining

@Suite struct SecretTests {
  private let now = WallTime(unixNanoseconds: 1_800_000_000_000_000_000)
  private let secret = ClusterSecret.server(Array(0..<32))

  private func authority(_ secret: ClusterSecret, region: String = "global", days: Int64 = 0) throws -> ClusterAuthority
  {
    let time = WallTime(unixNanoseconds: now.unixNanoseconds + Interval.hours(24 * days).nanoseconds)
    return try #require(try secret.authority(region: region, at: time))
  }

  /// Stored secrets must give the same key in every release. Python's `cryptography` has computed this fingerprint.
  @Test func `the CA's key follows from the secret by HKDF and FIPS 186-5`() throws {
    let expected = "833a8a7dc0bdb52480ab153dad37a9032e881c29040eddf25f2cbe048d465db8"
    #expect(try authority(secret).pin.hexadecimal == expected)
  }

  @Test func `the cluster's secret gives every server the same CA, token and gossip key`() throws {
    let (first, late) = (try authority(secret), try authority(ClusterSecret(secret.text), days: 3))
    let stored = try ClusterAuthority(pem: late.pem, region: "global")
    #expect(try first.managementSecret() == stored.managementSecret())
    #expect(try first.firstGossipKey() == stored.firstGossipKey())
    #expect(stored.isFromSecret && stored.authority.certificate.isAcceptableAuthority)
    let issued = try first.certificate(for: PrivateKey.generate().publicKey, as: .server, addresses: [], at: now)
    let later = WallTime(unixNanoseconds: now.unixNanoseconds + Interval.hours(96).nanoseconds)
    try issued.verify(against: stored.trusted, through: [], at: later)

    let other = try authority(.generate())
    #expect(try other.managementSecret() != first.managementSecret())
    #expect(try other.firstGossipKey() != first.firstGossipKey())
    #expect(throws: CryptoError.self) { try issued.verify(against: other.trusted, through: [], at: later) }
    #expect(try !ClusterAuthority.create(region: "global", at: now).isFromSecret)
  }

  @Test func `all regions of a secret have one token, and those of init each their own`() throws {
    let west = try authority(secret, region: "west")
    #expect(try west.managementSecret() == authority(secret).managementSecret())
    #expect(try west.possibleManagementSecrets(in: "west").count == 2)
    #expect(try west.possibleManagementSecrets(in: "global") == [west.managementSecret()])
    let made = try ClusterAuthority.create(region: "global", at: now)
    #expect(try made.managementSecret() != ClusterAuthority(made.authority, region: "west").managementSecret())
  }

  @Test func `a client enrols again if it is a copy or has lost its certificate, but never under another CA`() throws {
    let (own, ended) = (try authority(secret), try authority(.generate()))
    let key = try PrivateKey.generate()
    var host = HostState()
    host.isComplete = true
    host.trusted = own.trusted
    host.credentials = (key, try own.certificate(for: key.publicKey, as: .client, addresses: [], at: now))
    host.client = HostState.Client()
    func verdicts() -> [SecretPlan.Verdict] { [own.pin, ended.pin].map { SecretPlan.verdict(on: host, pin: $0) } }
    #expect(verdicts() == [.inPlace, .unused])
    host.client?.isCopy = true
    #expect(verdicts() == [.setUp, .unused])
    host.client?.isCopy = false
    host.credentials = nil
    #expect(verdicts() == [.setUp, .unused])
  }

  @Test func `a rotation does not end on a secret that a host which is left out now may have`() throws {
    var plan = try RotationPlan(after: authority(secret), to: authority(.generate()), at: now)
    var server = RotationList.Machine(.server, name: "a", region: "global", address: "10.0.0.1:4647")
    var client = RotationList.Machine(.client, name: "b", region: "global", address: "10.0.0.2")
    (server.key, client.key) = ([1], [2])
    plan.recipients = [server.keyName]
    var list = RotationList()
    list.included = [server, client]
    #expect(!plan.hasServedHost(missingFrom: list))
    (list.included, list.leftOut) = ([server], [client])
    #expect(plan.hasServedHost(missingFrom: list))
    plan.excluded = list.exclusions
    #expect(!plan.hasServedHost(missingFrom: list))
    list.included = []
    #expect(plan.hasServedHost(missingFrom: list))
  }

  @Test func `the clients' secret admits clients in any region, and gives no CA`() throws {
    let derived = try ClusterSecret(secret.forClients(at: now).text)
    #expect(try derived.authority(region: "global", at: now) == nil)
    var token = try derived.clientToken(at: now)
    #expect(token.terms.isForGroup)
    for region in ["global", "west"] { #expect(try authority(secret, region: region).hasIssued(token)) }
    #expect(try !authority(.generate()).hasIssued(token))
    token.terms.role = .server
    #expect(try !authority(secret).hasIssued(token))
  }

  @Test func `a secret that is cut short or changed anywhere is refused, and not repeated`() throws {
    for text in [secret.text, try secret.forClients(at: now).text] {
      var damaged = (0..<text.count).map { String(text.prefix($0)) } + [text + "A"]
      damaged += text.indices.map { text[..<$0] + (text[$0] == "c" ? "s" : "c") + text[$0...].dropFirst() }
      for candidate in damaged {
        let error = #expect(throws: JoinFailure.self, "\(candidate)") { try ClusterSecret(candidate) }
        #expect(error?.description.contains(text.dropFirst(6).prefix(8)) == false)
      }
    }
  }

  @Test func `a server takes another secret only until it has a cluster`() throws {
    let (own, other) = (try authority(secret), try authority(.generate()))
    var host = HostState()
    host.region = "global"
    host.server = HostState.Server()
    #expect(SecretPlan.verdict(on: host, pin: own.pin) == .setUp)

    let key = try PrivateKey.generate()
    host.isComplete = true
    host.trusted = own.trusted
    host.credentials = (key, try own.certificate(for: key.publicKey, as: .server, addresses: [], at: now))
    host.server?.authority = own
    host.server?.storedGossipKey = try own.firstGossipKey()
    #expect([own.pin, other.pin].map { SecretPlan.verdict(on: host, pin: $0) } == [.inPlace, .setUp])
    #expect(try SecretPlan.steps(for: host, under: other).contains(.updateKeyring(other.firstGossipKey())))

    host.server?.isBlankCopy = true
    #expect(SecretPlan.verdict(on: host, pin: own.pin) == .setUp)
    let steps = try SecretPlan.steps(for: host, under: own)
    #expect(steps.contains(.forgetServerID))
    #expect(try steps.last == .installServer(own, key: nil, managementSecret: own.managementSecret()))
    host.server?.isBlankCopy = false

    host.server?.hasCommitted = true
    #expect([own.pin, other.pin].map { SecretPlan.verdict(on: host, pin: $0) } == [.inPlace, .unused])

    // After a rotation, a server that has lost its data must not begin a cluster with the former CA.
    host.trusted = try ClusterAuthority.create(region: "global", at: now).trusted
    host.server = HostState.Server()
    #expect(SecretPlan.verdict(on: host, pin: own.pin) == .unused)
  }
}
