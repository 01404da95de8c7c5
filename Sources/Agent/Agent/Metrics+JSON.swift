import Base
import HTTP
import Metrics
import Wire

extension Metrics {
  /// Nomad's own format. Counters and samples cover the last finished interval, and are left out if it had none.
  func json(at time: WallTime) -> JSONValue {
    var (gauges, counters, samples): ([JSONValue], [JSONValue], [JSONValue]) = ([], [], [])
    for entry in entries.sorted(by: { $0.name < $1.name }) where entry.name.hasPrefix("nomad.") {
      let labels = JSONObject(members: entry.labels.map { .init(name: $0.key, value: .string($0.value)) })
      let head: JSONObject = ["Labels": .object(labels.sorted), "Name": .string(entry.name)]
      switch entry.value {
      case .gauge(let value): gauges.append(Self.row(head, ["Value": value]))
      case .counter(_, let interval): counters += Self.rows(head, interval)
      case .sample(let series): samples += Self.rows(head, series.last(at: now))
      }
    }
    let stamp = GoTime(time).text ?? ""
    return [
      "Counters": .array(counters), "Gauges": .array(gauges), "Points": [], "PrecisionGauges": [],
      "Samples": .array(samples),
      "Timestamp": .string("\(stamp.prefix(10)) \(stamp.dropFirst(11).prefix(8)) +0000 UTC"),
    ]
  }

  private static func rows(_ head: JSONObject, _ summary: Summary) -> [JSONValue] {
    guard summary.count > 0 else { return [] }
    var head = head
    head["Count"] = .integer(Int64(summary.count))
    let numbers: KeyValuePairs<String, Double> = [
      "Max": summary.maximum, "Mean": summary.mean, "Min": summary.minimum,
      "Rate": summary.sum / Series.interval.seconds, "Stddev": summary.standardDeviation, "Sum": summary.sum,
    ]
    return [row(head, numbers)]
  }

  private static func row(_ head: JSONObject, _ numbers: KeyValuePairs<String, Double>) -> JSONValue {
    var object = head
    for (name, number) in numbers { object[name] = .number(number) }
    return .object(object.sorted)
  }
}
