import Base

extension Metrics {
  /// The metrics in Prometheus' text format (version 0.0.4), sorted by name, so that equal states produce equal texts.
  public func prometheusText() -> String {
    var text = ByteWriter(capacity: 128 * entries.count)
    for (dotted, positions) in families {
      let name = Self.prometheusName(dotted)
      text.put(string: "# HELP \(name) \(name)\n# TYPE \(name) \(entries[positions[0]].value.prometheusType)\n")
      for position in positions {
        let labels = entries[position].labels
        switch entries[position].value {
        case .counter(let value, _), .gauge(let value): text.putLine(name, labels, value)
        case .sample(let series):
          for share in [0.5, 0.9, 0.99] {
            text.putLine(name, labels + [("quantile", String(share))], series.quantile(share, at: now))
          }
          text.putLine(name + "_sum", labels, series.sum)
          text.putLine(name + "_count", labels, Double(series.count))
        }
      }
    }
    return String(decoding: text.take(), as: UTF8.self)
  }

  /// Letters, digits and underscores; everything else becomes an underscore.
  static func prometheusName(_ name: String) -> String {
    let text = String(
      name.unicodeScalars.map { scalar in
        scalar.isASCII && (scalar.properties.isAlphabetic || ("0"..."9").contains(scalar)) ? Character(scalar) : "_"
      })
    return text.first?.isNumber == true ? "_" + text : text
  }

  /// Whole numbers without a fraction, as Prometheus' own clients write them.
  static func number(_ value: Double) -> String {
    guard value.isFinite else { return value.isNaN ? "NaN" : value > 0 ? "+Inf" : "-Inf" }
    return value == value.rounded() && value.magnitude < 1e15 ? String(Int64(value)) : String(value)
  }
}

extension ByteWriter {
  fileprivate mutating func put(string: String) { string.withBytes { put($0) } }

  fileprivate mutating func putLine(_ name: String, _ labels: Metrics.Labels, _ value: Double) {
    put(string: name)
    for (position, label) in Metrics.sorted(labels).enumerated() {
      put(UInt8(ascii: position == 0 ? "{" : ","))
      put(string: label.key)
      put(#"=""#)
      for byte in label.value.utf8 {
        switch byte {
        case UInt8(ascii: "\\"): put(#"\\"#)
        case UInt8(ascii: "\""): put(#"\""#)
        case UInt8(ascii: "\n"): put(#"\n"#)
        default: put(byte)
        }
      }
      put(UInt8(ascii: "\""))
    }
    if !labels.isEmpty { put(UInt8(ascii: "}")) }
    put(UInt8(ascii: " "))
    put(string: Metrics.number(value))
    put(UInt8(ascii: "\n"))
  }
}

extension Metrics.Value {
  fileprivate var prometheusType: String {
    switch self {
    case .counter: "counter"
    case .gauge: "gauge"
    case .sample: "summary"
    }
  }
}
