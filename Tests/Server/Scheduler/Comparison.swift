import JSON

/// Compares what we decided with what was recorded, and names the first difference.
enum Comparison {
  /// Nil: they agree.
  static func difference(_ expected: JSONValue, _ actual: JSONValue, at path: String = "") -> String? {
    if let choices = expected["any"]?.array {
      return choices.isEmpty || choices.contains { difference($0, actual) == nil }
        ? nil : "\(path): \(text(actual)) is none of \(text(expected))"
    }
    switch (expected, actual) {
    case (.object(let wanted), .object(let found)): return compare(wanted, found, at: path)
    case (.array(let wanted), .array(let found)):
      let isSet = wanted.contains { $0.object != nil } || found.contains { $0.object != nil }
      return isSet ? compareSets(wanted, found, at: path) : compareLists(wanted, found, at: path)
    default: break
    }
    if let a = expected.number, let b = actual.number, abs(a - b) < 2e-6 { return nil }
    return expected == actual ? nil : "\(path): \(text(actual)) instead of \(text(expected))"
  }

  private static func compare(_ wanted: JSONObject, _ found: JSONObject, at path: String) -> String? {
    let names = wanted.members.map(\.name) + found.members.map(\.name).filter { wanted[$0] == nil }
    if path.hasSuffix(".constraints"), wanted[hidden] != nil {
      // Nomad hides the reason of all but one node of a class; we report each.
      let sums = [wanted, found].map { $0.members.compactMap(\.value.integer).reduce(0, +) }
      return sums[0] == sums[1] ? nil : "\(path): \(sums[1]) nodes instead of \(sums[0])"
    }
    for name in names {
      let path = path + "." + name
      switch (wanted[name], found[name]) {
      case (let a?, let b?): if let difference = difference(a, b, at: path) { return difference }
      case (let a?, nil): if difference(a, .null) != nil { return "\(path): missing \(text(a))" }
      case (nil, let b?): return "\(path): unexpected \(text(b))"
      case (nil, nil): break
      }
    }
    return nil
  }

  private static let hidden = "computed class ineligible"

  private static func compareLists(_ wanted: [JSONValue], _ found: [JSONValue], at path: String) -> String? {
    guard wanted.count == found.count else {
      return "\(path): \(text(.array(found))) instead of \(text(.array(wanted)))"
    }
    for (a, b) in zip(wanted, found) { if let difference = difference(a, b, at: path) { return difference } }
    return nil
  }

  /// Lists of objects have no order.
  private static func compareSets(_ wanted: [JSONValue], _ found: [JSONValue], at path: String) -> String? {
    var left = found
    if match(wanted[...], &left) { return left.isEmpty ? nil : "\(path): unexpected \(text(left[0]))" }
    // The difference from the closest match is the most useful.
    for value in wanted where !found.contains(where: { difference(value, $0) == nil }) {
      let names = ["job", "by", "status", "name", "node", "want", "version", "new"]
      let nearest = found.max { a, b in likeness(a, value, names) < likeness(b, value, names) }
      guard let nearest else { return "\(path): missing \(text(value))" }
      return difference(value, nearest, at: path) ?? "\(path): missing \(text(value))"
    }
    return "\(path): \(text(.array(found))) instead of \(text(.array(wanted)))"
  }

  private static func likeness(_ a: JSONValue, _ b: JSONValue, _ names: [String]) -> Int {
    names.count { name in difference(b[name] ?? .null, a[name] ?? .null) == nil }
  }

  private static func match(_ wanted: ArraySlice<JSONValue>, _ left: inout [JSONValue]) -> Bool {
    guard let first = wanted.first else { return true }
    for (place, value) in left.enumerated() where difference(first, value) == nil {
      var rest = left
      rest.remove(at: place)
      if match(wanted.dropFirst(), &rest) {
        left = rest
        return true
      }
    }
    return false
  }

  static func text(_ value: JSONValue) -> String {
    var writer = JSONWriter()
    writer.write(value)
    return String(decoding: writer.finish(), as: UTF8.self)
  }
}
