/// Decides which certificates the proxies load.
///
/// Traefik chooses among its certificates by the names in them, wherever they were stored. It therefore gets only
/// copies of checked records, and a bad record leaves the last copy in place.
extension IssuerMachine {
  /// Returns the next change to the copies; `nil` if they are as they should be.
  func nextCopy(at now: Int64) -> Directive? {
    let wanted = wantedNames
    for (name, copy) in live.sortedByKey where !wanted.contains(name) && isObsolete(copy, wanted, at: now) {
      return .unload(copy)
    }
    for name in wanted.sorted() {
      guard let pair = records[name]?.pair, pair != live[name]?.pair, pair.isValid(at: now),
        displacedName(by: pair, of: name) == nil
      else { continue }
      return .load(CertificateRecord(name: name, index: live[name]?.index ?? "0", pair: pair))
    }
    return nil
  }

  /// Returns why the proxies would not answer for `host` with the certificate in its record.
  func loadingProblem(of record: CertificateRecord, for host: String, at now: Int64) -> IngressProblem? {
    guard let pair = record.pair, let validity = pair.validity else { return nil }
    if now < validity.lowerBound {
      return IngressProblem(
        "The certificate in \(record.path) is not valid yet.",
        forOperator: "Check the clock of the issuer's host, or run \(IngressProblem.renewCommand(record.name)).")
    }
    if pair != live[record.name]?.pair {
      return displacedName(by: pair, of: record.name).map { Self.overlap(of: record, with: $0) }
    }
    let rivals = live.values.filter { copy in
      copy.pair?.names.contains(where: [host, record.name].contains) == true && copy.pair != pair
    }
    return rivals.min { left, right in left.name < right.name }.map { Self.overlap(of: $0, with: host) }
  }

  /// Whether to unload a copy that no service asks for. Its service may only be restarting, so the copy is kept unless
  /// it is invalid, its record is gone, or it covers a name for which another certificate is loaded.
  private func isObsolete(_ copy: CertificateRecord, _ wanted: Set<String>, at now: Int64) -> Bool {
    guard records[copy.name] != nil, let pair = copy.pair, pair.isValid(at: now) else { return true }
    return pair.names.map(settings.certificateName).contains { name in wanted.contains(name) && live[name] != nil }
  }

  /// Returns a name that has or will get another certificate, in whose place Traefik might serve `pair`.
  private func displacedName(by pair: CertificateRecord.KeyPair, of name: String) -> String? {
    pair.names.first { other in
      let holder = settings.certificateName(of: other)
      return holder != name && records[holder]?.pair != pair && wantedNames.contains(holder)
    }
  }

  private static func overlap(of record: CertificateRecord, with name: String) -> IngressProblem {
    IngressProblem(
      "The certificate in \(record.path) is also for \(name), which gets another one.",
      forOperator: "Store the same certificate for both names, or run \(IngressProblem.renewCommand(record.name)).")
  }
}
