/// One diagnostic, with its printed location.
public struct SourceDiagnostic: Hashable, Sendable, CustomStringConvertible {
  /// `FILE:LINE,COLUMN-COLUMN`, or `<nil>` when there is no location.
  public var place: String
  /// The problem in a few words. Programs match it, so it is the title that Nomad gives.
  public var summary: String
  /// What to do about it, in our own words. It is printed after the summary.
  public var detail: String

  init(_ summary: String, _ detail: String, at place: String = Self.nowhere) {
    self.place = place
    self.summary = summary
    self.detail = detail
  }

  static let nowhere = "<nil>"

  public var description: String { "\(place): \(summary); \(detail)" }
}
