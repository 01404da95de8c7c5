import Testing

@testable import Joining

@Suite struct FormerServerTests {
  private func disposition(
    _ log: FormerServer.Log, id: String? = "member", hasLeader: Bool = true, cluster: String = "ours",
    hasOtherAuthority: Bool = false, adjust: (inout FormerServer) -> Void = { _ in }
  ) -> String {
    var region = RegionDetails()
    region.hasLeader = hasLeader
    region.serverID = "peer"
    region.raftCluster = cluster
    region.members = cluster.isEmpty ? [] : [AgentIdentity(id: "member", address: "10.0.0.1:4647")]
    var former = FormerServer(id: id, log: log)
    adjust(&former)
    switch former.disposition(in: region, hasOtherAuthority: hasOtherAuthority) {
    case .keep: return "keep"
    case .refuse: return "refuse"
    case .setAside(let reason): return reason
    }
  }

  @Test(arguments: [true, false]) func `a member keeps its log, also under another CA`(hasLeader: Bool) {
    #expect(disposition(.present(cluster: "ours"), hasLeader: hasLeader, hasOtherAuthority: true) == "keep")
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

  @Test func `a prepared recovery goes on only with the server that answers, and only without a leader`() {
    func outcome(keeping servers: String, hasLeader: Bool) -> String {
      disposition(.present(cluster: "ours"), hasLeader: hasLeader) { $0.pendingRecovery = ("peers.json", servers) }
    }
    #expect(outcome(keeping: "member peer", hasLeader: false) == "keep")
    #expect(outcome(keeping: "member", hasLeader: false) == "refuse")
    #expect(outcome(keeping: "member peer", hasLeader: true).contains("recovery"))
  }
}
