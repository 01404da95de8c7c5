import Base

/// Values by name, sorted by name: no decision depends on hash order, and small maps stay small.
///
/// Inlinable throughout: without it every access from another module searches for the type's metadata, which was a
/// quarter of the time that placing an allocation took.
@frozen public struct NameMap<Value> {
  @usableFromInline var pairs: [(name: String, value: Value)]

  /// A map without names.
  @inlinable public init() { pairs = [] }

  /// The last value of a name wins.
  @inlinable public init(_ pairs: [(name: String, value: Value)]) {
    self.pairs = []
    self.pairs.reserveCapacity(pairs.count)
    // Sorted first, because a peer decides how many pairs there are and in which order. The sort is stable.
    for pair in pairs.sorted(by: { $0.name < $1.name }) { self[pair.name] = .some(pair.value) }
  }

  /// Precondition: the names are sorted and unique.
  @inlinable public init(sorted pairs: [(name: String, value: Value)]) { self.pairs = pairs }

  /// Whether no name has a value.
  @inlinable public var isEmpty: Bool { pairs.isEmpty }
  /// The number of names; O(1).
  @inlinable public var count: Int { pairs.count }
  /// In ascending order.
  @inlinable public var names: [String] { pairs.map(\.name) }
  /// In the order of their names.
  @inlinable public var values: [Value] { pairs.map(\.value) }

  /// The same names with other values.
  @inlinable public func mapValues<Other>(_ transform: (Value) -> Other) -> NameMap<Other> {
    NameMap<Other>(sorted: pairs.map { ($0.name, transform($0.value)) })
  }

  /// Found by binary search; nil if the name is absent. Assigning nil removes the name.
  @inlinable public subscript(name: String) -> Value? {
    get {
      let position = position(of: name)
      return position < pairs.count && pairs[position].name == name ? pairs[position].value : nil
    }
    set {
      let position = position(of: name)
      let isPresent = position < pairs.count && pairs[position].name == name
      switch (newValue, isPresent) {
      case (let value?, true): pairs[position].value = value
      case (let value?, false): pairs.insert((name, value), at: position)
      case (nil, true): pairs.remove(at: position)
      case (nil, false): break
      }
    }
  }

  /// The value, or the default if the name is absent. Only assigning adds the name.
  @inlinable public subscript(name: String, default value: @autoclosure () -> Value) -> Value {
    get { self[name] ?? value() }
    _modify {
      let position = position(of: name)
      if position == pairs.count || pairs[position].name != name { pairs.insert((name, value()), at: position) }
      yield &pairs[position].value
    }
  }

  /// The index or insertion point of the name. Peers send most maps sorted, so the end is checked first.
  @inlinable func position(of name: String) -> Int {
    guard !pairs.isEmpty, name <= pairs[pairs.count - 1].name else { return pairs.count }
    return firstPosition(of: pairs.count) { pairs[$0].name >= name }
  }
}

extension NameMap: Sequence {
  /// Visits the pairs in the order of their names.
  @inlinable public func makeIterator() -> IndexingIterator<[(name: String, value: Value)]> { pairs.makeIterator() }
}

extension NameMap: ExpressibleByDictionaryLiteral {
  @inlinable public init(dictionaryLiteral elements: (String, Value)...) {
    self.init(elements.map { (name: $0.0, value: $0.1) })
  }
}

extension NameMap: Sendable where Value: Sendable {}

extension NameMap: Equatable where Value: Equatable {
  @inlinable public static func == (a: NameMap, b: NameMap) -> Bool {
    a.count == b.count && zip(a.pairs, b.pairs).allSatisfy { $0 == $1 }
  }
}

extension NameMap: Hashable where Value: Hashable {
  @inlinable public func hash(into hasher: inout Hasher) {
    for pair in pairs {
      hasher.combine(pair.name)
      hasher.combine(pair.value)
    }
  }
}
