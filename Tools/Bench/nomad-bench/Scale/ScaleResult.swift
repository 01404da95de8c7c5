/// A row of the table of `nomad-bench scale`.
struct Figure: Hashable {
  let name: String
  let unit: String

  var isRate: Bool { unit == "/s" }

  static let placed = Figure(name: "placed", unit: "/s")
  static let delivered = Figure(name: "placed and delivered with identity", unit: "/s")
  static let memory = Figure(name: "memory per allocation", unit: "KB")
  static let peak = Figure(name: "the same at its peak", unit: "KB")
  static let total = Figure(name: "all memory at its peak", unit: "MB")
  static let list = Figure(name: "GET /v1/allocations", unit: "s")
  static let compressedList = Figure(name: "the same with gzip", unit: "s")
  static let events = Figure(name: "events delivered", unit: "/s")
  static let queries = Figure(name: "one write until all blocking queries are answered", unit: "s")
  static let snapshot = Figure(name: "small writes until a snapshot is taken", unit: "s")
  static let backup = Figure(name: "GET /v1/operator/snapshot", unit: "s")
  static let restore = Figure(name: "PUT /v1/operator/snapshot", unit: "s")
  static let restart = Figure(name: "kill -9 until all jobs are listed again", unit: "s")
  static let stall = Figure(name: "longest stall", unit: "ms")

  static func stall(in step: String) -> Figure { Figure(name: "longest stall: \(step)", unit: "ms") }
}

/// What was measured for one agent at one size.
struct ScaleResult {
  let agent: String
  /// 0, or 1 for the agent that it is compared with.
  let column: Int
  let size: ScaleSize
  /// In the order of the table.
  let figures: [(figure: Figure, value: Double)]

  subscript(figure: Figure) -> Double? { figures.first { $0.figure == figure }?.value }

  /// Markdown. With two results, a ratio above 1 says that the first is better.
  static func table(_ results: [ScaleResult]) -> String {
    guard let first = results.first else { return "" }
    let size = "\(rounded(Double(first.size.allocations))) allocations on \(rounded(Double(first.size.nodes))) nodes"
    var rows = [[size] + results.map(\.agent) + (results.count == 2 ? ["ratio"] : [])]
    for (figure, own) in first.figures {
      var row = [figure.name] + results.map { $0[figure].map { rounded($0) + " " + figure.unit } ?? "" }
      if results.count == 2 {
        let other = results[1][figure] ?? 0
        row.append(own > 0 && other > 0 ? decimal(figure.isRate ? own / other : other / own, places: 1) : "")
      }
      rows.append(row)
    }
    let widths = rows[0].indices.map { column in rows.map { $0[column].count }.max() ?? 0 }
    rows.insert(widths.map { String(repeating: "-", count: $0) }, at: 1)
    return rows.map { row in
      "| " + zip(row, widths).map { $0 + String(repeating: " ", count: $1 - $0.count) }.joined(separator: " | ") + " |"
    }.joined(separator: "\n")
  }

  /// Three digits or the whole part, whichever is longer, with commas between thousands.
  static func rounded(_ value: Double) -> String {
    if value < 100, value != value.rounded() { return decimal(value, places: value >= 10 ? 1 : value >= 1 ? 2 : 4) }
    var text = Array(decimal(value, places: 0))
    for position in stride(from: text.count - 3, to: 0, by: -3) { text.insert(",", at: position) }
    return String(text)
  }
}
