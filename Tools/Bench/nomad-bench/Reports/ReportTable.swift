import Flags

/// A table for the terminal and for the page. The first row is its head, and the first column names the rows.
struct ReportTable {
  var rows: [[String]]

  var text: String {
    let widths = rows[0].indices.map { column in rows.map { $0[column].count }.max() ?? 0 }
    return rows.map { row in
      row.indices.map { column in
        let padding = String(repeating: " ", count: widths[column] - row[column].count)
        return "  " + (column == 0 ? row[column] + padding : padding + row[column])
      }.joined()
    }.joined(separator: "\n")
  }

  var html: String {
    let lines = rows.enumerated().map { number, row in
      "<tr>" + row.map { (number == 0 ? "<th>" : "<td>") + markup($0) }.joined()
    }
    return "<div class=\"card table\"><table>\(lines.joined(separator: "\n"))</table></div>"
  }
}

extension ReportTable {
  /// Compares the largest size that both reports have measured, or else the main stage of each.
  init(comparing first: LoadReport, with second: LoadReport) {
    let stages = LoadReport.comparableStages(of: [first, second])
    var rows = [["", first.label, second.label, "second / first"]]
    func add(
      _ name: String, _ format: (Double) -> String, of pair: [StageReport]? = nil, _ read: (StageReport) -> Double
    ) {
      let values = (pair ?? stages).map(read)
      let ratio = values.contains(0) ? "" : decimal(min(1e9, values[1] / values[0]), places: 2) + "×"
      rows.append([name] + values.map(format) + [ratio])
    }
    let number = ScaleResult.rounded
    if first.isRamp || second.isRamp {
      add("largest fleet that passed", number, of: [first.main, second.main]) { $0.hasPassed ? Double($0.clients) : 0 }
    }
    add("clients compared", number) { Double($0.clients) }
    add("allocations", number) { Double($0.allocations) }
    add("user requests a second", number) { $0.userRate }
    for name in LoadOperation.allCases.map(\.rawValue) {
      add("\(name), p99", timeText) { $0.rows.first { $0.name == name }?.p99Millis ?? 0 }
    }
    add("busiest server", coresText) { $0.serverCores }
    add("largest server", memoryText) { $0.serverBytes }
    add("gap in an outage", timeText) { $0.outages.map(\.gapMillis).max() ?? 0 }
    add("failed requests", number) { Double($0.failed) }
    add("nodes marked down", number) { Double($0.nodesDown) }
    self.rows = rows
  }
}

extension LoadReport {
  /// One stage of each report, of the same size if possible.
  static func comparableStages(of reports: [LoadReport]) -> [StageReport] {
    let candidates = reports[0].stages.map { stage in
      reports.compactMap { $0.stages.first { $0.clients == stage.clients && !$0.rows.isEmpty } }
    }
    return candidates.last { $0.count == reports.count } ?? reports.map(\.main)
  }

  var rampTable: ReportTable {
    let rows = stages.map {
      [
        numberText($0.clients), timeText($0.worstMillis), timeText($0.changeMillis), numberText($0.failed),
        coresText($0.serverCores), memoryText($0.serverBytes), $0.hasPassed ? "kept" : "missed",
      ]
    }
    let head = ["clients", "worst p99", "change to all", "failed", "busiest server", "memory", "limits"]
    return ReportTable(rows: [head] + rows)
  }

  var text: String {
    var parts = isRamp ? [rampTable.text] : []
    parts += [wrapped(main.summary, at: 100), main.operationTable.text, main.usageTable.text]
    parts += (main.remarks + notes + [verdict]).map { wrapped($0, at: 100) }
    return parts.joined(separator: "\n\n")
  }
}

extension StageReport {
  var summary: String {
    "\(quantity(clients, "client")) on \(quantity(connections, "connection")), "
      + "\(quantity(allocations, "allocation")), \(ScaleResult.rounded(userRate)) user requests a second, "
      + "for \(timeText(seconds * 1000))"
  }

  var operationTable: ReportTable {
    let lines = rows.map { row -> [String] in
      let times = [row.p50Millis, row.p90Millis, row.p99Millis, row.maxMillis].map(timeText)
      let rate = decimal(Double(row.count) / max(0.001, seconds), places: 1)
      return [row.name, numberText(row.count), rate] + times + [numberText(row.failed)]
    }
    return ReportTable(rows: [["operation", "count", "per s", "p50", "p90", "p99", "max", "failed"]] + lines)
  }

  var usageTable: ReportTable {
    let lines = servers.map { [$0.name, coresText($0.cores), memoryText($0.residentBytes)] }
    return ReportTable(
      rows: [["process", "processor", "memory"]] + lines + [["this tool", coresText(toolCores), "-"]])
  }

  /// What the tables leave out.
  var remarks: [String] {
    let retries = rows.filter { $0.retried > 0 }.map {
      "\(quantity($0.retried, "request")) needed another attempt (\($0.name): \($0.error))."
    }
    return retries
      + outages.map {
        "Outage after \(decimal($0.fromSecond, places: 0)) s: \($0.events). Clients saw a gap of "
          + "\(timeText($0.gapMillis)), and reconnected within "
          + "\(timeText(($0.toSecond - $0.fromSecond) * 1000)). "
          + "The percentiles leave out \(quantity($0.requests, "request")) of that time, "
          + "of which the slowest took \(timeText($0.longestWaitMillis))."
      }
  }
}

// In the following, a dash stands for what was not measured.

func timeText(_ millis: Double) -> String {
  guard millis > 0 else { return "-" }
  let value = millis < 1000 ? millis : millis / 1000
  let places = value >= 10 || value == value.rounded() ? 0 : millis < 0.1 ? 6 : millis < 1000 ? 1 : 2
  return decimal(value, places: places) + (millis < 1000 ? " ms" : " s")
}

func coresText(_ cores: Double) -> String { cores > 0 ? decimal(cores, places: cores < 0.1 ? 3 : 2) + " cores" : "-" }
func memoryText(_ bytes: Double) -> String { bytes > 0 ? ScaleResult.rounded((bytes / 1e6).rounded()) + " MB" : "-" }
func numberText(_ count: Int) -> String { ScaleResult.rounded(Double(count)) }
func quantity(_ count: Int, _ noun: String) -> String { "\(numberText(count)) \(noun)\(count == 1 ? "" : "s")" }

/// Escapes the content of an HTML or SVG element.
func markup(_ text: String) -> String { text.replacing("&", with: "&amp;").replacing("<", with: "&lt;") }
