import Base
import Wire

/// The changes that an evaluation plans for one group, as counts shown by `job plan`.
public struct DesiredUpdates: Hashable, Sendable, DecodedRecord {
  public var ignore = 0
  public var place = 0
  public var migrate = 0
  public var stop = 0
  public var inPlaceUpdate = 0
  public var destructiveUpdate = 0
  public var canary = 0
  public var preemptions = 0
  public var disconnect = 0
  public var reconnect = 0
  public var rescheduleNow = 0
  public var rescheduleLater = 0

  public init() {}

  private static var wireFields: [(name: StaticString, path: WritableKeyPath<DesiredUpdates, Int>)] {
    [
      ("Canary", \.canary), ("DestructiveUpdate", \.destructiveUpdate), ("Disconnect", \.disconnect),
      ("Ignore", \.ignore), ("InPlaceUpdate", \.inPlaceUpdate), ("Migrate", \.migrate), ("Place", \.place),
      ("Preemptions", \.preemptions), ("Reconnect", \.reconnect), ("RescheduleLater", \.rescheduleLater),
      ("RescheduleNow", \.rescheduleNow), ("Stop", \.stop),
    ]
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    let wireFields = Self.wireFields
    try reader.readFields { key, value throws(WireError) in
      guard let position = wireFields.firstIndex(where: { key.equals($0.name) }) else { return _ = try value.skip() }
      self[keyPath: wireFields[position].path] = try value.readInt()
    }
  }

  /// Writes every field, as Nomad servers do.
  public func pack(into out: inout [UInt8]) {
    let wireFields = Self.wireFields
    out.packMapHeader(wireFields.count)
    for field in wireFields {
      out.pack(field.name)
      out.pack(signed: Int64(self[keyPath: field.path]))
    }
  }

  /// The counts, keyed by Nomad's field names.
  public var counts: NameMap<Int> {
    NameMap(Self.wireFields.map { (name: "\($0.name)", value: self[keyPath: $0.path]) })
  }
}
