import Base
import Gossip
import MessagePack

/// A point in Serf's network coordinate space, where the distance between two points estimates the round-trip time.
/// Everything is in seconds except `error`, which has no unit. Nomad does not use coordinates, so we estimate none, and
/// our acks always carry the starting point.
public struct NetworkCoordinate: Hashable, Sendable {
  /// The Euclidean part of the coordinate, in seconds.
  public var vector: [Double]
  /// Uncertainty of the coordinate; `initialError` means that nothing is known yet.
  public var error: Double
  /// Vivaldi's height: the latency of the node's access link, which adds to its distance from every other node.
  public var height: Double
  /// Correction learned from recent errors.
  public var adjustment: Double

  /// Length of `vector` in Serf's coordinate space.
  public static let dimensions = 8
  static let payloadVersion: UInt8 = 1
  /// The `error` of a coordinate that no measurement has moved yet.
  public static let initialError = 1.5
  /// The lower bound of the height: 10 microseconds, in seconds.
  public static let heightMin = 1e-5
  static let fields: StructFields = ["Vec", "Error", "Adjustment", "Height"]

  /// The starting point of every node.
  public init() {
    vector = Array(repeating: 0, count: Self.dimensions)
    error = Self.initialError
    height = Self.heightMin
    adjustment = 0
  }

  /// Decodes the payload of an ack. Throws for another version, another number of dimensions, and infinities or NaN.
  public init(payload: RawSpan) throws(WireError) {
    self.init()
    guard payload.byteCount > 1, payload.byte(at: 0) == Self.payloadVersion else { throw .malformed }
    var reader = MessagePackReader(payload, at: 1)
    var count = 0
    let header = try reader.readStructHeader()
    for position in 0..<header.count {
      switch try reader.readField(header, position, Self.fields) {
      case 0:
        count = try reader.readArrayHeader()
        guard count == Self.dimensions else { throw .malformed }
        for index in 0..<count { vector[index] = try reader.readDouble() }
      case 1: error = try reader.readDouble()
      case 2: adjustment = try reader.readDouble()
      case 3: height = try reader.readDouble()
      default: try reader.skip()
      }
    }
    guard count == Self.dimensions, isFinite else { throw .malformed }
  }

  /// True when no component is infinite or NaN.
  public var isFinite: Bool {
    error.isFinite && height.isFinite && adjustment.isFinite && vector.allSatisfy(\.isFinite)
  }

  /// The payload of a direct ack.
  public var payload: [UInt8] {
    var out: [UInt8] = [Self.payloadVersion]
    out.packMapHeader(4)
    out.pack("Adjustment" as StaticString)
    out.pack(adjustment)
    out.pack("Error" as StaticString)
    out.pack(error)
    out.pack("Height" as StaticString)
    out.pack(height)
    out.pack("Vec" as StaticString)
    out.packArrayHeader(vector.count)
    for value in vector { out.pack(value) }
    return out
  }
}
