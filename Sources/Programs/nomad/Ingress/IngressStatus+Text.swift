import Ingress
import IngressRecords

extension IngressStatus {
  var text: String {
    let rows = [
      ("Domains", settings.domains.flatMap(\.grants).joined(separator: ", ")),
      ("Proxies", proxyNodes.joined(separator: ", ")),
      ("Issuer", issuerNodes.joined(separator: ", ")),
    ]
    let summary = keyValues(rows + (failover?.rows.map { ($0, $1.withoutControls()) } ?? []))
    let problems = jobProblems.map(\.description) + report.names.filter { !$0.cause.isEmpty }.map(explanation)
    let notes = Self.sharingNotes(on: report.names) { _ in true }
    return ([summary] + names + (problems + notes).map { $0.withoutControls() }).joined(separator: "\n\n")
  }

  /// The paragraphs that list the names.
  private var names: [String] {
    guard !report.names.isEmpty else {
      let example = settings.domains.first?.pattern.replacing("*", with: "web") ?? "example.com"
      let tags = "  tags = [\"traefik.enable=true\", \"traefik.http.routers.web.rule=Host(`\(example)`)\"]"
      let ways =
        "For a Compose file, run:\n  nomad deploy -host \(example)\nIn a job file, give a service these tags:\n"
      return jobProblems.isEmpty ? ["No service asks for a host name yet. " + ways + tags] : []
    }
    let rows = report.names.map { entry in
      [entry.name, entry.namespace, entry.job, state(of: entry), time(entry.notAfter)].map { $0.withoutControls() }
    }
    let rest = report.omitted > 0 ? ["... and \(report.omitted) more"] : []
    return [table([["Name", "Namespace", "Job", "State", "Expires"]] + rows)] + rest
  }

  private func explanation(_ entry: IngressReport.Entry) -> String {
    let retry = entry.retryAt > now ? " The next attempt is at \(time(entry.retryAt))." : ""
    return "\(entry.subject): \(entry.cause) \(entry.remedy)\(retry)"
  }

  private func time(_ unixSeconds: Int64) -> String { unixSeconds > 0 ? localTime(Int(unixSeconds)) : "" }
}
