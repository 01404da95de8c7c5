import Testing

@testable import JobFile

@Suite struct CaseMappingTests {
  /// This is very slow if each scalar copies the text before it.
  @Test func `a long text changes its case in one pass`() {
    let upper = String(repeating: "aß", count: 300_000).mappedOneToOne(\.uppercaseMapping)
    #expect(upper == String(repeating: "Aß", count: 300_000))
  }
}
