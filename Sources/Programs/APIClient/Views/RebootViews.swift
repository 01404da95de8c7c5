import HTTP

/// A request to plan, begin or continue a reboot.
package enum RebootField: String, BodyField {
  case nodeID = "NodeID"
  case all = "All"
  case dryRun = "DryRun"
  case again = "Again"
  case timeout = "Timeout"
}

/// What a reboot would do.
package final class RebootForecastView: ObjectView {
  /// Whether the request would join a run that has not ended.
  package var continues: Bool { json.flag("Continues") }
  package var hosts: [RebootHostView] { json.views("Hosts") }
  package var notes: [String] { json.texts("Notes") }
}

/// The latest run of reboots; null if there has been none.
package final class RebootRunView: ObjectView {
  package var id: String { json.text("ID") }
  /// `running`, `stopped`, `cancelled` or `complete`.
  package var status: String { json.text("Status") }
  package var text: String { json.text("Text") }
  package var hosts: [RebootHostView] { json.views("Hosts") }
  package var remarks: [String] { json.texts("Remarks") }
  /// The limit for each wait, in nanoseconds.
  package var timeout: Int64 { json.integer("Timeout") }
}

/// A host of a forecast, which has `effects`, or of a run, which has a `phase`.
package final class RebootHostView: ObjectView {
  package var name: String { json.text("Name") }
  package var effects: [String] { json.texts("Effects") }
  package var phase: String { json.text("Phase") }
}

/// One step in spreading a job.
package final class SpreadStepView: ObjectView {
  /// `moving`, `waiting`, `spread` or `refused`.
  package var status: String { json.text("Status") }
  package var lines: [String] { json.texts("Lines") }
}
