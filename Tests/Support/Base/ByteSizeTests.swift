import Base
import Testing

@Suite struct ByteSizeTests {
  @Test(arguments: [
    ("512", 512), ("7b", 7), ("100MB", 100_000_000), ("1.5 GiB", 1_610_612_736), ("2g", 2_000_000_000), (".5k", 500),
    ("0.0015kb", 2), ("9223372036854775807", Int64.max),
  ])
  func `sizes are read with their units`(text: String, bytes: Int64) { #expect(ByteSize.parse(text) == bytes) }

  @Test func `container engines count in powers of 1024`() { #expect(ByteSize.parse("64m", kilo: 1024) == 64 << 20) }

  @Test(arguments: [
    "", ".", "MB", "-1", "1.2.3", "1ib", "1 x", "1e3", "9223372036854775808", "99999999999999999999TiB",
  ])
  func `anything else is refused`(text: String) { #expect(ByteSize.parse(text) == nil) }
}
