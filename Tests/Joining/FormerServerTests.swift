import Testing

@testable import Joining

@Suite struct FormerServerTests {
  private func disposition(
    _ log: FormerServer.Log, id: String? = "member", hasLeader: Bool = true, cluster: String = "ours",
    adjust: (inout FormerServer) -> Void = { _ in }
  ) -> String {
    var region = RegionDetails()
    region.hasLeader = hasLeader
    region.raftCluster = cluster
    region.members = cluster.isEmpty ? [] : [AgentIdentity(id: "member", address: "10.0.0.1:4647")]
    var former = FormerServer(id: id, log: log)
    adjust(&former)
    switch former.disposition(in: region) {
    case .keep: return "keep"
    case .refuse: return "refuse"
    case .setAside(let reason): return reason
    }
  }

  @Test(arguments: [true, false]) func `a member keeps its log, also under another CA`(hasLeader: Bool) {
    #expect(disposition(.present(cluster: "ours"), hasLeader: hasLeader) { $0.hasOtherAuthority = true } == "keep")
    #expect(disposition(.present(cluster: ""), hasLeader: hasLeader) == "keep")
  }

  @Test(arguments: [true, false]) func `another cluster's log is never kept`(hasLeader: Bool) {
    for id in ["member", "stranger", nil] {
      #expect(disposition(.present(cluster: "theirs"), id: id, hasLeader: hasLeader).contains("another cluster"))
    }
    #expect(disposition(.present(cluster: "theirs"), hasLeader: false, cluster: "").contains("another cluster"))
  }

  @Test func `a server counts as removed only when a leader says so`() {
    #expect(disposition(.present(cluster: "ours"), id: "gone").contains("removed"))
    #expect(disposition(.present(cluster: "ours"), id: "gone", hasLeader: false) == "keep")
  }

  @Test func `a member without a usable log becomes a new server, if a leader can add one`() {
    #expect(disposition(.empty).contains("not its log"))
    #expect(disposition(.unreadable("torn")).contains("torn"))
    #expect(disposition(.unreadable("torn"), hasLeader: false) == "refuse")
    #expect(disposition(.empty, id: nil) == "keep")
  }

  @Test func `a copy is set aside although its ID is a member's`() {
    #expect(disposition(.present(cluster: "ours")) { $0.isCopy = true }.contains("copy"))
  }

  @Test func `a server that says nothing about its region leaves the decision to the CA`() {
    var former = FormerServer(id: "member", log: .present(cluster: "any"))
    #expect(former.disposition(in: nil) == .keep)
    former.hasOtherAuthority = true
    #expect(former.disposition(in: nil) != .keep)
  }
}
