import Base
import Crypto
import JSON

extension Function {
  static let secrets: [String: Function] = [
    "md5": digest(.md5),
    "sha1": digest(.sha1),
    "sha256": digest(.sha256),
    "sha512": digest(.sha512),
    "uuidv4": Function([]) { environment, _ in .string(environment.random.uuid()) },
    "uuidv5": Function([.init("namespace", .string), .init("name", .string)]) { _, values throws(FunctionError) in
      let bytes = try namespace(values[0].text) + Array(values[1].text.utf8)
      guard var digest = Digest.sha1.of(bytes)?.prefix(16), digest.count == 16 else { throw .noDigest }
      // Set the UUID's version (5) and variant bits, as RFC 4122 requires.
      digest[6] = digest[6] & 0x0F | 0x50
      digest[8] = digest[8] & 0x3F | 0x80
      return .string(Array(digest).uuidText)
    },
    "bcrypt": Function([.init("str", .string)], rest: .init("cost", .number)) {
      environment, values throws(FunctionError) in
      guard values.count <= 2 else { throw .call("pass only the text, and perhaps a cost") }
      let requested = values.count > 1 ? try values[1].wholeNumber() : 10
      guard requested <= 31 else {
        throw .call("the cost \(requested) is out of range; pass one from 4 to 31")
      }
      // As in Go's bcrypt, a cost below the minimum of 4 means the default of 10.
      let cost = requested < 4 ? 10 : requested
      guard cost <= environment.bcryptCostMax else {
        throw .call("a cost of \(cost) takes too long here; at most \(environment.bcryptCostMax) is allowed")
      }
      // Each of the 2^cost rounds is charged as 100 steps.
      environment.cost += 100 << min(cost, 12)
      let salt = (0..<16).map { _ in UInt8(truncatingIfNeeded: environment.random.next()) }
      guard let hash = Secrets.bcrypt(values[0].text, cost: cost, salt: salt) else { throw .noDigest }
      return .string(hash)
    },
    "rsadecrypt": Function([.init("ciphertext", .string), .init("privatekey", .string)]) {
      _, values throws(FunctionError) in
      let text = values[0].text
      let bytes: [UInt8]
      do {
        bytes = try Base64.decode(text)
      } catch {
        throw .call("\"\(text)\" is not Base64; encode the encrypted bytes with it")
      }
      switch Secrets.decrypt(bytes, key: Array(values[1].text.utf8)) {
      case .success(let plain): return .string(String(decoding: plain, as: UTF8.self).normalized)
      case .failure(let error): throw error
      }
    },
  ]

  private static func digest(_ kind: Digest) -> Function {
    Function([.init("str", .string)]) { _, values throws(FunctionError) in
      guard let digest = kind.of(Array(values[0].text.utf8)) else { throw .noDigest }
      return .string(digest.hexadecimal)
    }
  }

  /// One of the four RFC 4122 namespaces, or any UUID.
  private static func namespace(_ name: String) throws(FunctionError) -> [UInt8] {
    let known: [String: UInt8] = ["dns": 0x10, "url": 0x11, "oid": 0x12, "x500": 0x14]
    if let last = known[name] {
      return [0x6B, 0xA7, 0xB8, last, 0x9D, 0xAD, 0x11, 0xD1, 0x80, 0xB4, 0x00, 0xC0, 0x4F, 0xD4, 0x30, 0xC8]
    }
    let digits = name.filter { $0 != "-" }.utf8.map { Character(Unicode.Scalar($0)).hexDigitValue }
    let refusal = FunctionError.call("\(name) is no namespace; pass dns, url, oid, x500 or a UUID")
    guard name.utf8.count == 36, digits.count == 32 else { throw refusal }
    var bytes: [UInt8] = []
    for index in stride(from: 0, to: 32, by: 2) {
      guard let high = digits[index], let low = digits[index + 1] else { throw refusal }
      bytes.append(UInt8(high << 4 | low))
    }
    return bytes
  }
}

extension FunctionError {
  fileprivate static let noDigest = FunctionError.call("the cryptographic library does not support this algorithm")
}
