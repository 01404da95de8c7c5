import Glibc

/// Figures over the number of allocations as an SVG picture: a panel for each, with both axes logarithmic.
struct ScaleCurve {
  var results: [ScaleResult] = []

  private static let figures: [Figure] = [.placed, .total, .list, .backup, .restart, .stall]
  private static let colours = ["#1565c0", "#d9730d"]
  private static let panel = (width: 300, height: 220, columns: 3)
  /// The plot inside a panel.
  private static let plot = (left: 60.0, top: 36.0, width: 210.0, height: 150.0)

  var svg: String {
    let figures = Self.figures.filter { figure in results.contains { $0[figure] ?? 0 > 0 } }
    let panel = Self.panel
    let legend = 30
    let width = panel.width * panel.columns
    let height = legend + panel.height * ((figures.count + panel.columns - 1) / panel.columns)
    var lines = [
      #"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 \#(width) \#(height)" font-family="sans-serif""#,
      #"  font-size="11" role="img"><title>What a server costs, by the number of allocations</title>"#,
      #"<rect width="100%" height="100%" fill="white"/>"#,
      #"<text x="\#(width - 30)" y="20" text-anchor="end">by number of allocations; logarithmic axes</text>"#,
    ]
    for (column, colour) in Self.colours.enumerated() {
      guard let name = results.first(where: { $0.column == column })?.agent else { continue }
      lines.append(#"<text x="\#(60 + 160 * column)" y="20" font-size="13" fill="\#(colour)">● \#(name)</text>"#)
    }
    for (number, figure) in figures.enumerated() {
      let x = number % panel.columns * panel.width
      let y = legend + number / panel.columns * panel.height
      lines.append(#"<g transform="translate(\#(x) \#(y))">"#)
      lines += draw(figure)
      lines.append("</g>")
    }
    return lines.joined(separator: "\n") + "\n</svg>\n"
  }

  private func draw(_ figure: Figure) -> [String] {
    let points = results.compactMap { result in
      result[figure].flatMap { $0 > 0 ? (column: result.column, x: Double(result.size.allocations), y: $0) : nil }
    }
    let across = Self.decades(points.map(\.x))
    let up = Self.decades(points.map(\.y))
    let plot = Self.plot
    func share(_ value: Double, _ decades: ClosedRange<Int>) -> Double {
      (log10(value) - Double(decades.lowerBound)) / Double(decades.count - 1)
    }
    func x(_ value: Double) -> String { decimal(plot.left + plot.width * share(value, across), places: 1) }
    func y(_ value: Double) -> String { decimal(plot.top + plot.height * (1 - share(value, up)), places: 1) }
    var lines = [#"<text x="\#(plot.left)" y="22" font-weight="bold">\#(figure.name), \#(figure.unit)</text>"#]
    for value in up.map({ pow(10, Double($0)) }) {
      let label = ScaleResult.rounded(value)
      lines.append(#"<path d="M\#(plot.left) \#(y(value))h\#(plot.width)" stroke="lightgray"/>"#)
      lines.append(#"<text x="\#(plot.left - 6)" y="\#(y(value))" dy="4" text-anchor="end">\#(label)</text>"#)
    }
    for value in across.map({ pow(10, Double($0)) }) {
      let label = ScaleResult.rounded(value)
      lines.append(#"<text x="\#(x(value))" y="\#(plot.top + plot.height + 16)" text-anchor="middle">\#(label)</text>"#)
    }
    for (column, colour) in Self.colours.enumerated() {
      let own = points.filter { $0.column == column }
      if own.isEmpty { continue }
      let path = own.map { x($0.x) + "," + y($0.y) }.joined(separator: " ")
      lines.append(#"<polyline points="\#(path)" fill="none" stroke="\#(colour)" stroke-width="2"/>"#)
      lines += own.map { #"<circle cx="\#(x($0.x))" cy="\#(y($0.y))" r="3" fill="\#(colour)"/>"# }
    }
    return lines
  }

  /// The powers of ten that enclose the values; at least two.
  private static func decades(_ values: [Double]) -> ClosedRange<Int> {
    let low = Int(log10(values.min() ?? 1).rounded(.down))
    return low...max(low + 1, Int(log10(values.max() ?? 1).rounded(.up)))
  }
}
