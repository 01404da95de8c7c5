import Base

/// The issuer's proof that it completes its rounds. The report cannot show that, as it is written only when it changes.
struct IssuerHeartbeat: Equatable {
  static let intervalSeconds: Int64 = 15
  static let ageSecondsMax: Int64 = 60

  /// The index of the catalog that the report describes.
  var catalogIndex: UInt64 = 0
  /// In Unix seconds, by the clock of the issuer's host.
  var time: Int64 = 0

  func isRecent(at now: Int64) -> Bool { now - time <= Self.ageSecondsMax }
}

extension IssuerHeartbeat {
  init(_ client: IngressClient) throws {
    let items = try client.read(IngressClient.Path.heartbeat).items
    catalogIndex = UInt64(items["catalog_index", default: ""]) ?? 0
    time = Int64(UInt32(items["time", default: ""]) ?? 0)
  }

  var items: [String: String] { ["catalog_index": "\(catalogIndex)", "time": "\(time)"] }

  /// Waits until the report describes the catalog at `index`. Returns false if the issuer does not get that far.
  static func wait(for index: UInt64, _ client: IngressClient, _ call: any IngressCall) throws -> Bool {
    var heartbeat = IssuerHeartbeat()
    try call.poll(seconds: 20) {
      heartbeat = try IssuerHeartbeat(client)
      return heartbeat.catalogIndex >= index || !heartbeat.isRecent(at: call.unixSeconds)
    }
    return heartbeat.catalogIndex >= index && heartbeat.isRecent(at: call.unixSeconds)
  }
}
