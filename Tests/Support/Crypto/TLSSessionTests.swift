import Base
import COpenSSL
import Glibc
import Testing

@testable import Crypto

/// Two sessions in memory.
@Suite struct TLSSessionTests {
  private let (dialer, acceptor): (TLSSession, TLSSession)

  /// Shakes hands one byte at a time.
  init() throws {
    let now = WallTime(unixNanoseconds: Int64(time(nil)) * 1_000_000_000)
    let authority = try CertificateAuthority.create(from: now, for: .hours(1))
    let key = try PrivateKey.generate()
    let certificate = try authority.issue(
      to: key.publicKey, names: ["a"], addresses: [.loopback], from: now, for: .hours(1))
    let context = try TLSContext(trusting: [authority.certificate], showing: .init(chain: [certificate], key: key))
    dialer = try TLSSession(.dialHost(name: "127.0.0.1", verifies: true), in: context)
    acceptor = try TLSSession(.acceptHTTPS(verifiesClient: false), in: context)
    var (plain, flight) = ([UInt8](), [UInt8]())
    dialer.receive(RawSpan(), into: &plain, replying: &flight)
    for session in [acceptor, dialer, acceptor] {
      let bytes = flight
      flight = []
      for offset in bytes.indices { session.receive(bytes.bytes(offset..<offset + 1), into: &plain, replying: &flight) }
    }
    try #require(dialer.peer?.certificate == certificate.der && acceptor.peer?.certificate == [])
  }

  private func deliver(_ ciphertext: [UInt8]) -> [UInt8] {
    var (plain, reply) = ([UInt8](), [UInt8]())
    acceptor.receive(ciphertext.bytes, into: &plain, replying: &reply)
    return plain
  }

  private func records(_ plain: [UInt8]) -> [UInt8] {
    var ciphertext: [UInt8] = []
    dialer.send(plain.bytes, into: &ciphertext)
    return ciphertext
  }

  @Test func `what comes with the end is delivered`() {
    var ciphertext = records([1, 2])
    dialer.close(into: &ciphertext)
    #expect(deliver(ciphertext) == [1, 2] && acceptor.ending == .closed)
  }

  @Test func `a repeated record ends the session`() {
    let ciphertext = records([1])
    #expect(deliver(ciphertext + ciphertext) == [1])
    #expect(acceptor.ending == .failed(.broken("decryption failed or bad record mac")))
  }

  @Test(arguments: [(2, false), (100, true)])
  func `key updates are followed, but not by the hundred`(count: Int, fails: Bool) {
    let ciphertext = (0..<count).flatMap { _ in
      unsafe SSL_key_update(dialer.raw, SSL_KEY_UPDATE_NOT_REQUESTED)
      return records([1])
    }
    #expect((deliver(ciphertext).count < count) == fails)
    #expect(acceptor.ending == (fails ? .failed(.broken("too many messages without data")) : nil))
  }
}
