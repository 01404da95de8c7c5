import Base

extension Metrics {
  /// The metrics in Prometheus' text format (version 0.0.4), sorted by name, so that equal states produce equal texts.
  public func prometheusText() -> String {
    var text = ""
    for (dotted, family) in Dictionary(grouping: entries, by: \.name).sorted(by: { $0.key < $1.key }) {
      let name = Self.prometheusName(dotted)
      text += "# HELP \(name) \(name)\n# TYPE \(name) \(family[0].value.prometheusType)\n"
      for entry in family {
        let labels = Self.text(entry.labels)
        switch entry.value {
        case .counter(let value, _), .gauge(let value): text += "\(name)\(labels) \(Self.number(value))\n"
        case .sample(let series):
          for share in [0.5, 0.9, 0.99] {
            let value = Self.number(series.quantile(share, at: now))
            text += "\(name)\(Self.text(entry.labels + [("quantile", String(share))])) \(value)\n"
          }
          text += "\(name)_sum\(labels) \(Self.number(series.sum))\n\(name)_count\(labels) \(series.count)\n"
        }
      }
    }
    return text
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

  private static func text(_ labels: Labels) -> String {
    var text = ""
    for label in labels.sorted(by: { $0.key < $1.key }) {
      text += (text.isEmpty ? "{" : ",") + label.key + "=\""
      for scalar in label.value.unicodeScalars {
        switch scalar {
        case "\\": text += "\\\\"
        case "\"": text += "\\\""
        case "\n": text += "\\n"
        default: text.unicodeScalars.append(scalar)
        }
      }
      text += "\""
    }
    return text.isEmpty ? "" : text + "}"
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
