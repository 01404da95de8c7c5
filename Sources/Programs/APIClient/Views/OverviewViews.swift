import HTTP

/// The reply of `/v1/overview`. Its times are in milliseconds since 1970.
package final class OverviewView: ObjectView {
  package var now: Int64 { json.integer("Now") }
  /// The time at which the reported state was last known to be current.
  package var asOf: Int64? { json["AsOf"]?.integer }
  package var diagnostics: [DiagnosticView]? { json["Verdicts"]?.array?.map(DiagnosticView.init) }
  package var notes: [String] { json.texts("Notes") }
  package var totals: OverviewTotalsView { json.view("Totals") }
  package var volumeBackups: VolumeBackupSummaryView { json.view("VolumeBackups") }
  package var backups: [BackupView] { json.views("Backups") }
  package var cluster: OverviewClusterView { json.view("Cluster") }
  package var jobs: [OverviewJobView] { json.views("Jobs") }
  /// The servers and the nodes, each with its version of nomadd, which is empty for Nomad.
  package var agents: [(name: String, version: String)] {
    (cluster.json.rows("Servers") + json.rows("Nodes")).filter { ["alive", "ready"].contains($0.text("Status")) }
      .map { ($0.text("Name"), $0.text("NomaddVersion")) }
  }
}

package final class OverviewTotalsView: ObjectView {
  package var diagnostics: Int64 { json.integer("Verdicts") }
}

package final class OverviewClusterView: ObjectView {
  package var state: String { json.text("State") }
}

package final class OverviewJobView: ObjectView {
  package var key: String { json.text("Key") }
  package var type: String { json.text("Type") }
  package var state: String { json.text("State") }
  package var running: Int64 { json.integer("Running") }
  package var id: String { json.text("ID") }
  package var namespace: String { json.text("Namespace") }
  package var urls: [String] { json.texts("URLs") }
  /// Also those whose certificate is still to come.
  package var requestedURLs: [String] { json.rows("Names").map { $0.text("URL") }.filter { !$0.isEmpty } }
}

/// A problem that needs an operator's attention.
package final class DiagnosticView: ObjectView {
  package var kind: String { json.text("Kind") }
  package var severity: String { json.text("Severity") }
  package var subject: String { json.text("Subject") }
  package var namespace: String { json.text("Namespace") }
  package var summary: String { json.text("Summary") }
  package var cause: String { json.text("Cause") }
  package var lines: [String] { json.texts("Lines") }
  /// What will happen automatically at `nextAt`.
  package var next: String { json.text("Next") }
  package var nextAt: Int64? { json["NextAt"]?.integer }
  package var remedy: String { json.text("Remedy") }
  package var actions: [DiagnosticActionView] { json.views("Actions") }
}

package final class DiagnosticActionView: ObjectView {
  package var command: String { json.text("Command") }
}
