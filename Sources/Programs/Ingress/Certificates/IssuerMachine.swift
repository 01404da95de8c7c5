import Base
import IngressRecords

/// Decides the issuer's next step, without I/O.
///
/// All state is in the records and the spool, and each directive changes one of them in one step. The issuer may
/// therefore stop anywhere. An order takes these steps:
///
/// 1. `draft` puts a signing request into the spool, where lego does not see it yet.
/// 2. The record of `beginning` is stored, with the time before which nobody may order again. Of two issuers, the
///    check-and-set lets only one get this far.
/// 3. `submit` hands the request to lego.
/// 4. `store` writes lego's result into the record.
/// 5. `discard` removes the order from the spool, once a read has shown that the record no longer needs it.
struct IssuerMachine {
  /// The limit for the certificates of one allowed domain, so that no tenant can use up the room of another.
  static let certificatesPerDomainMax = 100
  /// The first delay after a refusal. Doubling it stays within Let's Encrypt's five failures for a name in an hour.
  static let refusalDelaySeconds: Int64 = 120
  /// The first delay after an order for which the CA may have issued a certificate. It is longer than lego's timeout of
  /// 600 seconds, so that the previous attempt has ended before the next one starts.
  static let uncertaintyDelaySeconds: Int64 = 900
  static let delaySecondsMax: Int64 = 86400
  /// Bounds the pause that a CA asks for. Let's Encrypt's longest limits last a week, and one that all users of a
  /// domain share is said to end in a second again and again.
  static let rateLimitSeconds: ClosedRange<Int64> = 30...(8 * 86400)
  /// How far the clocks of two issuers may differ.
  private static let clockSkewSecondsMax: Int64 = 3600

  enum Directive: Equatable {
    case draft(CertificateRecord)
    case submit(order: String)
    case store(CertificateRecord)
    case discard(order: String)
    case delete(CertificateRecord)
    /// Writes the copy of a certificate that the proxies load.
    case load(CertificateRecord)
    case unload(CertificateRecord)
  }

  var settings: IngressSettings
  var claims: [NameClaim]
  /// The stored records by name.
  var records: [String: CertificateRecord]
  /// The copies that the proxies load, by name.
  var live: [String: CertificateRecord]
  /// The orders in this issuer's spool by ID.
  var orders: [String: OrderSpool.State]
  /// Why a challenge would fail now, whatever its name.
  var obstacle: IngressProblem?

  /// Returns `nil` if there is nothing to do. `now` is in Unix seconds.
  func next(at now: Int64) -> Directive? {
    if let directive = nextCopy(at: now) { return directive }
    // lego has one port for challenges, so orders run one at a time.
    if let (id, state) = orders.sortedByKey.first { return advance(id, state, at: now) }
    let wanted = wantedNames
    let full = fullDomains
    let due = wanted.sorted().map(record).filter { isDue($0, at: now) && hasRoom(for: $0.name, full) }
    // Renewals go first, and names that keep failing last.
    func rank(_ record: CertificateRecord) -> (Int, UInt8) { (record.pair == nil ? 1 : 0, record.attempts) }
    if obstacle == nil, let first = due.min(by: { left, right in rank(left) < rank(right) }) { return .draft(first) }
    // An unused record is kept until a day after its certificate has expired and its retry delay has ended. Otherwise a
    // job that is stopped and started repeatedly would order a certificate each time.
    let unused = records.sortedByKey.first { name, record in
      !wanted.contains(name) && record.orderedFrom != nil
        && max(record.retryAt, record.pair?.validity?.upperBound ?? 0) + Self.delaySecondsMax < now
    }
    return unused.map { .delete($0.value) }
  }

  /// Returns the record with a drafted order noted in it. It must be stored before the order is submitted.
  func beginning(_ order: String, of record: CertificateRecord, key: String, at now: Int64) -> CertificateRecord {
    var record = record
    if record.order != nil { record.failure = .lostOrder(for: record.name) }
    if record.orderedFrom != settings.acmeServer { record.failure = nil }
    record.attempts = record.orderedFrom == settings.acmeServer ? min(record.attempts, .max - 1) + 1 : 1
    record.orderedFrom = settings.acmeServer
    record.order = order
    record.nextKey = key
    record.retryAt = now + Self.delay(from: Self.uncertaintyDelaySeconds, after: record.attempts)
    record.isRenewalRequested = false
    record.isRateLimited = false
    return record
  }

