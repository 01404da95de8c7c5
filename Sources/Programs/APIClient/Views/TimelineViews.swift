import HTTP

/// The reply of `/v1/timeline`. Its times are in milliseconds since 1970.
package final class TimelineView: ObjectView {
  package var since: Int64 { json.integer("Since") }
  package var until: Int64 { json.integer("Until") }
  /// The newest first.
  package var entries: [TimelineEntryView] { json.views("Entries") }
  package var omissions: [TimelineOmissionView] { json.views("Omissions") }
}

/// Something that happened.
package final class TimelineEntryView: ObjectView {
  package var kind: String { json.text("Kind") }
  package var at: Int64 { json.integer("At") }
  package var until: Int64 { json.integer("Until") }
  package var count: Int64 { json.integer("Count") }
  package var isOngoing: Bool { json["IsOngoing"]?.bool == true }
  package var severity: String { json.text("Severity") }
  package var subject: String { json.text("Subject") }
  package var namespace: String { json.text("Namespace") }
  package var text: String { json.text("Text") }
  package var place: String { json.text("Place") }
  package var detail: String { json.text("Detail") }
  package var lines: [String] { json.texts("Lines") }
  package var version: Int64? { json["Version"]?.integer }
  package var author: String { json.text("Author") }
  package var commit: String { json.text("Commit") }
}

/// What a timeline may lack.
package final class TimelineOmissionView: ObjectView {
  package var text: String { json.text("Text") }
  /// Nil if it concerns the whole period.
  package var period: (since: Int64, until: Int64)? {
    json["Period"].flatMap { $0.isNull ? nil : ($0.integer("Since"), $0.integer("Until")) }
  }
}
