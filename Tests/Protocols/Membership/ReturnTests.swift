import Base
import Membership
import Testing

/// Members that come back after they were forced to leave.
@Suite struct ReturnTests {
  @Test func `the owner hears when a newcomer outruns an old leave intent`() {
    var single = Single()
    single.intent(leave: true, "b", at: 5, prune: true)
    single.alive("b", 1)
    #expect(single.status("b") == .leaving)
    _ = single.machine.takeEvents()
    single.intent(leave: false, "b", at: 6)
    let statuses = single.machine.takeEvents().compactMap { event -> MemberStatus? in
      if case .statusChanged(let member) = event { member.status } else { nil }
    }
    #expect(statuses == [.alive])
  }

  @Test func `a member that was pruned before it was found dead returns with its join intent`() {
    var single = Single { $0.broadcastTimeout = .zero }
    single.alive("b", 1)
    single.intent(leave: true, "b", at: 5, prune: true)
    single.pass(.seconds(2))
    #expect(single.status("b") == nil)
    single.intent(leave: false, "b", at: 6)
    #expect(single.status("b") == .alive)
  }
}
