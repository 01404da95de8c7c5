import Base

extension Function {
  static let networks: [String: Function] = [
    "cidrhost": Function([.init("prefix", .string), .init("hostnum", .number)]) { _, values throws(FunctionError) in
      let network = try NetworkPrefix(values[0].text)
      guard let address = network.host(values[1].number) else {
        throw .call("a /\(network.bits) network has no host \(values[1].number.text); pass a smaller number")
      }
      return .string(address.description)
    },
    "cidrnetmask": Function([.init("prefix", .string)]) { _, values throws(FunctionError) in
      .string(try NetworkPrefix(values[0].text).mask.description)
    },
    "cidrsubnet": Function([.init("prefix", .string), .init("newbits", .number), .init("netnum", .number)]) {
      _, values throws(FunctionError) in
      let network = try NetworkPrefix(values[0].text)
      let bits = try values[1].wholeNumber()
      guard bits >= 0, bits <= network.size - network.bits else {
        throw .call("a /\(network.bits) network has no room for \(bits) more bits; pass fewer")
      }
      guard let subnet = network.subnet(bits: bits, number: values[2].number) else {
        throw .call(
          "\(bits) new bits are too few for subnet \(values[2].number.text); pass more bits or a smaller number")
      }
      return .string(subnet.description)
    },
    "cidrsubnets": Function([.init("prefix", .string)], rest: .init("newbits", .number)) {
      _, values throws(FunctionError) in
      let network = try NetworkPrefix(values[0].text)
      var next: UInt128? = network.first
      var subnets: [String] = []
      for (index, value) in values.enumerated().dropFirst() {
        let added = try value.wholeNumber()
        guard added > 0 else { throw .argument(index, "pass 1 or more") }
        guard added <= network.size - network.bits else {
          throw .argument(
            index,
            "pass fewer bits: IPv\(network.size == 32 ? 4 : 6) has no "
              + "/\(network.bits.addingReportingOverflow(added).partialValue)")
        }
        let subnet = next.flatMap { network.next(at: $0, bits: network.bits + added) }
        guard let subnet else { throw .argument(index, "the network is used up; ask for fewer or smaller subnets") }
        subnets.append(subnet.description)
        next = subnet.end
      }
      return .strings(subnets)
    },
  ]
}

/// An `IPNetwork` as a number without its host bits, for the arithmetic that only the `cidr` functions need.
private struct NetworkPrefix: CustomStringConvertible {
  /// The lowest address, as a number.
  let first: UInt128
  let bits: Int
  /// The length of an address in bits: 32 or 128.
  let size: Int

  init(_ text: String) throws(FunctionError) {
    // `IPNetwork` allows a sign before the length, which job files do not.
    guard let network = IPNetwork(text), text.drop(while: { $0 != "/" }).dropFirst().allSatisfy(\.isNumber) else {
      throw .call("\"\(text)\" is no network; write one such as 10.0.0.0/16")
    }
    let bits = network.prefixLength
    switch network.base {
    case .v4(let value): self.init(UInt128(value), bits: bits, size: 32)
    case .v6(let high, let low, _): self.init(UInt128(high) << 64 | UInt128(low), bits: bits, size: 128)
    }
  }

  private init(_ address: UInt128, bits: Int, size: Int) {
    self.bits = bits
    self.size = size
    // Shifting by the full width yields zero.
    first = (address >> UInt128(max(size - bits, 0))) << UInt128(max(size - bits, 0))
  }

  private func address(_ value: UInt128) -> IPAddress {
    size == 32
      ? .v4(UInt32(truncatingIfNeeded: value))
      : .v6(high: UInt64(truncatingIfNeeded: value >> 64), low: UInt64(truncatingIfNeeded: value), zone: 0)
  }

  var description: String { "\(address(first))/\(bits)" }

  var mask: IPAddress {
    let ones: UInt128 = size == 32 ? UInt128(UInt32.max) : .max
    return address((ones >> UInt128(size - bits)) << UInt128(size - bits) & ones)
  }

  /// The first address after this network; `nil` when there is none.
  var end: UInt128? {
    let (sum, overflow) = first.addingReportingOverflow(size == bits ? 1 : UInt128(1) << UInt128(size - bits))
    return overflow || size == 32 && sum > UInt128(UInt32.max) ? nil : sum
  }

  /// The address of the host with this number, counted from the end if it is negative; nil if it is out of range.
  func host(_ number: Number) -> IPAddress? {
    let hostBits = size - bits
    guard let offset = number.integer else { return nil }
    let distance = UInt128(offset < 0 ? offset.magnitude - 1 : offset.magnitude)
    guard hostBits >= 128 || distance >> UInt128(hostBits) == 0 else { return nil }
    let all: UInt128 = hostBits == 0 ? 0 : .max >> UInt128(128 - hostBits)
    return address(first | (offset < 0 ? all - distance : distance))
  }

  func subnet(bits added: Int, number: Number) -> NetworkPrefix? {
    guard let number = number.integer, number >= 0 else { return nil }
    guard added >= 128 || UInt128(number) >> UInt128(added) == 0 else { return nil }
    let shift = size - bits - added
    return NetworkPrefix(first | (shift >= 128 ? 0 : UInt128(number) << UInt128(shift)), bits: bits + added, size: size)
  }

  /// The first subnet of that size at or after an address, within this one.
  func next(at address: UInt128, bits: Int) -> NetworkPrefix? {
    var subnet = NetworkPrefix(address, bits: bits, size: size)
    if subnet.first < address {
      guard let end = subnet.end else { return nil }
      subnet = NetworkPrefix(end, bits: bits, size: size)
    }
    return NetworkPrefix(subnet.first, bits: self.bits, size: size).first == first ? subnet : nil
  }
}
