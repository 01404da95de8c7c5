import ACL
import Base
import Diagnostics
import Testing

@Suite struct ServerProblemsTests {
  private func problems(_ change: (inout Overview.Cluster) -> Void) -> [Diagnostic] {
    var cluster = Overview.Cluster()
    cluster.expected = 3
    cluster.present = 2
    cluster.voters = 3
    cluster.reachableVoters = 2
    cluster.quorumSize = 2
    change(&cluster)
    let scan = DiagnosticScan(rights: .management, at: WallTime(unixNanoseconds: 0))
    return scan.healthReport(cluster, backups: []).diagnostics.filter { $0.kind != .noNodes }
  }

  @Test func `a worse problem of the servers hides no other`() {
    let found = problems { cluster in
      cluster.stalledVoters = 1
      cluster.stuckNonvoters = ["s4"]
      cluster.fullDisks = ["s1"]
      cluster.serversWithoutAlerts = ["s2"]
    }
    let kinds = found.map(\.kind.rawValue).sorted()
    #expect(kinds == ["alerts-missing", "server-disk-full", "server-down", "server-stalled"])
    #expect(found.first?.cause.hasSuffix("The disk is nearly full on s1.") == true)
  }

  @Test(arguments: [2, 3]) func `a server that is no voter any more may have been removed by a recovery`(voters: Int) {
    let found = problems { $0.voters = voters }
    #expect(found.first?.remedy.contains("Never start") == (voters == 2))
  }
}
