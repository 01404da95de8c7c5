import Base
import COpenSSL

/// The subject or issuer of a certificate.
public struct DistinguishedName: Hashable, Sendable, CustomStringConvertible {
  /// One attribute, by OpenSSL's short name: `C`, `ST`, `L`, `street`, `postalCode`, `O`, `OU`, `CN`.
  public struct Part: Hashable, Sendable {
    /// The attribute's short name, such as `CN`.
    public var key: String
    public var value: String

    public init(_ key: String, _ value: String) {
      self.key = key
      self.value = value
    }
  }

  /// From the most general to the most specific.
  public var parts: [Part]

  public init(_ parts: [Part]) { self.parts = parts }

  /// The value of the last `CN` part; nil if there is none.
  public var commonName: String? { parts.last { $0.key == "CN" }?.value }

  /// In the order and with the escapes of RFC 4514: `CN=Nomad Agent CA,O=Example\, Inc.`
  public var description: String {
    parts.reversed().map { part in
      part.key.uppercased() + "=" + part.value.map { ",+\"\\<>;".contains($0) ? "\\\($0)" : "\($0)" }.joined()
    }.joined(separator: ",")
  }

  init(_ name: OpaquePointer?) {
    parts = unsafe (0..<X509_NAME_entry_count(name)).compactMap { position in
      let entry = unsafe X509_NAME_get_entry(name, position)
      var text: UnsafeMutablePointer<UInt8>?
      let count = unsafe ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(entry))
      defer { unsafe copenssl_free(text) }
      guard count >= 0, let key = unsafe OBJ_nid2sn(OBJ_obj2nid(X509_NAME_ENTRY_get_object(entry))) else { return nil }
      let value = unsafe String(decoding: UnsafeBufferPointer(start: text, count: Int(count)), as: UTF8.self)
      return unsafe Part(String(cString: key), value)
    }
  }

  func write(into name: OpaquePointer?) throws(CryptoError) {
    for part in parts {
      let count = Int32(clamping: part.value.utf8.count)
      guard unsafe X509_NAME_add_entry_by_txt(name, part.key, MBSTRING_UTF8, part.value, count, -1, 0) == 1 else {
        throw OpenSSL.failure("\(part.value.quoted) cannot be the \(part.key) of a certificate")
      }
    }
  }
}
