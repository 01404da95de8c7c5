import Wire

extension Job: WireValue {
  /// Inside other records the payload stays compressed.
  public static var shape: Shape { .record(["Payload": .base64]) }
}
