import Testing
import Wire

@testable import Workload

@Suite struct EncodedComparisonTests {
  private func map(_ pairs: (String, (inout [UInt8]) -> Void)...) -> [UInt8] {
    var out: [UInt8] = []
    out.packMapHeader(pairs.count)
    for (name, value) in pairs {
      out.pack(name)
      value(&out)
    }
    return out
  }

  @Test func `key order and number width do not matter`() {
    let first = map(("a", { $0.pack(signed: 200) }), ("b", { $0.pack(true) }))
    let second = map(("b", { $0.pack(true) }), ("a", { $0.pack(unsigned: 200) }))
    #expect(isSame(first, second, .tree))
  }

  @Test func `empty and absent are equal in a record but not in a tree`() {
    let first = map(("a", { $0.pack(signed: 1) }))
    let second = map(("a", { $0.pack(signed: 1) }), ("b", { $0.pack("") }), ("c", { $0.packNil() }))
    #expect(isSame(first, second, .record))
    #expect(!isSame(first, second, .tree))
  }

  @Test func `other values differ`() {
    let first = map(("a", { $0.pack(signed: 1) }))
    let second = map(("a", { $0.pack(signed: 2) }))
    let third = map(("a", { $0.pack(signed: 1) }), ("b", { $0.pack(signed: 1) }))
    for style in [EncodedComparison.Style.record, .tree] {
      #expect(!isSame(first, second, style))
      #expect(!isSame(first, third, style))
    }
  }
}
