import Base
import HTTP
import Wire

/// Documents whose format is defined by OpenID Connect, not by the RPC that answers them.
enum WellKnownDocument: Sendable {
  case keySet
  case discovery

  /// The document for a reply; nil if the servers have no issuer to discover.
  func content(of reply: RawSpan) throws(WireError) -> JSONValue? {
    var keys: [JSONValue] = []
    var discovery: JSONValue?
    var reader = MessagePackReader(reply)
    for _ in 0..<(try reader.readMapHeader()) {
      switch try reader.readString() {
      case "PublicKeys": for _ in 0..<(try reader.readArrayHeader()) { keys.append(try Self.key(&reader)) }
      case "OIDCDiscovery": if try !reader.readNil() { discovery = try Self.provider(&reader) }
      default: try reader.skip()
      }
    }
    return self == .keySet ? .object(["keys": .array(keys)]) : discovery
  }

  private static func provider(_ reader: inout MessagePackReader) throws(WireError) -> JSONValue {
    let texts = ["Issuer": "issuer", "JWKS": "jwks_uri"]
    let lists = [
      "IDTokenAlgs": "id_token_signing_alg_values_supported", "ResponseTypes": "response_types_supported",
      "Subjects": "subject_types_supported",
    ]
    var document = JSONObject()
    for _ in 0..<(try reader.readMapHeader()) {
      let field = try reader.readString()
      if let name = texts[field] {
        document[name] = .string(try reader.readString())
      } else if let name = lists[field] {
        var list: [JSONValue] = []
        for _ in 0..<(try reader.readArrayHeader()) { list.append(.string(try reader.readString())) }
        document[name] = .array(list)
      } else {
        try reader.skip()
      }
    }
    return .object(document)
  }

  private static func key(_ reader: inout MessagePackReader) throws(WireError) -> JSONValue {
    var key = JSONObject()
    var bytes: ArraySlice<UInt8> = []
    for _ in 0..<(try reader.readMapHeader()) {
      switch try reader.readString() {
      case "KeyID": key["kid"] = .string(try reader.readString())
      case "Algorithm": key["alg"] = .string(try reader.readString())
      case "Use": key["use"] = .string(try reader.readString())
      case "PublicKey": bytes = try reader.readByteArray()[...]
      default: try reader.skip()
      }
    }
    if key["alg"]?.string == "EdDSA" {
      key["kty"] = "OKP"
      key["crv"] = "Ed25519"
      key["x"] = .string(Base64.encodeForURL(Array(bytes)))
    } else {
      // PKCS #1: a sequence of the modulus and the exponent.
      var numbers = try element(&bytes)
      key["kty"] = "RSA"
      for name in ["n", "e"] { key[name] = .string(Base64.encodeForURL(Array(try element(&numbers).drop { $0 == 0 }))) }
    }
    return .object(key)
  }

  /// Takes one DER element off the front and returns its content.
  private static func element(_ bytes: inout ArraySlice<UInt8>) throws(WireError) -> ArraySlice<UInt8> {
    guard bytes.popFirst() != nil, let first = bytes.popFirst(), first <= 0x82 else { throw .malformed }
    var count = Int(first)
    if first >= 0x80 {
      count = bytes.prefix(Int(first - 0x80)).reduce(0) { $0 << 8 | Int($1) }
      bytes = bytes.dropFirst(Int(first - 0x80))
    }
    guard count <= bytes.count else { throw .truncated }
    defer { bytes = bytes.dropFirst(count) }
    return bytes.prefix(count)
  }
}
