import Flags
import HTTP
import Harness

/// `nomad-bench compare`: two reports of `load` side by side.
struct CompareCommand {
  static let command = Command(
    "nomad-bench compare", synopsis: "Compare the reports of two load tests",
    usage: "[options] <first.json> <second.json>",
    help: "Prints two reports of 'nomad-bench load' side by side. Ramps are compared at the largest size in both.",
    arguments: .anywhere,
    options: [
      Option("html", .string, "<file>", "Also write a page with both runs in each chart."),
      Option("svg", .string, "<file>", "Also write the main charts as an image."), .json,
    ])

  let flags: Flags

  func run() throws {
    guard flags.arguments.count == 2 else { throw FlagError.misuse("name two .json files of 'nomad-bench load'") }
    var reports = try flags.arguments.map { path in
      let text = try FileText.read(path)
      guard let json = try? JSONValue(parsing: Array(text.utf8)), let report = LoadReport(json) else {
        throw FlagError.misuse("\(path) is not a .json report of 'nomad-bench load'")
      }
      return report
    }
    if reports[0].label == reports[1].label {
      for position in reports.indices { reports[position].label = flags.arguments[position] }
    }
    let verdicts: [String] = reports.map { "\n" + wrapped("\($0.label): \($0.verdict)", at: 100) + "\n" }
    let table: String = ReportTable(comparing: reports[0], with: reports[1]).text
    try tell(text: table + "\n" + verdicts.joined(), of: reports, flags)
    let page = ReportPage(reports)
    if flags.isGiven("html") { try FileText.write(page.html, to: flags.string("html")) }
    if flags.isGiven("svg") { try FileText.write(LineChart.svg(Array(page.charts.prefix(3))), to: flags.string("svg")) }
  }
}
