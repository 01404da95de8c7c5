import Base
import Crypto
import Joining
import Testing

@Suite struct DamagedAuthorityTests {
  @Test func `no changed byte of the CA's certificate is accepted`() throws {
    let now = WallTime(unixNanoseconds: 1_800_000_000_000_000_000)
    let whole = try ClusterAuthority.create(region: "global", at: now)
    let der = whole.authority.certificate.der
    var decodable = 0
    for position in der.indices {
      var changed = der
      changed[position] ^= 1
      guard let certificate = try? Certificate(der: changed) else { continue }
      decodable += 1
      #expect(throws: CryptoError.self, "byte \(position)") {
        try ClusterAuthority(pem: whole.authority.key.pem + certificate.pem, region: "global")
      }
    }
    #expect(decodable > 100)
  }
}
