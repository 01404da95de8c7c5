import Base
import State
import Testing
import Wire
import Workload

@testable import Server

/// A first copy whose nodes have no link yet.
@Suite struct MirrorWatchTests {
  /// What the leader has recorded as the trouble after a minute. `report` gives a node's answer in each second; an
  /// empty one says that it is still at work, and nil is silence.
  private func trouble(report: (_ second: Int64, _ isPrimary: Bool) -> [MirrorCopy]?) throws -> String {
    let nodes = try ["1", "2"].map { try NodeID($0 + "7777777-2222-4333-8444-555555555555") }
    var volume = HostVolume()
    volume.config.nodeID = "\(nodes[0])"
    volume.mirror = VolumeMirror()
    volume.mirror?.phase = .alone
    volume.mirror?.nodeID = "\(nodes[1])"
    var watch = MirrorWatch()
    for second in Int64(0)..<60 {
      let now = Moment(instant: .start + .seconds(second), wall: WallTime(unixNanoseconds: 0))
      let set = MirrorSet(volumes: [volume])
      watch.follow(set, at: now.instant)
      for node in nodes {
        guard let copies = report(second, node == nodes[0]) else { continue }
        watch.contacts[node, default: .init(callAt: now.instant, answeredAt: now.instant)].answeredAt = now.instant
        var answer = MirrorReport()
        answer.copies = copies
        if !copies.isEmpty { watch.contacts[node]?.report = answer }
      }
      volume = watch.decision(on: set, in: StateStore(), at: now)?.first ?? volume
    }
    return try #require(volume.mirror?.trouble)
  }

  private let unlinked = [MirrorCopy()]

  @Test func `two nodes that both wait for the link are told to open the ports`() throws {
    #expect(try trouble { _, _ in unlinked }.contains("at the TCP ports"))
  }

  @Test func `a mirror that still prepares its copy is no fault of the network`() throws {
    #expect(try trouble { _, isPrimary in isPrimary ? unlinked : [] } == "")
  }

  @Test func `a report from before a silence proves nothing afterwards`() throws {
    #expect(try trouble { second, _ in second < 20 ? unlinked : second < 30 ? nil : [] } == "")
  }
}
