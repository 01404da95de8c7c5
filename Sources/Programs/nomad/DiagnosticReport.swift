import Base
import HTTP

/// The diagnostics of `/v1/overview`, as `nomad status` prints them.
enum DiagnosticReport {
  /// Prints the diagnostics, the notes and the age of the last backup. Returns false if there is no leader.
  static func print(_ overview: OverviewView, _ call: Invocation) -> Bool {
    guard let diagnostics = overview.diagnostics else { return true }
    let now = overview.now
    for diagnostic in diagnostics { call.console.print(text(of: diagnostic, at: now, call.console) + "\n") }
    let omitted = overview.totals.diagnostics - Int64(diagnostics.count)
    if omitted > 0 { call.console.print("... and \(omitted) more\n") }
    for note in overview.notes { call.console.print("Note on \(note.withoutControls())\n") }
    printVersions(of: overview, call.console)
    printLastBackup(ofState: overview, at: now, call.console)
    printLastBackup(of: overview.volumeBackups, at: now, call.console)
    if overview.cluster.state == "ready" { return true }
    let jobs = overview.jobs.map { job in
      [job.key, job.type, job.state].map { $0.withoutControls() } + ["\(job.running)"]
    }
    // Without a leader the jobs come from stale state, so they are shown with its age. Times are in milliseconds.
    if let time = overview.asOf, (1..<max(1, now)).contains(time), !jobs.isEmpty {
      call.console.print("The jobs as they were \(GoDuration.text(.seconds((now - time) / 1000))) ago:")
      call.console.print(table([["Job", "Type", "State", "Running"]] + jobs))
    }
    return false
  }

  /// Prints the diagnostics of one job, and returns its state, such as `degraded`. Returns nil if the overview lacks
  /// the job or cannot be read, as from Nomad's agents.
  static func print(job: String, in namespace: String, _ client: APIClient, _ call: Invocation) -> String? {
    guard let overview = overview(client) else { return nil }
    for diagnostic in overview.diagnostics(ofJob: job, in: namespace) {
      call.console.print(text(of: diagnostic, at: overview.now, call.console))
    }
    return overview.jobs.first { $0.key == job + "@" + namespace }?.state
  }

  /// Nil for Nomad's agents. Any other failure also affects the requests for jobs, which report it.
  static func overview(_ client: APIClient) -> OverviewView? {
    guard let overview = try? client.get("/v1/overview", as: OverviewView.self) else { return nil }
    guard var masked = overview.json.object, let all = overview.diagnostics else { return overview }
    masked["Verdicts"] = .array(all.map { withoutSecrets($0, client) })
    return OverviewView(json: .object(masked))
  }

  /// A task's last lines are left out if its secrets cannot be read just now.
  private static func withoutSecrets(_ diagnostic: DiagnosticView, _ client: APIClient) -> JSONValue {
    guard !diagnostic.lines.isEmpty, var masked = diagnostic.json.object else { return diagnostic.json }
    var reader = client
    reader.namespace = diagnostic.namespace
    let mask = try? SecretMask(of: diagnostic.subject, reader)
    masked["Lines"] = JSONValue(texts: mask.map { diagnostic.lines.map($0.applied) } ?? [])
    return .object(masked)
  }

  /// Shows how far an upgrade has come. Prints nothing while all agents have the same version.
  private static func printVersions(of overview: OverviewView, _ console: Console) {
    let byVersion = Dictionary(grouping: overview.agents) { $0.version }
    guard byVersion.count > 1 else { return }
    let parts = byVersion.sorted { $0.key > $1.key }.map { version, agents in
      let names = Set(agents.map { $0.name }).sorted()
      let hosts = names.prefix(5).joined(separator: ", ") + (names.count > 5 ? " and \(names.count - 5) more" : "")
      return "\(version.isEmpty ? "Nomad" : "nomadd " + version) on \(hosts)"
    }
    console.print("Versions: \(parts.joined(separator: "; ").withoutControls())\n")
  }

  private static func printLastBackup(ofState overview: OverviewView, at now: Int64, _ console: Console) {
    let copies: [(at: Int64, place: String)] =
      overview.backups.map { ($0.at, "on " + $0.server.withoutControls()) }
      + [(overview.volumeBackups.json["StateAt"]?.integer ?? 0, "in the repository")]
    guard let last = copies.max(by: { $0.at < $1.at }), last.at > 0 else { return }
    let age = GoDuration.text(.seconds(max(0, max(0, now) - last.at) / 1000))
    console.print("Last backup of the state: \(age) ago, \(last.place)\n")
  }

  private static func printLastBackup(of volumes: VolumeBackupSummaryView, at now: Int64, _ console: Console) {
    guard volumes.count > 0 else { return }
    let age = GoDuration.text(.seconds(max(0, max(0, now) - max(0, volumes.at)) / 1000))
    let command = volumes.missing == volumes.count ? "enable -help" : "status"
    let missing = "none for \(volumes.missing) of \(volumes.count); see 'nomad volume backup \(command)'"
    console.print("Last backup of volumes: \(volumes.missing > 0 ? missing : "\(age) ago")\n")
  }

  private static func text(of diagnostic: DiagnosticView, at now: Int64, _ console: Console) -> String {
    let namespace = ["", "default"].contains(diagnostic.namespace) ? "" : "@" + diagnostic.namespace.withoutControls()
    let severity = diagnostic.severity
    let mark = console.styled(
      severity.withoutControls(), .bold, severity == "error" ? .red : severity == "warning" ? .yellow : .blue)
    var details = [diagnostic.cause.withoutControls()]
    details += diagnostic.lines.map { "| " + $0.withoutControls() }
    if let time = diagnostic.nextAt, time > now {
      details.append(
        "\(diagnostic.next.withoutControls()) in \(GoDuration.text(.seconds((time - max(0, now)) / 1000 + 1))).")
    }
    details.append(diagnostic.remedy.withoutControls())
    details += diagnostic.actions.map { "$ " + $0.command.withoutControls() }
    let subject = console.styled(diagnostic.subject.withoutControls() + namespace, .bold)
    let head = "\(mark) \(subject): \(diagnostic.summary.withoutControls())"
    return ([head] + details.filter { !$0.isEmpty }.map { "  " + $0 }).joined(separator: "\n")
  }
}

extension OverviewView {
  func diagnostics(ofJob job: String, in namespace: String) -> [DiagnosticView] {
    (diagnostics ?? []).filter { $0.subject == job && $0.namespace == (namespace.isEmpty ? "default" : namespace) }
  }
}
