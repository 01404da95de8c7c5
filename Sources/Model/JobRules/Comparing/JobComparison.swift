import JSON

extension JobDiff {
  /// Compares two stored jobs. Without an old one everything is new.
  public init(from old: JSONObject?, to new: JSONObject) {
    let old = old.map(Schema.job.stored)
    let new = Schema.job.stored(new)
    let comparer = ObjectComparer(schema: .job, old: old, new: new)
    id = new.text("ID")
    fields = comparer.fields
    objects = comparer.objects
    groups = Self.pairs(old?.objects("TaskGroups") ?? [], new.objects("TaskGroups")).map(Group.init)
    let isSame = fields.isEmpty && objects.isEmpty && groups.allSatisfy { $0.change == .none }
    change = old == nil ? .added : isSame ? .none : .edited
  }

  /// Objects of the same name, sorted by name.
  fileprivate static func pairs(_ old: [JSONObject], _ new: [JSONObject]) -> [(old: JSONObject?, new: JSONObject?)] {
    let names = Set((old + new).map { $0.text("Name") }).sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
    let (before, after) = (old.byName, new.byName)
    return names.map { (before[$0], after[$0]) }
  }
}

extension JobDiff.Group {
  fileprivate init(old: JSONObject?, new: JSONObject?) {
    let comparer = ObjectComparer(schema: .group, old: old, new: new)
    name = (new ?? old)?.text("Name") ?? ""
    change = comparer.change
    fields = comparer.fields
    objects = comparer.objects
    tasks = JobDiff.pairs(old?.objects("Tasks") ?? [], new?.objects("Tasks") ?? []).map(JobDiff.Task.init)
  }
}

extension JobDiff.Task {
  fileprivate init(old: JSONObject?, new: JSONObject?) {
    let comparer = ObjectComparer(schema: .task, old: old, new: new)
    name = (new ?? old)?.text("Name") ?? ""
    change = comparer.change
    fields = comparer.fields
    objects = comparer.objects
  }
}

/// Compares two objects of one kind, either of which may be missing.
struct ObjectComparer {
  let schema: Schema
  let old: JSONObject?
  let new: JSONObject?

  var change: JobDiff.Change { old == new ? .none : old == nil ? .added : new == nil ? .deleted : .edited }

  /// Plain values, and strings by name as `Env[A]`.
  var fields: [JobDiff.Field] {
    let comparison = schema.comparison
    var fields: [JobDiff.Field] = []
    for field in schema.fields where !comparison.hidden.contains(field.name) {
      switch field.kind {
      case .text, .integer, .duration, .flag:
        let (before, after) = (value(of: field, in: old), value(of: field, in: new))
        if before.isNull, after.isNull { continue }
        fields.append(.init(name: field.name, old: before.comparedText, new: after.comparedText))
      case .map:
        fields += Self.flat(old?[field.name], new?[field.name], named: field.name)
      default: break
      }
    }
    return Self.sorted(comparison.showsContext ? fields : fields.filter { $0.change != .none })
  }

  var objects: [JobDiff.Object] {
    let comparison = schema.comparison
    let named = Set(comparison.parts.map(\.field)).union(comparison.hidden)
    let others = schema.fields.map(\.name).filter { !named.contains($0) }.map { Comparison.Part($0) }
    return (comparison.parts + others).flatMap { part in
      schema.field(part.field).map { objects(of: $0, as: part) } ?? []
    }
  }

  private func objects(of field: Field, as part: Comparison.Part) -> [JobDiff.Object] {
    let (before, after) = (old?[part.field] ?? nil, new?[part.field] ?? nil)
    switch field.kind {
    case .text, .integer, .duration, .flag, .map: return []
    case .texts:
      let texts = Self.texts(before, after, as: part.name)
      return before == after && !schema.comparison.showsContext ? [] : texts
    case .lists, .tree, .any:
      guard before != after else { return [] }
      let fields = Self.flat(before, after, named: nil)
      return [.init(name: part.name, change: Self.change(before, after), fields: Self.sorted(fields))]
    case .object(let schema), .part(let schema):
      return Self.object(schema, before.object, after.object, as: part.name).map { [$0] } ?? []
    case .list(let schema):
      return Self.elements(before.array ?? [], after.array ?? [], by: part.key).compactMap { before, after in
        Self.object(schema, before, after, as: part.name)
      }
    case .table(let schema):
      let names = Set((before.object?.members ?? []).map(\.name) + (after.object?.members ?? []).map(\.name))
      return names.sorted().compactMap { name in
        Self.object(schema, before.object?.object(name), after.object?.object(name), as: part.name)
      }
    }
  }

