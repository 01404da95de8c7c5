import Base
import Diagnostics
import History
import IngressRecords
import Raft
import Region
import State
import Wire
import Workload

/// Hands each of the ingress's reports, which hold only the last hour, to two nodes that keep them for a week. A
/// delivery that fails is made up for by the next one, a minute later.
struct TrafficArchiver: Service {
  private static let copies = 2
  private var deliveredAt: WallTime?

  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.isEstablished,
      let writtenAt = core.replica.state.variable(IngressObservations.trafficVariable)?.modifyTime,
      writtenAt != deliveredAt
    else { return }
    deliveredAt = writtenAt
    let state = core.replica.state
    core.offLoop("traffic", in: .replies) { () -> (delivery: TrafficDelivery, nodes: [NodeID]) in
      // The overview reports a variable that cannot be read.
      let text = (try? state.decrypted(IngressObservations.trafficVariable))?.items?[IngressObservations.item]
      var nodes: [NodeID] = []
      state.forEachNode { node in
        guard nodes.count < Self.copies, node.status == Node.ready else { return }
        if node.attribute(NodeAttribute.keepsHistory.name) != nil { nodes.append(node.id) }
      }
      return (Self.delivery(of: text.flatMap { TrafficReport($0) } ?? TrafficReport(), writtenAt: writtenAt), nodes)
    } then: { server, found, effects in
      for node in found.nodes where !found.delivery.entries.isEmpty {
        NodeCall.keepTraffic.send(found.delivery, to: node, &server.core, &effects) { _, _, _ in }
      }
    }
  }

  /// A report lists only minutes with requests. That it was written shows that the minute before was counted, so that
  /// one becomes a zero, and no gap. So does a partial minute, which needs a point to be marked.
  static func delivery(of report: TrafficReport, writtenAt: WallTime) -> TrafficDelivery {
    // The issuer writes in the first 15 seconds of a minute, by a clock that may be a little ahead.
    let counted = ((writtenAt.unixSeconds + 10) / 60 - 1) * 60
    var delivery = TrafficDelivery()
    delivery.entries = report.entries.map { stored in
      var minutes = stored.minutes.filter { $0.start <= counted + 120 }
      for start in [counted] + report.partialMinutes
      where start <= counted + 120 && !minutes.contains(where: { $0.start == start }) {
        minutes.append(TrafficReport.Minute())
        minutes[minutes.count - 1].start = start
      }
      var entry = TrafficDelivery.Entry()
      entry.job = JobKey(namespace: stored.namespace, id: stored.job)
      entry.minutes = minutes.map { minute in
        var point = TrafficPoint()
        (point.at, point.requests, point.errors) = (minute.start * 1000, minute.requests, minute.errors)
        (point.latency, point.latencyPeak) = (minute.meanMilliseconds, minute.p95Milliseconds)
        point.isPartial = (report.isPartial && minute.start >= counted) || report.partialMinutes.contains(minute.start)
        return point
      }
      return entry
    }
    return delivery
  }
}
