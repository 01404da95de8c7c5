import HTTP

/// A typed, read-only view of an object of the HTTP API. Each field is a property, so a misspelt one does not compile.
///
/// A view keeps the whole JSON tree, because `-json` and `-t` also print fields that the CLI does not know. A missing
/// field reads as empty, zero or a null view, unless its property is optional. A number that is only printed may be
/// declared as a string.
package protocol APIView {
  var json: JSONValue { get }

  init(json: JSONValue)
}

extension APIView {
  package static var missing: Self { Self(json: .null) }

  /// Whether the object is missing from the reply, or is null.
  package var isNull: Bool { json.isNull }
}

/// The base of the views in this module. They are immutable classes only to inherit the initializer, which a struct
/// would have to repeat for other modules.
package class ObjectView: APIView {
  package let json: JSONValue

  package required init(json: JSONValue) { self.json = json }
}

/// An object that is listed in the order of its creation.
package protocol IndexedView: APIView {}

extension IndexedView {
  package var createIndex: Int64 { json.integer("CreateIndex") }
}

/// An object that has a name instead of an ID: a namespace or a node pool.
package protocol NamedView: APIView {}

extension NamedView {
  package var name: String { json.text("Name") }
  package var description: String { json.text("Description") }
}

/// A token, policy, role, auth method or binding rule.
package protocol ACLObjectView: APIView {}

extension ACLObjectView {
  package var createIndex: String { json.text("CreateIndex") }
  package var modifyIndex: String { json.text("ModifyIndex") }
  package var indexPairs: [(key: String, value: String)] {
    [("Create Index", createIndex), ("Modify Index", modifyIndex)]
  }
}

/// Free-form values, such as a driver's `config`, are their own view.
extension JSONValue: APIView {
  package var json: JSONValue { self }

  package init(json: JSONValue) { self = json }

  package func `as`<View: APIView>(_ type: View.Type) -> View { View(json: self) }
  package func list<View: APIView>(of type: View.Type) -> [View] { (array ?? []).map { View(json: $0) } }
  package func entries<View: APIView>(of type: View.Type) -> ViewMap<View> { ViewMap(json: self) }

  package func view<View: APIView>(_ name: String) -> View { View(json: self[name] ?? .null) }
  package func views<View: APIView>(_ name: String) -> [View] { rows(name).map { View(json: $0) } }
}

extension Array where Element: APIView {
  package var json: JSONValue { .array(map { $0.json }) }
}
