import Base

/// One value of a configuration document, HCL or JSON, with its source location.
struct ConfigurationValue: Hashable, Sendable {
  enum Kind: Hashable, Sendable {
    case text(String)
    /// The source text, because a string setting keeps `0x10` as written.
    case number(String)
    case boolean(Bool)
    case list([ConfigurationValue])
    case block(Block)
  }

  var kind: Kind
  var place: ConfigurationLocation

  init(_ kind: Kind, at place: ConfigurationLocation) {
    self.kind = kind
    self.place = place
  }

  /// How error messages name this value.
  var words: String {
    switch kind {
    case .text(let text): text.quoted
    case .number(let text): text
    case .boolean(let flag): "\(flag)"
    case .list: "a list"
    case .block: "a block"
    }
  }
}

/// The items between two braces or of a whole document, in source order.
struct Block: Hashable, Sendable {
  var items: [Item] = []

  struct Item: Hashable, Sendable {
    var key: String
    var place: ConfigurationLocation
    /// Words between key and brace: `plugin "docker" { ... }`.
    var labels: [Label] = []
    var value: ConfigurationValue
  }

  struct Label: Hashable, Sendable {
    var text: String
    var place: ConfigurationLocation
  }
}