  /// Returns the state of every claim according to the stored records. `OutcomeMachine` then corrects these states by
  /// what the proxies actually serve.
  func statuses(at now: Int64) -> [NameStatus] {
    let full = fullDomains
    let routed = Dictionary(grouping: claims.filter { !$0.routers.isEmpty }, by: \.name)
    let namespaces = routed.mapValues { Set($0.map(\.namespace)) }
    return claims.map { claim in
      var status = NameStatus(claim)
      if !claim.routers.isEmpty, namespaces[claim.name] != [claim.namespace] {
        status.isShared = settings.pattern(covering: claim.name) != claim.name
      }
      switch claim.decision {
      case .refused(let problem):
        status.state = .refused
        status.problem = problem
      case .plainHTTP:
        status.url = settings.url(of: claim.name, isSecure: false)
      case .https(let name):
        let record = record(name)
        let condition = hasRoom(for: name, full) ? condition(of: record, at: now) : (.failed, .tooManyCertificates)
        status.url = settings.url(of: claim.name, isSecure: true)
        status.state = condition.state
        status.problem = condition.problem
        status.notAfter = live[name]?.pair?.validity?.upperBound ?? 0
        status.renewAt = record.renewAt
        status.retryAt = condition.state == .failed ? record.retryAt : 0
        if status.state == .valid, let problem = loadingProblem(of: record, for: claim.name, at: now) {
          status = status.with(.broken, problem)
        }
        if status.state == .valid, let pair = record.pair {
          status.probe = ProxyState.Probe(host: claim.name, certificate: pair.leaf)
        }
        // While the last copy is served the site works, and only the replacement of its certificate has failed.
        if status.state == .broken, var problem = status.problem, let copy = live[name]?.pair, copy != record.pair,
          copy.isValid(at: now)
        {
          problem.cause += " The last good certificate is still served."
          status = status.with(.failed, problem)
        }
      }
      return status
    }
  }

  private func advance(_ id: String, _ state: OrderSpool.State, at now: Int64) -> Directive? {
    let announcing = records.values.first { $0.order == id }
    switch state {
    case .drafted: return announcing == nil ? .discard(order: id) : .submit(order: id)
    case .submitted: return nil
    case .finished(let chain, let log):
      if let issued = issuedRecord(with: chain, at: now) { return .store(issued) }
      guard var record = announcing else { return .discard(order: id) }
      let failure = OrderFailure(log: log, name: record.name, usesDNSChallenge: settings.usesDNSChallenge)
      let firstDelay = failure.needsLongDelay ? Self.uncertaintyDelaySeconds : Self.refusalDelaySeconds
      record.order = nil
      record.failure = failure.problem
      record.retryAt = now + Self.delay(from: firstDelay, after: record.attempts)
      if let end: Int64 = failure.rateLimitEnd {
        record.retryAt =
          now + min(max(end + 1 - now, Self.rateLimitSeconds.lowerBound), Self.rateLimitSeconds.upperBound)
        record.isRateLimited = true
        // The CA has not tried this order, so it must not lengthen the delay after a later refusal.
        record.attempts = max(2, record.attempts) - 1
      }
      return .store(record)
    }
  }

  /// Finds the record whose next key the chain certifies, and returns it with the new certificate.
  private func issuedRecord(with chain: String, at now: Int64) -> CertificateRecord? {
    for (name, record) in records.sortedByKey {
      guard let key = record.nextKey, case let pair = CertificateRecord.KeyPair(chain: chain, key: key, for: name),
        let validity = pair.validity
      else { continue }
      // With a clock that is far ahead, every new certificate looks due. The delay keeps that from becoming a loop.
      return CertificateRecord(
        name: name, index: record.index, pair: pair, issuedBy: record.orderedFrom, orderedFrom: record.orderedFrom,
        retryAt: now + Int64(validity.count / 3))
    }
    return nil
  }

