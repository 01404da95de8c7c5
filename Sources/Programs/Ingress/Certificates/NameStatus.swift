import HTTP
import IngressRecords

/// What the issuer knows about a claim. It becomes an `IngressReport.Entry`, which explains the fields.
struct NameStatus {
  /// The report is stored in one variable, so it must stay below a variable's limit of 64 KiB.
  static let reportBytesMax = 60 << 10
  /// The names of this many namespaces fit into the rest of the variable.
  static let incompleteNamespacesMax = 16

  let claim: NameClaim
  var state = IngressReport.State.valid
  var url = ""
  var notAfter: Int64 = 0
  var renewAt: Int64 = 0
  var retryAt: Int64 = 0
  var pendingSince: Int64 = 0
  var problem: IngressProblem?
  var isRouted = false
  var isShared = false
  /// The handshake that every proxy must pass.
  var probe: ProxyState.Probe?

  init(_ claim: NameClaim) { self.claim = claim }

  func with(_ state: IngressReport.State, _ problem: IngressProblem?) -> NameStatus {
    var status = self
    status.state = state
    status.problem = problem
    status.isRouted = isRouted && state != .refused
    return status
  }

  /// Returns the report. If not all entries fit, each namespace gets an equal share of the bytes, for its problems
  /// first.
  static func report(of statuses: [NameStatus]) -> IngressReport {
    var queued: [(share: Int, bytes: Int, entry: IngressReport.Entry)] = []
    var seen: Set<IngressReport.Entry> = []
    var duplicates = 0
    for (_, own) in Dictionary(grouping: statuses, by: \.claim.namespace).sortedByKey {
      var share = 0
      for status in own.sorted(by: { left, right in left.rank < right.rank }) where share < reportBytesMax {
        let entry = status.entry
        guard seen.insert(entry).inserted else {
          duplicates += 1
          continue
        }
        let bytes = entry.json.text().utf8.count + 1
        share += bytes
        queued.append((share, bytes, entry))
      }
    }
    var total = 0
    let listed = queued.sorted { left, right in left.share < right.share }.prefix { next in
      total += next.bytes
      return total <= reportBytesMax
    }
    let shown = Set(listed.map(\.entry))
    var incomplete: Set<String> = []
    for status in statuses where !status.isRouted && !incomplete.contains(status.claim.namespace) {
      if !shown.contains(status.entry) { incomplete.insert(status.claim.namespace) }
    }
    var report = IngressReport()
    report.names = listed.map(\.entry)
    report.omitted = statuses.count - duplicates - listed.count
    report.invalid = statuses.count { $0.state != .valid }
    report.incomplete = incomplete.count > incompleteNamespacesMax ? ["*"] : incomplete.sorted()
    return report
  }

  private var rank: (Int, String, String) { (state == .valid ? 1 : 0, claim.name, claim.service) }

  private var entry: IngressReport.Entry {
    // A job chooses these texts, and must not fill the report with one of them.
    func short(_ text: String?) -> String { text?.clipped(to: 512) ?? "" }
    var entry = IngressReport.Entry(state)
    entry.name = short(claim.name)
    entry.namespace = short(claim.namespace)
    entry.job = short(claim.job)
    entry.service = short(claim.service)
    entry.url = url
    entry.cause = short(problem?.cause)
    entry.remedy = short(problem?.remedy)
    entry.needsOperator = problem?.needsOperator == true
    entry.notAfter = notAfter
    entry.renewAt = renewAt
    entry.retryAt = retryAt
    entry.pendingSince = pendingSince
    entry.isRouted = isRouted
    entry.isShared = isShared
    return entry
  }
}

extension IngressReport.Entry {
  /// What the entry is about, to start a message with.
  package var subject: String {
    !name.isEmpty ? name : service.isEmpty ? "Namespace \(namespace)" : "Service \(service)"
  }
}
