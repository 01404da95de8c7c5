/// Human-readable byte sizes.
public enum ByteSize {
  /// The bytes of `512`, `100MB`, `1.5 GiB` or `2g`, in any case and rounded to the nearest byte. Nil for anything
  /// else, and for 8 EiB or more.
  ///
  /// A unit with an `i` counts in powers of 1024, one without in powers of `kilo`: 1000 for Nomad, 1024 for container
  /// engines.
  public static func parse(_ text: String, kilo: Int64 = 1000) -> Int64? {
    let number = text.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
    var unit = text[number.endIndex...].drop { $0 == " " }.lowercased()
    if unit.hasSuffix("b") { unit.removeLast() }
    let isBinary = unit.count == 2 && unit.hasSuffix("i")
    if isBinary { unit.removeLast() }
    let parts = number.split(separator: ".", omittingEmptySubsequences: false)
    // With 20 digits and tebibytes, nothing below overflows.
    guard let power = ["", "k", "m", "g", "t"].firstIndex(of: unit), parts.count <= 2, number.count <= 20,
      let digits = Int128(parts.joined())
    else { return nil }
    let factor = (0..<power).reduce(Int128(1)) { product, _ in product * Int128(isBinary ? 1024 : kilo) }
    let divisor = parts.dropFirst().joined().reduce(Int128(1)) { product, _ in product * 10 }
    return Int64(exactly: (digits * factor + divisor / 2) / divisor)
  }
}
