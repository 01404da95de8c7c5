import Base
import Wire

/// The progress of one group in a deployment.
///
/// The desired counts are fixed when the deployment is created; every server derives the others from the allocations.
public struct DeploymentGroup: Hashable, Sendable, DecodedRecord {
  public var autoRevert = false
  public var autoPromote = false
  public var progressDeadline = Interval.zero
  /// The next allocation must be healthy by then.
  public var requireProgressBy = GoTime.zero
  public var isPromoted = false
  public var placedCanaries: [AllocationID] = []
  public var desiredCanaries = 0
  public var desiredTotal = 0
  public var placed = 0
  public var healthy = 0
  public var unhealthy = 0

  public init(_ update: UpdateStrategy) {
    autoRevert = update.autoRevert
    autoPromote = update.autoPromote
    progressDeadline = update.progressDeadline
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "AutoRevert": autoRevert = try value.readBool()
      case "AutoPromote": autoPromote = try value.readBool()
      case "ProgressDeadline": progressDeadline = try value.readInterval()
      case "RequireProgressBy": requireProgressBy = try value.readGoTime()
      case "Promoted": isPromoted = try value.readBool()
      case "PlacedCanaries": placedCanaries = try value.readIDs()
      case "DesiredCanaries": desiredCanaries = try value.readInt()
      case "DesiredTotal": desiredTotal = try value.readInt()
      case "PlacedAllocs": placed = try value.readInt()
      case "HealthyAllocs": healthy = try value.readInt()
      case "UnhealthyAllocs": unhealthy = try value.readInt()
      default: try value.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    out.packMapHeader(11)
    out.pack("AutoPromote")
    out.pack(autoPromote)
    out.pack("AutoRevert")
    out.pack(autoRevert)
    out.pack("DesiredCanaries")
    out.pack(signed: Int64(desiredCanaries))
    out.pack("DesiredTotal")
    out.pack(signed: Int64(desiredTotal))
    out.pack("HealthyAllocs")
    out.pack(signed: Int64(healthy))
    out.pack("PlacedAllocs")
    out.pack(signed: Int64(placed))
    out.pack("PlacedCanaries")
    packCanaries(into: &out)
    out.pack("ProgressDeadline")
    out.pack(progressDeadline)
    out.pack("Promoted")
    out.pack(isPromoted)
    out.pack("RequireProgressBy")
    out.pack(requireProgressBy)
    out.pack("UnhealthyAllocs")
    out.pack(signed: Int64(unhealthy))
  }

  private func packCanaries(into out: inout [UInt8]) {
    guard !placedCanaries.isEmpty else { return out.packNil() }
    out.packArrayHeader(placedCanaries.count)
    for id in placedCanaries { out.pack(id) }
  }
}