  private func isDue(_ record: CertificateRecord, at now: Int64) -> Bool {
    record.isRenewalRequested
      || needsCertificate(record, at: now) && (!isDelayed(record, at: now) || record.orderedFrom != settings.acmeServer)
  }

  /// Whether the next order has to wait. A time beyond the longest delay comes from a clock that was ahead, and the
  /// certificate might expire before it.
  private func isDelayed(_ record: CertificateRecord, at now: Int64) -> Bool {
    let life = record.attempts == 0 ? record.pair?.validity?.count : nil
    let usual: Int64 = life.map { Int64($0 / 3) } ?? Self.delaySecondsMax
    let longest: Int64 = record.isRateLimited ? Self.rateLimitSeconds.upperBound : usual
    return now < record.retryAt && record.retryAt - now <= longest + Self.clockSkewSecondsMax
  }

  /// Whether the name needs a new certificate. A broken one is replaced only at the operator's request, because
  /// whatever has broken it may break its replacement too.
  private func needsCertificate(_ record: CertificateRecord, at now: Int64) -> Bool {
    let isFromOtherServer = record.issuedBy != nil && record.issuedBy != settings.acmeServer
    let isRetrying = record.attempts > 0 && record.orderedFrom == settings.acmeServer
    return isRetrying || !record.isBroken && (now >= record.renewAt || isFromOtherServer)
  }

  private func condition(
    of record: CertificateRecord, at now: Int64
  ) -> (state: IngressReport.State, problem: IngressProblem?) {
    if record.isRenewalRequested { return (.pending, obstacle) }
    // What became of an order at a former ACME server no longer matters.
    if record.orderedFrom == settings.acmeServer {
      if let order = record.order, orders[order] == nil || now >= record.retryAt {
        return (.failed, .lostOrder(for: record.name))
      }
      if let failure = record.failure { return (.failed, failure) }
      if record.order != nil { return (.pending, obstacle) }
    }
    if isDue(record, at: now) { return (.pending, obstacle) }
    if let defect = record.pair?.defect { return (.broken, .brokenCertificate(record, defect)) }
    return needsCertificate(record, at: now) ? (.failed, .dueTooSoon(record.name)) : (.valid, nil)
  }

  var wantedNames: Set<String> {
    Set(claims.compactMap { claim in if case .https(let name) = claim.decision { name } else { nil } })
  }

  private var fullDomains: Set<String?> {
    let names = Dictionary(grouping: records.keys, by: settings.pattern(covering:))
    return Set(names.filter { $0.value.count >= Self.certificatesPerDomainMax }.keys)
  }

  private func hasRoom(for name: String, _ fullDomains: Set<String?>) -> Bool {
    records[name] != nil || !fullDomains.contains(settings.pattern(covering: name))
  }

  private func record(_ name: String) -> CertificateRecord { records[name] ?? CertificateRecord(name: name) }

  private static func delay(from first: Int64, after attempts: UInt8) -> Int64 {
    min(first << min(max(attempts, 1) - 1, 16), delaySecondsMax)
  }
}

extension IngressProblem {
  static func renewCommand(_ name: String) -> String { "'nomad ingress renew \(name)'" }

  static func lostOrder(for name: String) -> Self {
    Self(
      "The order for \(name) was interrupted, and its result is unknown.",
      forOperator: "Wait for the next attempt, or run \(renewCommand(name)).")
  }

  fileprivate static func brokenCertificate(_ record: CertificateRecord, _ defect: String) -> Self {
    Self(
      "The variable \(record.path) cannot serve \(record.name), because \(defect).",
      forOperator: "Restore the variable, or run \(renewCommand(record.name)).")
  }

  fileprivate static func dueTooSoon(_ name: String) -> Self {
    Self(
      "The certificate for \(name) is due again too soon after its last order.",
      forOperator: "Check the clock of the issuer's host, then run \(renewCommand(name)).")
  }

  fileprivate static let tooManyCertificates = Self(
    "The domain has reached its limit of \(IssuerMachine.certificatesPerDomainMax) certificates.",
    forOperator: "Use a wildcard domain, or purge unused variables below certs/ in the namespace ingress.")
}
