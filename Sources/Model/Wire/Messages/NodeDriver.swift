import Base

/// A driver of a client: what its tasks can run with. Schedulers place tasks where their driver is healthy.
public struct NodeDriver: Hashable, Sendable {
  public var name: String
  /// `driver.docker.version` and the like.
  public var attributes: [NodeAttribute] = []
  public var isDetected = true
  public var isHealthy = true
  public var description = "Healthy"
  public var updatedAt = GoTime.zero

  public init(_ name: String) { self.name = name }

  /// In the node's own attributes, `driver.NAME` says `1`.
  var nodeAttributes: [NodeAttribute] { isDetected ? [NodeAttribute("driver.\(name)", "1")] + attributes : [] }

  /// Appends `Drivers`: nil when there are none.
  static func encode(_ drivers: [NodeDriver], into bytes: inout [UInt8]) {
    guard !drivers.isEmpty else { return bytes.packNil() }
    bytes.packMapHeader(drivers.count)
    for driver in drivers {
      bytes.pack(driver.name)
      bytes.packMapHeader(5)
      bytes.pack("Attributes")
      let isUsable = driver.isDetected && driver.isHealthy
      let attributes = isUsable ? [NodeAttribute("driver.\(driver.name)", "true")] + driver.attributes : []
      bytes.packMapHeader(attributes.count)
      for attribute in attributes {
        bytes.pack(attribute.name)
        bytes.pack(attribute.value)
      }
      bytes.pack("Detected")
      bytes.pack(driver.isDetected)
      bytes.pack("HealthDescription")
      bytes.pack(driver.description)
      bytes.pack("Healthy")
      bytes.pack(driver.isHealthy)
      bytes.pack("UpdateTime")
      bytes.pack(driver.updatedAt)
    }
  }
}
