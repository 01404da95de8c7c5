import Base
import Foundation
import HTTP
import Testing

@testable import nomad

@Suite struct SSHTests {
  @Test func `an address leaves to the SSH configuration what it does not say`() throws {
    #expect(try SSHDestination("ssh://shop").arguments == ["shop"])
    #expect(try SSHDestination("ssh://ada@shop.example:80/").arguments == ["-p", "80", "ada@shop.example"])
    #expect(try SSHDestination("ssh://root@[fd00::1]").arguments == ["root@fd00::1"])
  }

  @Test(arguments: ["", "-v", "-v@host", "a b", "a;b", "ada:secret@host", "host/path", "host:0", "host:", "fd00::1"])
  func `an address has only a user, a host and a port`(rest: String) {
    #expect(throws: ClientError.self) { try SSHDestination("ssh://" + rest) }
  }

  @Test func `a greeting is found behind a shell's output`() {
    let access = Invitation(address: "http://127.0.0.1:4646", token: "")
    #expect(RelayGreeting(line: "Welcome" + RelayGreeting(access: access).line)?.access == access)
    #expect(RelayGreeting(line: "Usage: nomad") == nil)
  }

  /// Runs the near end of a relay. The body plays the command on the channel, and the host on the link.
  private func withRelay(_ body: (StreamRelay, SocketChannel, Int32) throws -> Void) throws {
    let (command, requests) = try makeSocketPair(SOCK_SEQPACKET)
    let (link, host) = try makeSocketPair(SOCK_STREAM)
    defer { for socket in [command, requests, link, host] { close(socket) } }
    let relay = StreamRelay(input: link, output: link, requests: SocketChannel(socket: requests))
    try body(relay, SocketChannel(socket: command), host)
  }

  @Test(
    arguments: [[0, 0, 0, 0, 1, 0, 0, 0, 0], [1, 0, 0, 0, 1, 9, 0, 0, 0], [2, 0, 0, 0, 1, 0, 0, 0, 0]] as [[UInt8]])
  func `a host that asks for a connection or sends a bad frame ends the session`(frame: [UInt8]) throws {
    try withRelay { relay, _, host in
      #expect(relay.turn(withinMilliseconds: 0))
      #expect(Descriptor.writeAll(frame, to: host))
      #expect(!relay.turn(withinMilliseconds: 0))
    }
  }

  @Test func `a stream that is not read holds up no other, and takes no more than its window`() throws {
    try withRelay { relay, command, host in
      let pairs = [try makeSocketPair(SOCK_STREAM), try makeSocketPair(SOCK_STREAM)]
      defer { for socket in pairs.flatMap({ [$0.0, $0.1] }) { close(socket) } }
      for pair in pairs { #expect(command.send("1 http://a", with: pair.1) && relay.turn(withinMilliseconds: 0)) }
      func sendsWindow() -> Bool {
        let frame: [UInt8] = [1, 0, 0, 0, 1, 0, 0, 0x80, 0] + [UInt8](repeating: 0, count: 0x8000)
        return (0..<StreamRelay.windowBytes / 0x8000).allSatisfy { _ in
          Descriptor.writeAll(frame, to: host) && relay.turn(withinMilliseconds: 0)
        }
      }
      #expect(sendsWindow())
      #expect(Descriptor.writeAll([1, 0, 0, 0, 2, 0, 0, 0, 1, 42], to: host))
      try #require(relay.turn(withinMilliseconds: 0) && relay.turn(withinMilliseconds: 0))
      try #require(awaitDescriptors([(pairs[1].0, POLLIN)], withinMilliseconds: 0) == [true])
      #expect(readSome(from: pairs[1].0) == [42])
      #expect(!sendsWindow())
    }
  }
}

@Suite final class SavedClusterTests {
  private let home = NSTemporaryDirectory() + UUID().uuidString

  init() {
    #expect(run("acl accept " + invitation("one")) == "one with token-one")
    #expect(run("acl accept -name second " + invitation("two")) == "two with token-two")
  }

  deinit { try? FileManager.default.removeItem(atPath: home) }

  private func invitation(_ host: String) -> String {
    Invitation(address: "http://" + host, token: "token-" + host).text
  }

  /// Returns where the last request went, or the errors of a command that fails.
  @discardableResult
  private func run(_ line: String, _ variables: [String: String] = [:]) -> String {
    let console = Console(isLive: false)
    var last = ""
    let code = Dispatcher(
      commands: Dispatcher.allCommands, console: console, environment: { $0 == "HOME" ? self.home : variables[$0] },
      transport: { request, _ in
        last = "\(request.address.host) with \(request.headers.first?.value ?? "nothing")"
        return HTTPResponse(status: 200, text: "{}")
      }
    ).runInChosenCluster(line.split(separator: " ").map(String.init))
    return code == 0 ? last : console.errors
  }

  @Test func `the option beats the variable, which beats the choice`() {
    #expect(run("system gc") == "two with token-two")
    run("cluster use default")
    #expect(run("system gc") == "one with token-one")
    #expect(run("system gc", ["NOMAD_CLUSTER": "second"]) == "two with token-two")
    #expect(run("system gc -cluster default", ["NOMAD_CLUSTER": "second"]) == "one with token-one")
  }

  @Test func `no token goes to another cluster`() {
    #expect(run("system gc -cluster default", ["NOMAD_ADDR": "other", "NOMAD_TOKEN": "x"]) == "one with token-one")
    #expect(run("system gc -address other", ["NOMAD_CLUSTER": "second"]) == "other with nothing")
    #expect(run("system gc", ["NOMAD_ADDR": "other", "NOMAD_CLUSTER": "second"]).contains("unset one"))
  }

  @Test func `no cluster stands in for one that is missing`() {
    #expect(run("system gc -cluster secnod").contains("choose default or second"))
    #expect(run("system gc -cluster=").contains("takes the name"))
    #expect(run("cluster remove second").contains("-yes skips the question"))
    run("cluster remove -yes second")
    #expect(run("system gc").contains(#"No cluster is saved as "second""#))
  }

  @Test func `an invitation replaces another only by force`() {
    #expect(run("acl accept " + invitation("three")).contains("-force"))
    #expect(run("acl accept -name ../x " + invitation("three")).contains("letters"))
    #expect(run("acl accept " + invitation("one")) == "one with token-one")
    run("acl accept -force " + invitation("three"))
    #expect(run("system gc") == "three with token-three")
  }
}
