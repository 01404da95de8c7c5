import Base
import HTTP
import IngressRecords

/// The health of the two jobs and the issuer's last report, as `nomad ingress status` and `init` print them.
package struct IngressStatus {
  package let settings: IngressSettings
  private let proxies: IngressJobHealth
  private let issuer: IngressJobHealth
  package let report: IngressReport
  package let now: Int64
  private let isStale: Bool
  /// Nil unless the ingress has a floating address or a hook.
  package let failover: FailoverStatus?

  /// Waits for a working issuer to report on the services as they are now.
  package init(_ client: IngressClient, _ call: any IngressCall) throws {
    now = call.unixSeconds
    settings = try client.settings()
    proxies = try IngressJobHealth(.ingress, client, at: now)
    issuer = try IngressJobHealth(.certificates, client, at: now)
    isStale = try issuer.problems.isEmpty && !IssuerHeartbeat.wait(for: client.catalogIndex(), client, call)
    report = try Self.report(client)
    failover = try FailoverStatus(settings, client)
  }

  static func report(_ client: IngressClient) throws -> IngressReport {
    guard let text = try client.read(IngressClient.Path.status).items["report"] else { return IngressReport() }
    guard let report = IngressReport(text) else {
      throw IngressProblem(
        "The issuer's report cannot be read.",
        remedy: "Run 'nomad var purge -namespace=ingress status', and the issuer writes a new one.")
    }
    return report
  }

  /// Returns notes on the names that jobs may share by mistake, as they do after one has been copied.
  package static func sharingNotes(on names: [IngressReport.Entry], about isOfInterest: (IngressReport.Entry) -> Bool)
    -> [String]
  {
    var notes: [String] = []
    for (name, entries) in Dictionary(grouping: names.filter(\.isRouted), by: \.name).sortedByKey {
      let namespaces = Set(entries.map(\.namespace)).sorted()
      if namespaces.count > 1, entries.contains(where: isOfInterest) {
        notes.append(
          "The namespaces \(namespaces.joined(separator: ", ")) have routes for \(name). "
            + "Check that their rules differ, or only one of them gets requests.")
      }
      for (_, alike) in Dictionary(grouping: entries, by: { "\($0.namespace) \($0.service)" }).sortedByKey {
        let jobs = Set(alike.map(\.job)).sorted()
        guard jobs.count > 1, alike.contains(where: isOfInterest) else { continue }
        notes.append(
          "The jobs \(jobs.joined(separator: ", ")) each have a service \(alike[0].service) with routes for "
            + "\(name). If one is a copy, give it its own service name and host name.")
      }
    }
    return notes
  }

  /// The names of the nodes on which each job works.
  package var proxyNodes: [String] { proxies.workingNodes }
  package var issuerNodes: [String] { issuer.workingNodes }

  package var jobProblems: [IngressProblem] {
    proxies.problems + issuer.problems + (isStale ? [.staleReport] : []) + (failover?.problems ?? [])
  }

  package var isHealthy: Bool {
    jobProblems.isEmpty && report.invalid == 0 && report.names.allSatisfy { $0.state == .valid && !hasExpired($0) }
  }

  package var json: JSONValue {
    func list(_ texts: [String]) -> JSONValue { .array(texts.map(JSONValue.string)) }
    let entries = report.names.map { entry -> JSONValue in
      var object = entry.json.object ?? [:]
      object["State"] = .string(state(of: entry))
      return .object(object)
    }
    var object: JSONObject = [
      "Domains": list(settings.domains.flatMap(\.grants)), "Proxies": list(proxyNodes),
      "Issuers": list(issuerNodes), "Problems": list(jobProblems.map(\.description)),
      "Names": .array(entries), "Omitted": .integer(Int64(report.omitted)),
    ]
    if let record = failover?.record {
      object["Failover"] = [
        "Address": .string(record.address), "Holder": .string(record.isHeld ? record.holderName : ""),
        "Healthy": list(record.healthy),
      ]
    }
    return .object(object)
  }

  package func state(of entry: IngressReport.Entry) -> String {
    if hasExpired(entry) { return "expired" }
    return entry.state == .valid && (isStale || !issuer.problems.isEmpty) ? "unknown" : entry.state.rawValue
  }

  /// Checks the expiry time itself, because the last report of an issuer that has stopped working still calls an
  /// expired certificate valid.
  private func hasExpired(_ entry: IngressReport.Entry) -> Bool { entry.notAfter > 0 && entry.notAfter < now }
}
