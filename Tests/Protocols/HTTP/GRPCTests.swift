import GRPC
import Testing

@Suite struct GRPCTests {
  private static func frame(_ type: UInt8, flags: UInt8 = 0, _ content: [UInt8]) -> [UInt8] {
    [0, 0, UInt8(content.count), type, flags, 0, 0, 0, type == 4 ? 0 : 1] + content
  }

  private static func header(_ name: String, _ value: String) -> [UInt8] {
    [0] + [name, value].flatMap { [UInt8($0.utf8.count)] + $0.utf8 }
  }

  /// The outcome after the server's settings, the status 200, this body and these trailers, one byte at a time.
  private func outcome(_ body: [UInt8], _ trailers: [UInt8]) -> Result<Protobuf, GRPCFailure>? {
    let call = GRPCCall("/a.B/C", Protobuf { $0.add(1, "x") })
    #expect(call.exchange().suffix(8) == [0, 0, 0, 0, 3, 0x0A, 1, 0x78])
    let frames = [
      Self.frame(4, []), Self.frame(1, flags: 4, [0x88]), Self.frame(0, body), Self.frame(1, flags: 5, trailers),
    ]
    for byte in frames.joined() { _ = call.exchange([byte]) }
    return call.outcome
  }

  @Test func `a call succeeds only with the status 0 and one whole message`() throws {
    let fine = Self.header("grpc-status", "0")
    #expect(try outcome([0, 0, 0, 0, 3, 8, 0x96, 1], fine)?.get().number(1) == 150)
    #expect(throws: GRPCFailure.self) { try outcome([0, 0, 0, 0, 3, 8], fine)?.get() }
    #expect(throws: GRPCFailure.self) { try outcome([0, 0, 0, 0, 0], Self.header("a", "b"))?.get() }
    let refusal = outcome([], Self.header("grpc-status", "5") + Self.header("grpc-message", "100%25 gone"))
    #expect(refusal == .failure(GRPCFailure("100% gone (gRPC status 5)", status: 5)))
  }

  @Test(arguments: [1, 4000]) func `another protocol, or too much of it, ends the call`(count: Int) {
    let call = GRPCCall("/a.B/C", Protobuf())
    _ = call.exchange()
    _ = call.exchange(Array(String(repeating: "HTTP/1.1 400 Bad Request\r\n", count: count).utf8))
    #expect(throws: GRPCFailure.self) { try call.outcome?.get() }
  }

  @Test(
    arguments: [[8], [8, 0x80], [0x0A, 5, 1], [0x0B], [0x0A, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1]]
      as [[UInt8]])
  func `a malformed message is refused`(bytes: [UInt8]) { #expect(Protobuf(bytes: bytes) == nil) }
}
