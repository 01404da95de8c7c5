import Base
import Testing

@testable import Client

@Suite struct NameTests {
  private func query(_ name: String, type: UInt8 = 1) -> [UInt8] {
    var bytes: [UInt8] = [7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]
    for label in name.split(separator: ".") { bytes += [UInt8(label.count)] + label.utf8 }
    return bytes + [0, 0, type, 0, 1]
  }

  private func answer(instances: Int, type: UInt8) throws -> [UInt8] {
    var (reply, effects) = ([UInt8](), Effects(seed: 1))
    let list: [Tree] = (0..<instances).map { ["Address": .text("10.0.0.\($0 + 1)"), "Port": 80] }
    Tree.map([("Services", .list(list))]).pack(into: &reply)
    return try #require(DNSQuery(query("web.service.nomad", type: type))).answer(
      from: reply, using: &effects.random)
  }

  @Test func `names encode service, tag and namespace`() {
    #expect(DNSQuery(query("v2.Web.service.shop.nomad"))?.subject == .service("web", tag: "v2", namespace: "shop"))
    #expect(DNSQuery(query("_web._tcp.service.nomad"))?.subject == .service("web", tag: nil, namespace: "default"))
    #expect(DNSQuery(query("example.org"))?.subject == .foreign)
    #expect(DNSQuery(query("0a000001.addr.nomad"))?.localAnswer.suffix(4) == [10, 0, 0, 1])
  }

  @Test func `answers come from the catalogue and fit into a datagram`() throws {
    #expect(try answer(instances: 1, type: 1).suffix(6) == [0, 4, 10, 0, 0, 1])
    #expect(try answer(instances: 0, type: 1)[3] & 15 == DNSQuery.Status.noSuchName.rawValue)
    #expect(try answer(instances: 1, type: 28)[3] & 15 == DNSQuery.Status.success.rawValue)
    #expect(try answer(instances: 200, type: 33).count <= DNSQuery.byteCountMax)
  }

  @Test func `malformed queries are dropped`() {
    let whole = query("web.service.nomad")
    for index in whole.indices {
      #expect(DNSQuery(Array(whole[..<index])) == nil)
      for byte in [0, 63, 0xC0] as [UInt8] {
        var changed = whole
        changed[index] = byte
        _ = DNSQuery(changed)?.subject
      }
    }
  }
}
