import Testing
import Workload

@Suite struct PortRangesTests {
  @Test func `repeated and overlapping ports are merged`() {
    let ports = PortRanges("9,1,1,4-6,3-5,4,x")
    let found: [Int] = (0...10).filter { ports.contains($0) }
    #expect(ports.ranges.count == 3)
    #expect(found == [1, 3, 4, 5, 6, 9])
  }
}
