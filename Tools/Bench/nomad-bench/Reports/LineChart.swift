import Glibc

/// A chart as SVG elements, which need no style sheet and read well on light and dark pages.
struct LineChart {
  struct Line {
    let name: String
    let points: [(x: Double, y: Double)]
  }

  /// Round values that enclose the data.
  struct Axis {
    let ticks: [Double]
    let isLogarithmic: Bool

    init(_ values: [Double], isLogarithmic: Bool = false) {
      self.isLogarithmic = isLogarithmic
      let positive = values.filter { $0 > 0 }
      let largest = positive.max() ?? 1
      if isLogarithmic {
        let low = floor(log10(positive.min() ?? 1))
        ticks = stride(from: low, through: max(low + 1, ceil(log10(largest))), by: 1).map { pow(10, $0) }
      } else {
        let unit = pow(10, floor(log10(largest / 6)))
        let step = unit * ([1, 2, 5].first { $0 * unit * 6 >= largest } ?? 10)
        ticks = (0...Int(ceil(largest / step))).map { Double($0) * step }
      }
    }

    /// From 0 at the first tick to 1 at the last.
    func position(of value: Double) -> Double {
      let last = ticks[ticks.count - 1]
      return min(1, isLogarithmic ? log(value / ticks[0]) / log(last / ticks[0]) : value / last)
    }
  }

  static let width = 480
  static let height = 290
  static let colors = ["#0d9488", "#e8833a"]
  private static let grey = "#7d8590"
  private static let red = "#e5484d"

  let title: String
  /// The unit of the horizontal axis.
  let unit: String
  let lines: [Line]
  let format: (Double) -> String
  var isLogarithmic = false
  var limit = 0.0
  var outages: [StageReport.Outage] = []

  /// One image with the charts side by side.
  static func svg(_ charts: [LineChart]) -> String {
    let parts = charts.enumerated().map { #"<g transform="translate(\#($0 * width))">\#($1.elements)</g>"# }
    return """
      <svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 \(width * charts.count) \(height)" role="img" \
      font-family="system-ui, sans-serif" font-size="12" fill="\(grey)">\(parts.joined(separator: "\n"))</svg>

      """
  }

  private var elements: String {
    let across = Axis(lines.flatMap(\.points).map(\.x))
    let up = Axis(lines.flatMap(\.points).map(\.y) + [limit], isLogarithmic: isLogarithmic)
    func x(_ value: Double) -> Double { (740 + 3800 * across.position(of: value)).rounded() / 10 }
    func y(_ value: Double) -> Double { (2440 - 1820 * up.position(of: value)).rounded() / 10 }
    func label(_ text: String, _ x: Double, _ y: Double, _ anchor: String, _ color: String = Self.grey) -> String {
      #"<text x="\#(x)" y="\#(y)" dy="4" text-anchor="\#(anchor)" fill="\#(color)">\#(markup(text))</text>"#
    }
    var parts = [#"<text class="title" x="8" y="20" font-size="14" font-weight="600">\#(markup(title))</text>"#]
    for tick in up.ticks {
      parts.append(#"<path d="M74 \#(y(tick))H454" stroke="\#(Self.grey)" opacity=".2"/>"#)
      parts.append(label(tick == 0 ? "0" : format(tick), 67, y(tick), "end"))
    }
    parts += across.ticks.map { label(ScaleResult.rounded($0), x($0), 258, "middle") }
    parts.append(label(unit, 264, 278, "middle"))
    for outage in outages {
      parts.append(#"<path d="M\#(x(outage.fromSecond)) 244V62H\#(x(outage.toSecond))V244" fill="\#(Self.red)22"/>"#)
      parts.append(label("outage", x((outage.fromSecond + outage.toSecond) / 2), 53, "middle", Self.red))
    }
    if limit > 0 {
      parts.append(#"<path d="M74 \#(y(limit))H454" stroke="\#(Self.red)" stroke-dasharray="4 4"/>"#)
      parts.append(label("limit", 78, y(limit) + 10, "start", Self.red))
    }
    var legend = ""
    for (line, color) in zip(lines, Self.colors) {
      let points = line.points.filter { !isLogarithmic || $0.y > 0 }
      let path = points.map { "\(x($0.x)),\(y($0.y))" }.joined(separator: " ")
      legend += #"<tspan fill="\#(color)">●</tspan> \#(markup(line.name))&#8195;"#
      parts.append(#"<polyline points="\#(path)" fill="none" stroke="\#(color)" stroke-width="2"/>"#)
      parts += points.map {
        #"<circle cx="\#(x($0.x))" cy="\#(y($0.y))" r="3.5" fill="\#(color)" opacity="\#(points.count > 20 ? 0 : 1)">"#
          + "<title>\(format($0.y)) at \(ScaleResult.rounded($0.x)) \(unit)</title></circle>"
      }
    }
    return parts.joined(separator: "\n") + #"<text x="8" y="39">\#(legend)</text>"#
  }
}
