import Base
import HTTP

/// Lays out a `UsageReport` for a terminal: for each task, a row for each resource with its mean, peak and chart.
struct UsageText {
  private let report: JSONValue
  private static let columnsMax: Int64 = 36

  init(_ report: JSONValue) { self.report = report }

  /// Empty if the report has no point.
  var text: String {
    let parts = report.rows("Series").map(series) + (report.rows("Traffic").isEmpty ? [] : [traffic])
    guard !parts.isEmpty else { return "" }
    let (since, until) = (report.integer("Since"), report.integer("Until"))
    return (["From \(Self.time(since)) to \(Self.time(until))"] + parts).joined(separator: "\n\n")
  }

  private func series(_ series: JSONValue) -> String {
    let (points, total) = (series.rows("Points"), series["Total"] ?? .null)
    let isHost = series.text("Task").isEmpty
    func row(_ name: String, _ format: (Double) -> String) -> [String] {
      let (limit, reserved) = (total.amount(name + "Limit"), total.amount(name + "Reserved"))
      let bound = limit > 0 ? "of \(format(limit))" : reserved > 0 ? "\(format(reserved)) reserved" : ""
      let known = points.filter { $0.integer("Seconds") > 0 || $0.amount(name + "Peak") > 0 }
      guard !known.isEmpty else { return [name, "-", "-", "", "", ""] }
      return [
        name, total.integer("Seconds") > 0 ? format(total.amount(name)) : "-", format(total.amount(name + "Peak")),
        bound, Self.time(total.integer(name + "PeakAt")), chart(known, name + "Peak", top: limit),
      ]
    }
    var rows = [row("CPU") { Self.decimal($0) + " cores" }, row("Memory", Self.size)]
    // A task's figure has only its directory, which would be mistaken for its data.
    let sized = points.filter { isHost && $0.integer("Disk") > 0 }
    if let top = sized.max(by: { $0.integer("Disk") < $1.integer("Disk") }) {
      let limit = total.amount("DiskLimit")
      rows.append([
        "Disk", "", Self.size(top.amount("Disk")), limit > 0 ? "of \(Self.size(limit))" : "",
        Self.time(top.integer("At")), chart(sized, "Disk", top: limit),
      ])
    }
    func count(_ name: String, _ what: String) -> String? {
      guard let last = points.last(where: { $0.integer(name) > 0 }) else { return nil }
      return "\(what): \(total.integer(name)), the last at about \(Self.time(last.integer("At")))"
    }
    let place = "The peak of memory was in \(series.text("PeakAllocID").prefix(8)) on \(series.text("PeakNode"))"
    let notes = [
      count("Kills", isHost ? "Tasks killed for lack of memory" : "Killed for lack of memory"),
      count("Restarts", isHost ? "Reboots" : "Restarts"), series.text("PeakAllocID").isEmpty ? nil : place,
    ]
    let (group, task) = (series.text("Group"), series.text("Task"))
    let title = isHost ? "Host" : group == task ? task : "\(group).\(task)"
    return ([Self.layOut(title, rows)] + notes.compactMap { $0?.withoutControls() }).joined(separator: "\n")
  }

  private var traffic: String {
    let points = report.rows("Traffic")
    func sum(_ value: (JSONValue) -> Double) -> Double { points.reduce(0) { $0 + value($1) } }
    func row(_ name: String, mean: Double, unit: String) -> [String] {
      let top = points.max { $0.amount(name + "Peak") < $1.amount(name + "Peak") } ?? .null
      let peak = top.amount(name + "Peak")
      return [
        name, Self.decimal(mean) + unit, Self.decimal(peak) + unit, name == "Latency" ? "p95" : "",
        peak > 0 ? Self.time(top.integer("At")) : "", chart(points, name + "Peak", top: 0),
      ]
    }
    let minutes = max(1, sum { $0.amount("Minutes") })
    let timed = max(1, sum { $0.amount("Latency") > 0 ? $0.amount("Requests") : 0 })
    let rows =
      ["Requests", "Errors"].map { name in row(name, mean: sum { $0.amount(name) } / minutes, unit: "/min") }
      + [row("Latency", mean: sum { $0.amount("Latency") * $0.amount("Requests") } / timed, unit: " ms")]
    let partial = points.last { $0.flag("IsPartial") }.map { Self.time($0.integer("At")) }
    return Self.layOut("Ingress", rows)
      + (partial.map { "\nSome requests were not counted, last at about \($0)" } ?? "")
  }

  private static func layOut(_ title: String, _ rows: [[String]]) -> String {
    table([[title, "Mean", "Peak", "", "At", "Chart"]] + rows, emptyCell: "")
  }

  /// A full block is the highest value, or the limit `top` if that is at most twice as much and so flattens nothing.
  private func chart(_ points: [JSONValue], _ name: String, top: Double) -> String {
    let since = report.integer("Since")
    let length = max(1, report.integer("Until") &- since)
    let columns = max(1, min(Self.columnsMax, length / max(1, report.integer("Step"))))
    var peaks = [Double?](repeating: nil, count: Int(columns))
    for point in points {
      let place = Double(point.integer("At") &- since) * Double(columns) / Double(length)
      guard place >= 0, place < Double(columns) else { continue }
      peaks[Int(place)] = max(peaks[Int(place)] ?? 0, point.amount(name))
    }
    // A tenth of a core is the least, so that an idle task does not look busy.
    let highest = peaks.reduce(name == "CPUPeak" ? 0.1 : 0) { max($0, $1 ?? 0) }
    let (top, blocks) = (top <= 2 * highest ? max(top, highest) : highest, Array("▁▂▃▄▅▆▇█"))
    return String(peaks.map { peak in peak.map { blocks[top > 0 ? Int(($0 / top * 7).rounded()) : 0] } ?? "·" })
  }

  /// `2027-01-02 03:00` in local time, as `-since` takes it.
  private static func time(_ milliseconds: Int64) -> String {
    localTime(Int(milliseconds / 1000)).prefix(16).replacing("T", with: " ").description
  }

  private static func size(_ bytes: Double) -> String { binarySize(UInt64(bytes)) }

  /// Two decimals below ten, and none from there.
  private static func decimal(_ value: Double) -> String {
    let hundredths = Int((value * 100).rounded())
    if hundredths >= 1000 || hundredths % 100 == 0 { return "\(Int(value.rounded()))" }
    return "\(hundredths / 100).\((hundredths % 100).digits(2))"
  }
}

extension JSONValue {
  /// A number from 0 to 10^16.
  fileprivate func amount(_ name: String) -> Double { min(max(0, self[name]?.number ?? 0), 1e16) }
}
