import COpenSSL
import Synchronization

/// Remembers the last few results of decoding keys and certificates. OpenSSL 3.0 takes up to a millisecond for each,
/// and an agent needs its own key and its CA dozens of times while it starts, and again for each host that it admits.
final class Decoded<Value: Sendable>: Sendable {
  private static var countMax: Int { 16 }
  /// A longer input, such as a system's bundle of CAs, is not kept.
  private static var bytesMax: Int { 4 << 10 }

  /// Oldest first.
  private let entries: Mutex<[(input: [UInt8], value: Value)]> = .init([])

  /// The remembered value for this input, or else that of `decode`.
  func value(of input: some Collection<UInt8>, decode: () throws(CryptoError) -> Value) throws(CryptoError) -> Value {
    guard input.count <= Self.bytesMax else { return try decode() }
    let bytes: [UInt8] = Array(input)
    if let known = entries.withLock({ $0.first { $0.input == bytes }?.value }) { return known }
    let value: Value = try decode()
    entries.withLock { all in
      if all.count == Self.countMax { all.removeFirst() }
      all.append((bytes, value))
    }
    return value
  }
}

/// One reference to an `EVP_PKEY` or an `X509`. OpenSSL lets threads share these, as long as none changes them.
@safe final class SharedObject: @unchecked Sendable {
  private let pointer: OpaquePointer
  private let isKey: Bool

  /// Takes over the caller's reference. Throws if the pointer is nil.
  init(_ pointer: OpaquePointer?, isKey: Bool, failure: String) throws(CryptoError) {
    guard let pointer = unsafe pointer else { throw OpenSSL.failure(failure) }
    unsafe self.pointer = pointer
    self.isKey = isKey
  }

  deinit { if isKey { unsafe EVP_PKEY_free(pointer) } else { unsafe X509_free(pointer) } }

  /// A further reference, which the caller frees.
  func retained() -> OpaquePointer {
    if isKey { unsafe EVP_PKEY_up_ref(pointer) } else { unsafe X509_up_ref(pointer) }
    return unsafe pointer
  }
}
