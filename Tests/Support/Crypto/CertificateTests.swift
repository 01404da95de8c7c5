import Base
import Crypto
import Testing

@Suite struct CertificateTests {
  static let start = WallTime(unixNanoseconds: 1_800_000_000_000_000_000)
  let authority: CertificateAuthority
  let key: PrivateKey

  init() throws {
    authority = try CertificateAuthority.create(from: Self.start, for: .hours(1000))
    key = try PrivateKey.generate()
  }

  private func issue(_ names: [String], by issuer: CertificateAuthority? = nil) throws -> Certificate {
    try (issuer ?? authority).issue(
      to: key.publicKey, names: names, addresses: [.loopback, .v6(high: 0xFE80 << 48, low: 1, zone: 2)],
      from: Self.start, for: .hours(1))
  }

  private func time(_ seconds: Int64) -> WallTime {
    WallTime(unixNanoseconds: Self.start.unixNanoseconds + seconds * 1_000_000_000)
  }

  /// Only the last 16 decoded keys and certificates are remembered.
  @Test func `keys and certificates stay distinct and usable after many others were decoded`() throws {
    let keys = try (0..<20).map { _ in try PrivateKey.generate() }
    let signatures = try keys.map { try PrivateKey(pem: $0.pem).sign([1]) }
    let issued = try (0..<20).map { try issue(["host\($0)"]) }
    for (position, key) in keys.enumerated() {
      #expect(try PrivateKey(pem: key.pem) == key && key.publicKey.verifySignature([1], with: signatures[position]))
      #expect(!key.publicKey.verifySignature([1], with: signatures[(position + 1) % 20]))
      let read = try Certificate(pem: issued[position].pem)
      #expect(read.dnsNames == ["host\(position)"] && read.isSigned(by: authority.certificate))
    }
  }

  @Test func `a certificate says what it was issued for`() throws {
    let certificate = try issue(["server.eu.west.nomad", "localhost"])
    #expect(certificate.dnsNames == ["server.eu.west.nomad", "localhost"])
    #expect(certificate.addresses == [.loopback, .v6(high: 0xFE80 << 48, low: 1, zone: 0)])
    #expect(certificate.notBefore == 1_800_000_000 && certificate.notAfter == 1_800_003_600)
    #expect(certificate.subject.description == "CN=server.eu.west.nomad")
    #expect(certificate.issuer.commonName == "Nomad Agent CA " + authority.certificate.serialNumber)
    #expect(certificate.publicKey == key.publicKey && !certificate.isAuthority && authority.certificate.isAuthority)
    #expect(certificate.identity.region(as: .server) == "eu.west" && certificate.identity.region(as: .client) == nil)
  }

  @Test func `keys and certificates survive PEM`() throws {
    let certificate = try issue(["client.global.nomad"])
    #expect(key.pem.hasPrefix("-----BEGIN EC PRIVATE"))
    #expect(try PrivateKey(pem: certificate.pem + key.pem) == key)
    let text = certificate.pem + key.pem + authority.certificate.pem
    #expect(try Certificate.all(inPEM: text) == [certificate, authority.certificate])
    #expect(throws: CryptoError("it holds no certificate in PEM form")) { try Certificate(pem: key.pem) }
    #expect(throws: CryptoError.self) { try Certificate.all(inPEM: text + certificate.pem.prefix(200)) }
    #expect(throws: CryptoError.self) { try PrivateKey(pem: "") }
    #expect(throws: CryptoError.self) { try Certificate(der: Array(certificate.der.dropLast())) }
  }

  @Test func `verification names the fault`() throws {
    let certificate = try issue(["client.global.nomad"])
    try certificate.verify(against: [authority.certificate], at: time(10))
    #expect(throws: CryptoError("it expired at 2027-01-15T09:00:00Z, and it is 2027-01-15T09:00:01Z here")) {
      try certificate.verify(against: [authority.certificate], at: time(3601))
    }
    #expect(throws: CryptoError.self) { try certificate.verify(against: [authority.certificate], at: time(-1)) }
    let namesake = try CertificateAuthority.create(
      subject: authority.certificate.subject, from: Self.start, for: .hours(1))
    #expect(throws: CryptoError("it is signed by an unknown CA, \"\(certificate.issuer.commonName ?? "")\"")) {
      try certificate.verify(against: [namesake.certificate], through: [authority.certificate], at: time(10))
    }
  }

  @Test func `a limited CA vouches only for its domains`() throws {
    let limited = try CertificateAuthority.create(permittedDomains: ["nomad"], from: Self.start, for: .hours(1))
    #expect(limited.certificate.permittedDomains == ["nomad"])
    try issue(["server.global.nomad"], by: limited).verify(against: [limited.certificate], at: time(10))
    let other = try issue(["example.com"], by: limited)
    #expect(throws: CryptoError.self) { try other.verify(against: [limited.certificate], at: time(10)) }
  }

  @Test func `a name cannot smuggle in another`() {
    #expect(throws: CryptoError.self) { try issue(["client.global.nomad", "a,DNS:server.global.nomad"]) }
  }

  @Test func `only a CA with its own key signs`() throws {
    #expect(throws: CryptoError.self) { try CertificateAuthority(certificate: authority.certificate, key: key) }
    #expect(throws: CryptoError.self) { try CertificateAuthority(certificate: issue(["a"]), key: key) }
  }

  @Test func `a request proves its key`() throws {
    var der = try CertificateRequest(for: key).der
    #expect(try CertificateRequest(der: der).publicKey == key.publicKey)
    der[der.count - 1] ^= 1
    #expect(throws: CryptoError.self) { try CertificateRequest(der: der) }
  }

  @Test func `a signature holds for one message and one key`() throws {
    let signature = try key.sign([1, 2, 3])
    #expect(key.publicKey.verifySignature([1, 2, 3], with: signature))
    #expect(
      !key.publicKey.verifySignature([1, 2], with: signature) && !key.publicKey.verifySignature([1, 2, 3], with: []))
    #expect(!authority.key.publicKey.verifySignature([1, 2, 3], with: signature))
  }

  @Test func `key derivation gives test case 3 of RFC 5869`() {
    let key = Digest.sha256.deriveKey(from: [UInt8](repeating: 0x0B, count: 22), purpose: "", count: 8)
    #expect(key == [0x8D, 0xA4, 0xE7, 0x75, 0xA5, 0x63, 0xC1, 0x8F])
  }
}