  private static func object(
    _ schema: Schema, _ old: JSONObject?, _ new: JSONObject?, as name: String
  ) -> JobDiff.Object? {
    let comparer = ObjectComparer(schema: schema, old: old, new: new)
    guard comparer.change != .none else { return nil }
    return .init(name: name, change: comparer.change, fields: comparer.fields, objects: comparer.objects)
  }

  /// Pairs matching elements and drops equal pairs. Elements with the same key are paired in order.
  private static func elements(
    _ old: [JSONValue], _ new: [JSONValue], by key: String?
  ) -> [(old: JSONObject?, new: JSONObject?)] {
    var rest = new.compactMap(\.object)
    var pairs: [(old: JSONObject?, new: JSONObject?)] = []
    for element in old.compactMap(\.object) {
      let same = rest.firstIndex(of: element) ?? key.flatMap { key in rest.firstIndex { $0[key] == element[key] } }
      pairs.append((element, same.map { rest.remove(at: $0) }))
    }
    return (pairs + rest.map { (nil, $0) }).filter { $0.old != $0.new }
  }

  /// A list of strings as an object whose fields all have the list's name. Order is ignored.
  private static func texts(_ old: JSONValue, _ new: JSONValue, as name: String) -> [JobDiff.Object] {
    let before = Set((old.array ?? []).compactMap(\.string))
    let after = Set((new.array ?? []).compactMap(\.string))
    let all = before.union(after)
    guard !all.isEmpty else { return [] }
    let fields = all.map { text in
      JobDiff.Field(name: name, old: before.contains(text) ? text : "", new: after.contains(text) ? text : "")
    }
    let change: JobDiff.Change = before == after ? .none : before.isEmpty ? .added : after.isEmpty ? .deleted : .edited
    return [.init(name: name, change: change, fields: sorted(fields))]
  }

  private static func change(_ old: JSONValue, _ new: JSONValue) -> JobDiff.Change {
    old == new ? .none : old.isNull ? .added : new.isNull ? .deleted : .edited
  }

  /// Both sides of every value in two trees, named by its path: `args[0]`, `port_map[0][http]`.
  private static func flat(_ old: JSONValue?, _ new: JSONValue?, named name: String?) -> [JobDiff.Field] {
    var before: [String: String] = [:]
    var after: [String: String] = [:]
    (old ?? nil).flatten(at: name ?? "", into: &before)
    (new ?? nil).flatten(at: name ?? "", into: &after)
    return Set(before.keys).union(after.keys).map { place in
      JobDiff.Field(name: place, old: before[place] ?? "", new: after[place] ?? "")
    }
  }

  private static func sorted(_ fields: [JobDiff.Field]) -> [JobDiff.Field] {
    fields.sorted { a, b in
      for (x, y) in [(a.name, b.name), (a.old, b.old), (a.new, b.new)] where x != y {
        return x.utf8.lexicographicallyPrecedes(y.utf8)
      }
      return false
    }
  }

  /// Where empty fields are omitted, a missing one has its initial value.
  private func value(of field: Field, in object: JSONObject?) -> JSONValue {
    guard let object else { return nil }
    return object[field.name] ?? (schema.omitsEmpty ? field.initial : nil)
  }
}

extension JSONValue {
  /// A plain value as the comparison shows it.
  fileprivate var comparedText: String {
    switch self {
    case .null, .array, .object: ""
    case .bool(let flag): flag ? "true" : "false"
    case .string(let text): text
    case .integer, .unsigned, .number: integer.map { String($0) } ?? number?.description ?? ""
    }
  }

  /// Recursion depth is bounded by the parser's nesting limit.
  fileprivate func flatten(at path: String, into texts: inout [String: String]) {
    switch self {
    case .null: break
    case .array(let elements):
      for (index, element) in elements.enumerated() { element.flatten(at: "\(path)[\(index)]", into: &texts) }
    case .object(let object):
      for member in object.members {
        member.value.flatten(at: path.isEmpty ? member.name : "\(path)[\(member.name)]", into: &texts)
      }
    default: texts[path] = comparedText
    }
  }
}
