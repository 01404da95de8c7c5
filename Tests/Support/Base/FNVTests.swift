import Base
import Testing

@Suite struct FNVTests {
  @Test func `the hashes are the published ones, also in pieces`() {
    #expect(FNV.hash32("foobar".utf8) == 0xBF9C_F968)
    #expect(FNV.hash64("foobar".utf8) == 0x8594_4171_F739_67E8)
    #expect(FNV.hash64("bar".utf8, from: FNV.hash64("foo".utf8)) == 0x8594_4171_F739_67E8)
  }
}
