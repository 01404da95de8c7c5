import Workload

// Nomad's records have these facts only as text, so nomadd words them in the same way. No other file of this module
// searches a message: a cause that nomadd alone reports is stored as a value beside its text.

extension Deployment {
  /// The version to which the job went back when this deployment failed; nil if it did not.
  var rollbackVersion: UInt64? { statusDescription.after(" - rolling back to job version ").flatMap { UInt64($0) } }
}

extension TaskEvent {
  /// The data that a template waits for; nil for any other event.
  var missingTemplateData: String? { type == TaskEventType.template ? message.after("Missing: ") : nil }
}

extension PlacementMetric {
  /// Whether some node had no free port, or not the one that was asked for.
  var lacksPorts: Bool { dimensionExhausted.names.contains { $0.after("port") != nil } }
  /// Whether the suitable devices of some node were all taken.
  var lacksDevices: Bool { dimensionExhausted.names.contains { $0.hasPrefix("devices") } }
}

extension String {
  /// The text after the first `mark`; nil without one.
  fileprivate func after(_ mark: String) -> String? {
    let start = utf8.indices.first { utf8[$0...].starts(with: mark.utf8) }
    return start.map { String(decoding: utf8[$0...].dropFirst(mark.utf8.count), as: UTF8.self) }
  }
}
