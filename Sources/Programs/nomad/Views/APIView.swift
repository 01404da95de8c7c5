import HTTP

/// A typed, read-only view of an object of the HTTP API. Each field is a property, so a misspelt one does not compile.
///
/// A view keeps the whole JSON tree, because `-json` and `-t` also print fields that the CLI does not know. A missing
/// field reads as empty, zero or a null view, unless its property is optional. A number that is only printed may be
/// declared as a string.
protocol APIView {
  var json: JSONValue { get }

  init(json: JSONValue)
}

extension APIView {
  static var missing: Self { Self(json: .null) }

  /// Whether the object is missing from the reply, or is null.
  var isNull: Bool { json.isNull }
}

/// An object that is listed in the order of its creation.
protocol IndexedView: APIView {}

extension IndexedView {
  var createIndex: Int64 { json.integer("CreateIndex") }
}

/// An object that has a name instead of an ID: a namespace or a node pool.
protocol NamedView: APIView {}

extension NamedView {
  var name: String { json.text("Name") }
  var description: String { json.text("Description") }
}

/// A token, policy, role, auth method or binding rule.
protocol ACLObjectView: APIView {}

extension ACLObjectView {
  var createIndex: String { json.text("CreateIndex") }
  var modifyIndex: String { json.text("ModifyIndex") }
  var indexPairs: [(key: String, value: String)] { [("Create Index", createIndex), ("Modify Index", modifyIndex)] }
}

/// Free-form values, such as a driver's `config`, are their own view.
extension JSONValue: APIView {
  var json: JSONValue { self }

  init(json: JSONValue) { self = json }

  func `as`<View: APIView>(_ type: View.Type) -> View { View(json: self) }
  func list<View: APIView>(of type: View.Type) -> [View] { (array ?? []).map { View(json: $0) } }
  func entries<View: APIView>(of type: View.Type) -> ViewMap<View> { ViewMap(json: self) }

  func view<View: APIView>(_ name: String) -> View { View(json: self[name] ?? .null) }
  func views<View: APIView>(_ name: String) -> [View] { rows(name).map { View(json: $0) } }
}

extension Array where Element: APIView {
  var json: JSONValue { .array(map { $0.json }) }
}
