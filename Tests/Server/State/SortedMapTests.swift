import Base
import Testing

@testable import State

/// The container behind every table and index.
@Suite struct SortedMapTests {
  @Test func `it agrees with a dictionary while chunks split and empty`() {
    var (map, model, random) = (SortedMap<UInt64, Int>(), [UInt64: Int](), RandomSource(seed: 1))
    for round in 0..<6 {
      let (copy, keysBefore) = (map, model.keys.sorted())
      for step in 0..<900 {
        let key = random.next() % 2000
        map.update(key, or: 0) { $0 += step }
        model[key, default: 0] += step
      }
      // Whole chunks go: first ones, then middle ones, then last ones.
      for key in UInt64(round % 3 * 600)..<UInt64(round % 3 * 600 + 800) {
        #expect(map.remove(key) == model.removeValue(forKey: key))
      }
      let keys = model.keys.sorted()
      #expect(map.entries.map { $0.key } == keys && copy.entries.map { $0.key } == keysBefore)
      #expect(keys.indices.allSatisfy { map[at: $0] == model[keys[$0]] && map.lowerBound(keys[$0]) == $0 })
      #expect(map.forEach(from: 1000) { _, _ in false } == keys.first { $0 >= 1000 })
    }
    for key in model.keys { map.remove(key) }
    #expect(map == SortedMap() && map[1] == nil && map.lowerBound(1) == 0)
  }
}
