/// `toTOML`: plain values first, then tables, each indented by its depth.
enum TOMLText {
  static func text(_ value: TemplateValue, path: [String] = [], _ run: inout TemplateRun) throws(TemplateError)
    -> String
  {
    guard let members = value.members?.ordered else { return inline(value) }
    let margin = String(repeating: "  ", count: path.count)
    var plain = ""
    var tables = ""
    for (name, inner) in members where inner != .null {
      let path = path + [key(name)]
      let title = path.joined(separator: ".")
      try run.charge(title.utf8.count)
      if inner.members != nil {
        tables += "\(path.count == 1 ? "\n" : "")\(margin)[\(title)]\n\(try text(inner, path: path, &run))"
      } else if case .list(let list) = inner, !list.isEmpty, list.allSatisfy({ $0.members != nil }) {
        try run.charge(title.utf8.count, times: list.count)
        for table in list { tables += "\n\(margin)[[\(title)]]\n\(try text(table, path: path, &run))" }
      } else {
        plain += "\(margin)\(key(name)) = \(inline(inner))\n"
      }
    }
    return plain + tables
  }

  private static func key(_ name: String) -> String {
    let isBare = name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }
    return isBare && !name.isEmpty ? name : inline(.string(name))
  }

  private static func inline(_ value: TemplateValue) -> String {
    if let members = value.members {
      return "{\(members.ordered.map { "\(key($0.key)) = \(inline($0.value))" }.joined(separator: ", "))}"
    }
    switch value {
    case .list(let list): return "[\(list.map(inline).joined(separator: ", "))]"
    case .number(let number): return "\(number)"
    default: return GoFormat.json(value, margin: nil, escapesHTML: false)
    }
  }
}
