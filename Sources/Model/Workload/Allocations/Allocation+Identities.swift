import Base
import Wire

/// The default identities of the tasks: secrets that only the allocation's client may see.
extension Allocation {
  public var hasIdentities: Bool { fields.range(of: "SignedIdentities") != nil }

  /// The root key that signed them; nil if there are none.
  public var signingKeyID: String? {
    guard let range = fields.range(of: "SigningKeyID") else { return nil }
    let bytes = fields.bytes
    var reader = MessagePackReader(bytes.bytes(range))
    return try? reader.readString()
  }

  public var withoutIdentities: Allocation {
    var copy = self
    copy.fields.remove("SignedIdentities")
    return copy
  }

  public mutating func setIdentities(_ tokens: [(task: String, token: String)], signedBy keyID: String) {
    fields.remove("SignedIdentities")
    fields.remove("SigningKeyID")
    fields.append("SignedIdentities") { out in
      out.packMapHeader(tokens.count)
      for (task, token) in tokens {
        out.pack(task)
        out.pack(token)
      }
    }
    fields.append("SigningKeyID") { $0.pack(keyID) }
  }
}
