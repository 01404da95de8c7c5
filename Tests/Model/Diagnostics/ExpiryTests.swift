import ACL
import Base
import Diagnostics
import Testing

@Suite struct ExpiryTests {
  /// 2027-01-15T08:00:00Z
  private let now = WallTime(unixNanoseconds: 1_800_000_000_000_000_000)
  private let day: Int64 = 24 * 3600

  private func diagnostics(_ announced: [(String, String)], rights: Rights = .management) -> [Diagnostic] {
    var scan = DiagnosticScan(rights: rights, at: now)
    for (machine, text) in announced { scan.add(expiries: text, of: machine) }
    return scan.finish(Overview.Cluster(), withNodes: false).diagnostics
  }

  @Test func `the warning begins weeks before the end, and not for a credential that a program replaces hourly`() {
    func warns(_ kind: Expiry.Kind, life: Int64, left: Int64) -> Bool {
      Expiry.approaching(kind, from: now.unixSeconds + left - life, until: now.unixSeconds + left, at: now) != nil
    }
    #expect([91, 89, -1].map { warns(.clusterAuthority, life: 3650 * day, left: $0 * day) } == [false, true, true])
    #expect([29, 27].map { warns(.providedCertificate, life: 365 * day, left: $0 * day) } == [false, true])
    #expect([3000, 600].map { warns(.providedCertificate, life: 3600, left: $0) } == [false, true])
  }

  @Test func `machines with the same trouble share one verdict, which has the earliest end`() throws {
    let soon = Expiry.text(of: [Expiry(.failingRenewal, end: now.unixSeconds + day)])
    let later = Expiry.text(of: [Expiry(.failingRenewal, end: now.unixSeconds + 5 * day)])
    let found = diagnostics([("s2", later), ("c1", soon)])
    #expect(found.map(\.summary) == ["The TLS certificate cannot be renewed, and expires on 2027-01-16."])
    #expect(found.allSatisfy { $0.cause.hasPrefix("This concerns c1 and s2.") && $0.severity == .warning })
    #expect(diagnostics([("c1", soon)], rights: .none).isEmpty)
  }

  @Test func `an audit log that cannot be written is a warning about its machine`() {
    let found = diagnostics([("s1", Expiry.text(of: [Expiry(.failingAuditLog, end: 0)]))])
    #expect(found.map(\.summary) == ["The audit log cannot be written."] && found.map(\.severity) == [.warning])
  }

  @Test func `what has ended is an error, and what cannot be read is left out`() {
    let found = diagnostics([("s1", "future=1,ca=\(now.unixSeconds - day),=,token=x,rotation=0")])
    #expect(found.map(\.kind) == [.authorityExpiring, .rotationUnfinished])
    #expect(found.map(\.severity) == [.error, .warning])
    #expect(diagnostics([("s1", "ca=\(Int64.max),token=\(Int64.min)")]).count == 2)
  }
}
