import Base
import Testing
import Workload

@Suite struct RecordIDTests {
  @Test func `an ID survives a round trip through a string`() {
    let text = "5dd87104-630c-434d-5683-e1cb1bb936cd"
    #expect(AllocationID(text)?.description == text)
    #expect(AllocationID(text.uppercased())?.description == text)
  }

  @Test(arguments: ["", "5dd87104", "5dd87104-630c-434d-5683-e1cb1bb936cg", "5dd871040630c0434d056830e1cb1bb936cd"])
  func `any other string is not an ID`(_ text: String) {
    #expect(AllocationID(text) == nil)
  }

  @Test func `new IDs are version 4`() {
    var random = RandomSource(seed: 1)
    let text = AllocationID(using: &random).description
    #expect(Array(text)[14] == "4" && "89ab".contains(Array(text)[19]))
  }
}
