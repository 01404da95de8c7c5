import HTTP

/// The reply of `/v1/overview`. Its times are in milliseconds since 1970.
struct OverviewView: APIView {
  let json: JSONValue

  var now: Int64 { json.integer("Now") }
  /// The time at which the reported state was last known to be current.
  var asOf: Int64? { json["AsOf"]?.integer }
  var diagnostics: [DiagnosticView]? { json["Verdicts"]?.array?.map(DiagnosticView.init) }
  var notes: [String] { json.texts("Notes") }
  var totals: OverviewTotalsView { json.view("Totals") }
  var backups: [BackupView] { json.views("Backups") }
  var cluster: OverviewClusterView { json.view("Cluster") }
  var jobs: [OverviewJobView] { json.views("Jobs") }
}

struct OverviewTotalsView: APIView {
  let json: JSONValue

  var diagnostics: Int64 { json.integer("Verdicts") }
}

struct OverviewClusterView: APIView {
  let json: JSONValue

  var state: String { json.text("State") }
}

struct OverviewJobView: APIView {
  let json: JSONValue

  var key: String { json.text("Key") }
  var type: String { json.text("Type") }
  var state: String { json.text("State") }
  var running: Int64 { json.integer("Running") }
  var urls: [String] { json.texts("URLs") }
}

/// A problem that needs an operator's attention.
struct DiagnosticView: APIView {
  let json: JSONValue

  var kind: String { json.text("Kind") }
  var severity: String { json.text("Severity") }
  var subject: String { json.text("Subject") }
  var namespace: String { json.text("Namespace") }
  var summary: String { json.text("Summary") }
  var cause: String { json.text("Cause") }
  var lines: [String] { json.texts("Lines") }
  /// What will happen automatically at `nextAt`.
  var next: String { json.text("Next") }
  var nextAt: Int64? { json["NextAt"]?.integer }
  var remedy: String { json.text("Remedy") }
  var actions: [DiagnosticActionView] { json.views("Actions") }
}

struct DiagnosticActionView: APIView {
  let json: JSONValue

  var command: String { json.text("Command") }
}
