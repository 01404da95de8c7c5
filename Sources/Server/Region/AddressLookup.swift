import Base

/// What the I/O layer has found for a join entry: an address, a name, a file, a program or a cloud.
public struct AddressLookup: Hashable, Sendable {
  public var addresses: [SocketAddress]
  /// The addresses of each name that was looked up.
  public var names: [[SocketAddress]]
  /// What has not resolved, and why. Each text begins with the entry.
  public var failures: [String]
  /// The entry has listed names that are still being looked up, so another answer follows.
  public var isPartial: Bool

  public init(
    _ addresses: [SocketAddress] = [], names: [[SocketAddress]] = [], failures: [String] = [], isPartial: Bool = false
  ) {
    self.addresses = addresses
    self.names = names
    self.failures = failures
    self.isPartial = isPartial
  }

  /// A whole answer replaces this one. A partial answer only adds to it.
  public mutating func update(with answer: AddressLookup) {
    guard answer.isPartial else { return self = answer }
    let known = Set(addresses)
    addresses += answer.addresses.filter { !known.contains($0) }
    names += answer.names.filter { !$0.allSatisfy(known.contains) }
  }
}
