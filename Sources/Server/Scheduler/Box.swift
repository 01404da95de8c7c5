/// An immutable heap box for a large value, so that arrays of them are cheap to copy and read.
final class Box<Value: Sendable>: Sendable {
  let value: Value
  init(_ value: Value) { self.value = value }
}
