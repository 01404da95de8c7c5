import Base
import Raft
import State
import Testing
import Wire

@Suite struct StateCheckTests {
  private func entry(_ check: StateCheck) -> LogEntry {
    LogEntry(index: 9, term: 1, kind: .command, data: check.encoded)
  }

  @Test func `servers that do not know the message can ignore it`() {
    for check in [StateCheck(.mark), StateCheck(.agreed(at: 7, digest: .max))] {
      #expect(StateCheck(entry(check)) == check)
      // Bit 7 is "ignore if unknown"; the lower bits are a type that no Nomad version uses.
      #expect(check.encoded[0] & 0x80 != 0 && (78..<127).contains(check.encoded[0] & 0x7F))
      var state = StateStore()
      var watches = WatchTable()
      let before = state.digest()
      #expect(state.apply(entry(check), waking: &watches) == .done)
      #expect(state.digest() == before && state.canSnapshot && state.lastIndex == 9)
    }
  }

  @Test func `the digest reflects the state and survives a snapshot`() throws {
    var state = StateStore()
    var digests: Set<UInt64?> = [state.digest()]
    for number in 1...50 {
      state.apply(UInt64(number), registration(identifier(number)))
      digests.insert(state.digest())
    }
    #expect(digests.count == 51)
    let again = try StateStore(snapshot: state.encodedSnapshot(), at: state.lastIndex)
    #expect(again.digest() == state.digest())
  }
}
