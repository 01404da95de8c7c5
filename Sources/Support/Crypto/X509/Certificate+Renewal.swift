import Base
import COpenSSL

extension Certificate {
  /// The name by which its ACME server knows it (RFC 9773, section 4.1); nil without an authority key identifier.
  public var renewalID: String? {
    guard let certificate: OpaquePointer = try? unsafe Self.load(der) else { return nil }
    defer { unsafe X509_free(certificate) }
    guard let key = unsafe X509_get0_authority_key_id(certificate),
      let serial: [UInt8] = unsafe OpenSSL.encode({ unsafe i2d_ASN1_INTEGER(X509_get0_serialNumber(certificate), $0) })
    else { return nil }
    let keyID: [UInt8] = unsafe Array(
      UnsafeBufferPointer(start: ASN1_STRING_get0_data(key), count: Int(ASN1_STRING_length(key))))
    // A serial number has at most 20 bytes, so its tag and its length take two.
    return Base64.encodeForURL(keyID) + "." + Base64.encodeForURL(Array(serial.dropFirst(2)))
  }
}
