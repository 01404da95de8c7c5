/// One report, or a comparison of two, as a page that loads nothing and runs no script.
struct ReportPage {
  private let reports: [LoadReport]

  init(_ reports: [LoadReport]) { self.reports = reports }

  var html: String {
    let title = markup(reports.map(\.label).joined(separator: " beside "))
    var parts = ["<p class=kicker>nomad-bench load</p><h1>\(title)</h1>"] + reports.map(verdict)
    if reports.count == 1 { parts.append(tiles(reports[0].main)) }
    parts.append(cards(charts))
    if reports.count == 2 { parts.append(ReportTable(comparing: reports[0], with: reports[1]).html) }
    parts += reports.map(details)
    return """
      <!doctype html>
      <html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
      <title>Load test of \(title)</title>
      <style>\(Self.style)</style>
      <main>
      \(parts.joined(separator: "\n"))
      <footer>Rates are fixed, and latency counts from when a request was due, with all its attempts. “Submit to start”
      lasts from a dispatch or a deployment until all its allocations have reached their clients.</footer>
      </main></html>

      """
  }

  /// The charts at the top: by size for a ramp, otherwise by time.
  var charts: [LineChart] {
    guard reports.contains(where: { $0.stages.count > 1 }) else { return timeCharts(reports.map { ($0, $0.main) }) }
    func chart(_ title: String, _ format: @escaping (Double) -> String, _ value: (StageReport) -> Double) -> LineChart {
      let lines = reports.map { report in
        let measured = report.stages.filter { value($0) > 0 }
        return LineChart.Line(name: report.label, points: measured.map { (Double($0.clients), value($0)) })
      }
      return LineChart(title: title, unit: "clients", lines: lines, format: format)
    }
    var latency = chart("p99 of the slowest operation", timeText) { $0.worstMillis }
    latency.isLogarithmic = true
    latency.limit = sharedLimit
    return [
      latency, chart("Cores used by the busiest server", ScaleResult.rounded) { $0.serverCores },
      chart("Memory of the largest server", memoryText) { $0.serverBytes },
      chart("Cores used by the tool", ScaleResult.rounded) { $0.toolCores },
    ].filter { !$0.lines.allSatisfy(\.points.isEmpty) }
  }

  private var sharedLimit: Double { Set(reports.map(\.limitMillis)).count == 1 ? reports[0].limitMillis : 0 }

  private func timeCharts(_ runs: [(report: LoadReport, stage: StageReport)]) -> [LineChart] {
    let isAlone = runs.count == 1
    func lines(_ name: String, _ value: (StageReport.Point) -> Double) -> [LineChart.Line] {
      runs.map { report, stage in
        LineChart.Line(
          name: isAlone ? name : "\(report.label), \(name)", points: stage.timeline.map { ($0.second, value($0)) })
      }
    }
    let outages = isAlone ? runs[0].stage.outages : []
    let latencies = (isAlone ? lines("median") { $0.p50Millis } : []) + lines("p99") { $0.p99Millis }
    return [
      LineChart(
        title: "Latency of all requests", unit: "seconds", lines: latencies, format: timeText, isLogarithmic: true,
        limit: sharedLimit, outages: outages),
      LineChart(
        title: "Requests a second", unit: "seconds", lines: lines("answered") { $0.perSecond },
        format: ScaleResult.rounded, outages: outages),
    ]
  }

  private func verdict(of report: LoadReport) -> String {
    let word = report.verdict.prefix { $0 != ":" }
    let sentence = report.verdict.dropFirst(word.count + 2)
    return """
      <div class="card verdict"><b class=\(report.hasPassed ? "pass" : "fail")>\(markup(String(word)))</b>
      <p>\(markup(sentence.prefix(1).uppercased() + sentence.dropFirst()))
      <small>\(markup([report.label, report.cluster, report.startedAt].joined(separator: " · ")))</small></div>
      """
  }

