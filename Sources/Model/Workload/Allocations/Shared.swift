/// A value on the heap that copies share until one of them changes it.
///
/// As `@Shared` it keeps a large value out of the code that copies its owner. Each read of such a property may copy the
/// whole value, so it is not for hot paths.
@propertyWrapper public struct Shared<Value: Sendable>: Sendable {
  /// `@unchecked Sendable` is safe because the box is mutated only while it is uniquely referenced.
  private final class Box: @unchecked Sendable {
    var value: Value
    init(_ value: Value) { self.value = value }
  }

  private var box: Box

  init(_ value: Value) { box = Box(value) }

  var value: Value {
    get { box.value }
    _modify {
      if !isKnownUniquelyReferenced(&box) { box = Box(box.value) }
      yield &box.value
    }
  }

  /// Moves the value to the heap.
  public init(wrappedValue: Value) { self.init(wrappedValue) }

  /// The value. A change leaves other copies as they are.
  public var wrappedValue: Value {
    get { value }
    set { value = newValue }
  }
}

extension Shared: Equatable, Hashable where Value: Hashable {
  /// Uses the memory of `other` if both are equal. Returns whether they are.
  @discardableResult
  mutating func share(with other: Shared) -> Bool {
    guard self == other else { return false }
    self = other
    return true
  }

  public static func == (a: Shared, b: Shared) -> Bool { a.box === b.box || a.value == b.value }
  public func hash(into hasher: inout Hasher) { hasher.combine(value) }
}
