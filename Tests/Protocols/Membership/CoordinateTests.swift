import Base
import Gossip
import MessagePack
import Testing

@testable import Membership

@Suite struct CoordinateTests {
  static let other: NetworkCoordinate = {
    var other = NetworkCoordinate()
    other.vector = [0.001, -0.002, 0, 0, 0, 0, 0, 0]
    other.error = 0.5
    return other
  }()

  @Test func `a coordinate survives a round trip`() throws {
    #expect(NetworkCoordinate().payload.count == 130)
    #expect(try NetworkCoordinate(payload: Self.other.payload.bytes) == Self.other)
  }

  @Test(arguments: [Double.nan, .infinity, -.infinity]) func `rejects NaN and infinities`(value: Double) {
    for change in 0..<4 {
      var bad = Self.other
      switch change {
      case 0: bad.vector[3] = value
      case 1: bad.error = value
      case 2: bad.height = value
      default: bad.adjustment = value
      }
      let payload = bad.payload
      #expect(throws: WireError.self) { try NetworkCoordinate(payload: payload.bytes) }
    }
  }

  @Test func `rejects a different number of dimensions`() {
    var short = Self.other
    short.vector.removeLast()
    let payload = short.payload
    #expect(throws: WireError.self) { try NetworkCoordinate(payload: payload.bytes) }
    for bad: [UInt8] in [[2], []] {
      #expect(throws: WireError.self) { try NetworkCoordinate(payload: bad.bytes) }
    }
  }

  @Test func `acks carry a coordinate that Serf can read`() {
    var network = TestNetwork(seed: 5)
    network.start("a")
    #expect(network.nodes[0].machine.gossip.ackPayload == NetworkCoordinate().payload)
  }
}
