import HTTP

/// The fields of one kind of request body. A raw value is the field's name in the HTTP API.
package protocol BodyField: RawRepresentable<String> {}

/// A JSON object to send to the HTTP API. A field that is misspelt, or belongs to another request, does not compile.
package struct RequestBody<Field: BodyField>: ExpressibleByDictionaryLiteral {
  private var object = JSONObject()

  /// Starts from an object that was fetched or read from a file. Fields that the CLI does not know are kept, so that an
  /// update does not reset them.
  package init(editing original: JSONValue) {
    object = original.object ?? JSONObject()
  }

  package init(_ fields: KeyValuePairs<Field, JSONValue> = [:]) {
    for (field, value) in fields { self[field] = value }
  }

  package init(dictionaryLiteral fields: (Field, JSONValue)...) {
    for (field, value) in fields { self[field] = value }
  }

  /// Assigning `nil` omits the field; assigning `.null` sends it as null.
  package subscript(field: Field) -> JSONValue? {
    get { object[field.rawValue] }
    set { object[field.rawValue] = newValue }
  }

  package var json: JSONValue { .object(object) }
  package var bytes: [UInt8] { Array(json.text().utf8) }
}
