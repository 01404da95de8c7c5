import Base
import HTTP

/// The verdicts of `/v1/overview`, as `nomad status` prints them.
enum VerdictReport {
  /// Prints the verdicts and the age of the last backup. Prints nothing if the agent has no overview, as Nomad's have
  /// not. False if there is no leader.
  static func print(_ client: APIClient, _ call: Invocation) -> Bool {
    // Whatever else has gone wrong will also go wrong for the list of jobs, which says so.
    guard let overview = try? client.get("/v1/overview"), let verdicts = overview["Verdicts"]?.array else {
      return true
    }
    let now = overview["Now"]?.integer ?? 0
    for verdict in verdicts { call.console.print(text(of: verdict, at: now, call.console) + "\n") }
    let omitted = (overview["Totals"]?["Verdicts"]?.integer ?? 0) - Int64(verdicts.count)
    if omitted > 0 { call.console.print("... and \(omitted) more\n") }
    printLastBackup(of: overview["Backups"]?.array ?? [], at: now, call.console)
    if overview["Cluster"]?.text("State") == "ready" { return true }
    let jobs = (overview["Jobs"]?.array ?? []).map { job in
      ["Key", "Type", "State"].map { job.text($0).withoutControls() } + ["\(job["Running"]?.integer ?? 0)"]
    }
    if let time = overview["AsOf"]?.integer, (1..<max(1, now)).contains(time), !jobs.isEmpty {
      call.console.print("The jobs as they were \(GoDuration.text(.seconds((now - time) / 1000))) ago:")
      call.console.print(table([["Job", "Type", "State", "Running"]] + jobs))
    }
    return false
  }

  private static func printLastBackup(of backups: [JSONValue], at now: Int64, _ console: Console) {
    func time(_ backup: JSONValue) -> Int64 { backup["At"]?.integer ?? 0 }
    guard let last = backups.max(by: { time($0) < time($1) }), time(last) > 0 else { return }
    let age = GoDuration.text(.seconds(max(0, max(0, now) - time(last)) / 1000))
    console.print("Last backup: \(age) ago, on \(last.text("Server").withoutControls())\n")
  }

  private static func text(of verdict: JSONValue, at now: Int64, _ console: Console) -> String {
    func plain(_ name: String) -> String { verdict.text(name).withoutControls() }
    let namespace = ["", "default"].contains(verdict.text("Namespace")) ? "" : "@" + plain("Namespace")
    let severity = verdict.text("Severity")
    let mark = console.styled(
      severity.withoutControls(), .bold, severity == "error" ? .red : severity == "warning" ? .yellow : .blue)
    var details = [plain("Cause")]
    details += (verdict["Lines"]?.array ?? []).compactMap(\.string).map { "| " + $0.withoutControls() }
    if let time = verdict["NextAt"]?.integer, time > now {
      details.append("\(plain("Next")) in \(GoDuration.text(.seconds((time - max(0, now)) / 1000 + 1))).")
    }
    details.append(plain("Remedy"))
    details += (verdict["Actions"]?.array ?? []).map { "$ " + $0.text("Command").withoutControls() }
    let head = "\(mark) \(console.styled(plain("Subject") + namespace, .bold)): \(plain("Summary"))"
    return ([head] + details.filter { !$0.isEmpty }.map { "  " + $0 }).joined(separator: "\n")
  }
}
