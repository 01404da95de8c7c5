import Base
import HTTP
import IngressRecords

/// The health of the two jobs and the issuer's last report, as `nomad ingress status` and `init` print them.
struct IngressStatus {
  private let settings: IngressSettings
  private let proxies: IngressJobHealth
  private let issuer: IngressJobHealth
  private let report: IngressReport
  private let now: Int64
  private let isStale: Bool

  /// Waits for a working issuer to report on the services as they are now.
  init(_ client: IngressClient, _ system: LocalSystem) throws {
    now = system.unixSeconds
    settings = try client.settings()
    proxies = try IngressJobHealth(.ingress, client, at: now)
    issuer = try IngressJobHealth(.certificates, client, at: now)
    isStale = try issuer.problems.isEmpty && !IssuerHeartbeat.wait(for: client.catalogIndex(), client, system)
    report = try Self.report(client)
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
  static func sharingNotes(on names: [IngressReport.Entry], about isOfInterest: (IngressReport.Entry) -> Bool) -> [String] {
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

  var jobProblems: [IngressProblem] { proxies.problems + issuer.problems + (isStale ? [.staleReport] : []) }

  var isHealthy: Bool {
    jobProblems.isEmpty && report.invalid == 0 && report.names.allSatisfy { $0.state == .valid && !hasExpired($0) }
  }

  var json: JSONValue {
    func list(_ texts: [String]) -> JSONValue { .array(texts.map(JSONValue.string)) }
    let entries = report.names.map { entry -> JSONValue in
      var object = entry.json.object ?? [:]
      object["State"] = .string(state(of: entry))
      return .object(object)
    }
    return [
      "Domains": list(settings.domains.flatMap(\.grants)), "Proxies": list(proxies.workingNodes),
      "Issuers": list(issuer.workingNodes), "Problems": list(jobProblems.map(\.description)),
      "Names": .array(entries), "Omitted": .integer(Int64(report.omitted)),
    ]
  }

  var text: String {
    let summary = keyValues([
      ("Domains", settings.domains.flatMap(\.grants).joined(separator: ", ")),
      ("Proxies", proxies.workingNodes.joined(separator: ", ")),
      ("Issuer", issuer.workingNodes.joined(separator: ", ")),
    ])
    let problems = jobProblems.map(\.description) + report.names.filter { !$0.cause.isEmpty }.map(explanation)
    let notes = Self.sharingNotes(on: report.names) { _ in true }
    return ([summary] + names + (problems + notes).map { $0.withoutControls() }).joined(separator: "\n\n")
  }

  /// The paragraphs that list the names.
  private var names: [String] {
    guard !report.names.isEmpty else {
      let example = settings.domains.first?.pattern.replacing("*", with: "web") ?? "example.com"
      let tags = "  tags = [\"traefik.enable=true\", \"traefik.http.routers.web.rule=Host(`\(example)`)\"]"
      return jobProblems.isEmpty ? ["No service asks for a host name yet. A service does so with:\n" + tags] : []
    }
    let rows = report.names.map { entry in
      [entry.name, entry.namespace, entry.job, state(of: entry), time(entry.notAfter)].map { $0.withoutControls() }
    }
    let rest = report.omitted > 0 ? ["... and \(report.omitted) more"] : []
    return [table([["Name", "Namespace", "Job", "State", "Expires"]] + rows)] + rest
  }

  private func state(of entry: IngressReport.Entry) -> String {
    if hasExpired(entry) { return "expired" }
    return entry.state == .valid && (isStale || !issuer.problems.isEmpty) ? "unknown" : entry.state.rawValue
  }

  private func explanation(_ entry: IngressReport.Entry) -> String {
    let retry = entry.retryAt > now ? " The next attempt is at \(time(entry.retryAt))." : ""
    return "\(entry.subject): \(entry.cause) \(entry.remedy)\(retry)"
  }

  /// Checks the expiry time itself, because the last report of an issuer that has stopped working still calls an
  /// expired certificate valid.
  private func hasExpired(_ entry: IngressReport.Entry) -> Bool { entry.notAfter > 0 && entry.notAfter < now }

  private func time(_ unixSeconds: Int64) -> String { unixSeconds > 0 ? localTime(Int(unixSeconds)) : "" }
}
