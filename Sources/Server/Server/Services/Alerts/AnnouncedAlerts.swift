import Diagnostics
import JSON
import Wire

/// The problems that the receiver has been told of, so that the next leader does not repeat them. It is a list in JSON.
struct AnnouncedAlerts {
  let alerts: [Alert]

  private static let item = "announced"

  private static func list(in items: PlainItems) throws -> [JSONValue] {
    try JSONValue(parsing: Array((items[item] ?? "[]").utf8)).array ?? []
  }
}

extension AnnouncedAlerts: OwnRow {
  init(items: PlainItems) throws { alerts = try Self.list(in: items).compactMap { Alert(stored: $0) } }

  func items(replacing stored: PlainItems) -> PlainItems {
    var former: [String: JSONObject] = [:]
    for entry in (try? Self.list(in: stored)) ?? [] {
      if let alert = Alert(stored: entry) { former[alert.key] = entry.object }
    }
    let entries = alerts.map { alert -> JSONValue in
      var entry = former[alert.key] ?? JSONObject()
      for member in alert.stored.object?.members ?? [] { entry[member.name] = member.value }
      return .object(entry)
    }
    var items = stored
    items[Self.item] = JSONValue.array(entries).text()
    return items
  }
}
