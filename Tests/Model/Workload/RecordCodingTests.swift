import Base
import Testing
import Wire

@testable import Workload

@Suite struct RecordCodingTests {
  @Test func `recorded records keep every field`() throws {
    #expect(Recorded.all.count == 32)
    for record in Recorded.all {
      let again = try Recorded.roundTrip(record.kind, record.bytes)
      let isSame = isSame(record.bytes, again)
      #expect(isSame, "\(record.kind) of \(record.version)")
      #expect(try Recorded.roundTrip(record.kind, again) == again)
    }
  }

  @Test func `fields of later versions survive`() throws {
    for record in Recorded.all {
      var patch = MessagePackPatch()
      patch.set("FieldOfVersion9") { $0.pack("x") }
      var bytes: [UInt8] = []
      try patch.apply(to: record.bytes.bytes, into: &bytes)
      let again = try Recorded.roundTrip(record.kind, bytes)
      #expect(isSame(bytes, again), "\(record.kind)")
    }
  }

  @Test func `damaged records never trap`() {
    var random = RandomSource(seed: 1)
    for _ in 0..<40 {
      for record in Recorded.all {
        var bytes = record.bytes
        for _ in 0...random.below(4) { bytes[random.below(bytes.count)] = UInt8(random.below(256)) }
        if random.chance(0.2) { bytes = Array(bytes.prefix(random.below(bytes.count))) }
        guard let again = try? Recorded.roundTrip(record.kind, bytes) else { continue }
        _ = isSame(bytes, again)
      }
    }
  }

  @Test func `an allocation exposes its resources and status`() throws {
    let copies = try Recorded.all("allocation").map { record in
      let bytes = record.bytes
      var reader = MessagePackReader(bytes.bytes)
      return try Allocation(&reader)
    }
    let web = try #require(copies.first { $0.jobKey.id == "web" && $0.group?.count == 1 })
    #expect(web.claim.cpu > 0 && web.claim.memoryMB > 0 && web.claim.diskMB == 300)
    #expect(web.claim.ports.count == web.resources()?.ports.count)
    #expect(web.index == 0 && web.name == "web.front[0]" && web.desiredStatus == .run)
    #expect(web.metric()?.nodesEvaluated == 1)
  }

  @Test func `a node exposes its resources and drivers`() throws {
    for record in Recorded.all("node") {
      let bytes = record.bytes
      let node = try #require(NodeProfile(Node(decoding: bytes.bytes)))
      #expect(node.resources.cpu > 0 && node.resources.memoryMB > 0 && node.resources.cores.count == 2)
      #expect(node.drivers["raw_exec"] == true && node.hostVolumes["hv"] == false)
      #expect(node.resources.addresses.first?.alias == "default" && node.pool == "default")
    }
  }
}