  private func tiles(_ stage: StageReport) -> String {
    let figures = [
      ("clients", numberText(stage.clients)), ("worst p99", timeText(stage.worstMillis)),
      ("gap in an outage", timeText(stage.outages.map(\.gapMillis).max() ?? 0)),
      ("busiest server", coresText(stage.serverCores)), ("largest server", memoryText(stage.serverBytes)),
    ]
    let tiles = figures.filter { $1 != "-" }.map { "<div class=card><small>\($0)</small><strong>\($1)</strong></div>" }
    return "<div class=tiles>\(tiles.joined())</div>"
  }

  private func cards(_ charts: [LineChart]) -> String {
    "<div class=charts>" + charts.map { "<div class=card>\(LineChart.svg([$0]))</div>" }.joined() + "</div>"
  }

  private func details(of report: LoadReport) -> String {
    func paragraphs(_ texts: [String]) -> String { texts.map { "<p class=note>\(markup($0))</p>" }.joined() }
    let isOnlyStage = reports.count == 1 && report.stages.count == 1
    var parts = ["<h2>\(reports.count == 1 ? "Details" : markup(report.label))</h2>"]
    if report.isRamp { parts.append(report.rampTable.html) }
    for stage in report.stages where !stage.rows.isEmpty {
      parts += [
        "<details\(isOnlyStage ? " open" : "")><summary>\(stage.summary)</summary>",
        isOnlyStage ? "" : cards(timeCharts([(report, stage)])), stage.operationTable.html, paragraphs(stage.remarks),
        stage.usageTable.html, "</details>",
      ]
    }
    return parts.joined(separator: "\n") + paragraphs(report.notes)
  }

  private static let style = """
    :root { color-scheme: light dark; --page: #f6f7f9; --card: #fff; --line: #e3e6eb; --ink: #1b2029; --dim: #656d78 }
    @media (prefers-color-scheme: dark) {
      :root { --page: #0f1217; --card: #171b22; --line: #282e38; --ink: #e6e9ee; --dim: #939ba7 }
    }
    body { margin: 0; background: var(--page); color: var(--ink); font: 15px/1.5 system-ui, sans-serif }
    main { max-width: 1040px; margin: auto; padding: 44px 20px }
    h1 { margin: 0 0 22px; font-size: 34px; letter-spacing: -.02em }
    h2 { margin: 36px 0 10px; font-size: 20px }
    small, footer { display: block; color: var(--dim); font-size: 13px }
    footer { margin-top: 36px }
    summary { padding: 6px 0; color: var(--dim); cursor: pointer }
    svg { display: block }
    .title { fill: var(--ink) }
    .kicker { margin: 0; color: #0d9488; font: 600 13px ui-monospace, monospace }
    .card { padding: 14px 18px; background: var(--card); border: 1px solid var(--line); border-radius: 12px }
    .verdict, .tiles, .charts, .table, .note { margin: 14px 0 }
    .verdict { display: flex; gap: 18px; align-items: center }
    .verdict p { margin: 0; font-size: 17px }
    .verdict b { padding: 6px 14px; border-radius: 8px; color: #fff; letter-spacing: .05em }
    .pass { background: #0b8277 }
    .fail { background: #d13439 }
    .tiles, .charts { display: grid; gap: 14px; grid-template-columns: repeat(auto-fit, minmax(170px, 1fr)) }
    .tiles strong { font-size: 24px; font-weight: 600; letter-spacing: -.02em; white-space: nowrap }
    .charts { grid-template-columns: repeat(auto-fill, minmax(min(400px, 100%), 1fr)) }
    .charts .card { padding: 10px }
    .table { padding-block: 4px; overflow-x: auto }
    .note { padding-left: 15px; border-left: 3px solid #e8833a }
    table { width: 100%; border-collapse: collapse; font-variant-numeric: tabular-nums; white-space: nowrap }
    th, td { padding: 8px 0 8px 18px; text-align: right }
    th { color: var(--dim); font-size: 13px; font-weight: 500 }
    td { border-top: 1px solid var(--line) }
    tr > :first-child { padding-left: 0; text-align: left }
    """
}
