import Base
import CLibUV
import Glibc
import Testing

@testable import Reactor

@Suite struct PausedReaderTests {
  /// The kernel's timeout takes a minute, so its setting is read back.
  @Test(arguments: [(ListenerTag.http, 0), (.rpc, 60_000)])
  func `the kernel gives up only on peers that must keep reading`(tag: ListenerTag, milliseconds: Int) throws {
    try Station.with { station in
      let ends = try #require(station.makeStream(to: try station.listen(tag)))
      let stream = try #require(station.network.streams[ends.server])
      var descriptor: uv_os_fd_t = -1
      #expect(unsafe uv_fileno(asHandle(stream.handle), &descriptor) == 0)
      var (timeout, length): (Int32, socklen_t) = (-1, 4)
      #expect(unsafe getsockopt(descriptor, Int32(IPPROTO_TCP), TCP_USER_TIMEOUT, &timeout, &length) == 0)
      #expect(timeout == milliseconds)
    }
  }

  /// The smaller response fits into the kernel's buffers. The pause is many times as long as the other timeouts.
  @Test(arguments: [1 << 20, 24 << 20], [true, false])
  func `a closed response waits for a reader that pauses, but not for ever`(size: Int, returns: Bool) throws {
    try Station.with { station in
      let network: NetworkShell = station.network
      (network.closeWithin, network.stallWithin) = (.milliseconds(10), .milliseconds(10))
      (network.silenceWithin, network.pauseWithin) = (.milliseconds(40), returns ? .minutes(15) : .milliseconds(200))
      let address = try station.listen(.http)
      let peer = RawSocket()
      #expect(peer.connect(to: address.port) && peer.send("request"))
      station.onReceived = { id in
        station.outbox.send(id, bytes: [UInt8](repeating: 7, count: size))
        station.outbox.close(id)
      }
      station.wait("close") { network.closingCount == 1 }
      guard returns else { return station.wait("the end") { network.closingCount == 0 } }
      station.settle(.milliseconds(500))
      #expect(network.closingCount == 1)
      var count: Int = 0
      while count < size, let bytes = peer.receive(1 << 20), !bytes.isEmpty {
        count += bytes.count
        station.settle(.milliseconds(5))
      }
      #expect(count == size)
    }
  }
}
