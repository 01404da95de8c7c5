import Base
import Reactor
import Testing
import Workload

@testable import Runner

/// The port is fixed, so each case has a loopback address of its own.
@Suite struct DirectLinkTests {
  enum Slip: UInt32, CaseIterable {
    case none = 1
    case wrongTicket, wrongProof, stranger, secondUse
  }

  @Test(arguments: Slip.allCases) func `only the node that was told the offer gets a link, and only once`(slip: Slip)
    throws
  {
    let host = try RunnerHost()
    defer { host.end() }
    let (holder, caller) = (DirectLinks(on: host.loop), DirectLinks(on: host.loop))
    defer { holder.close() }
    holder.address = .v4(0x7F4D_0000 + slip.rawValue)
    holder.isPeer = { _ in slip != .stranger }
    caller.isPeer = { _ in true }
    var offer = try #require(
      holder.offer {
        $0.send(Array("bytes".utf8))
        $0.finish()
      })
    if slip == .wrongTicket { offer.ticket[15] ^= 1 }
    if slip == .wrongProof { offer.proof[0] ^= 1 }

    func fetch() -> String {
      var (bytes, hasEnded) = ([UInt8](), false)
      caller.open(offer) { link in
        link?.receive = { bytes += $0 }
        link?.ended = { hasEnded = true }
        if link == nil { hasEnded = true }
      }
      #expect(host.wait { hasEnded })
      return String(decoding: bytes, as: UTF8.self)
    }
    if slip == .secondUse { _ = fetch() }
    #expect(fetch() == (slip == .none ? "bytes" : ""))
  }
}
