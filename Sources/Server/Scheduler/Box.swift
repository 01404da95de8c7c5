/// An immutable heap box for a large value, so that arrays of them are cheap to copy and read.
public final class Box<Value: Sendable>: Sendable {
  public let value: Value
  public init(_ value: Value) { self.value = value }
}
