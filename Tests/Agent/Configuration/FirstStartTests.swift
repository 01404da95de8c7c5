import Testing

@testable import Configuration

@Suite struct FirstStartTests {
  private let host = HostFacts(hostName: "alpha", interfaces: machine.interfaces, dataDirectory: "/default")

  @Test func `the default directory depends on the user`() {
    func directory(_ stateHome: String?, _ home: String?, isRoot: Bool = false) -> String? {
      HostFacts.dataDirectory(isRoot: isRoot, stateHome: stateHome, home: home)
    }
    #expect(directory("/s", "/root", isRoot: true) == "/var/lib/nomadd")
    #expect(directory("/s/", "/home/a") == "/s/nomadd")
    for stateHome in [nil, "", "relative"] { #expect(directory(stateHome, "/home/a") == "/home/a/.local/state/nomadd") }
    #expect(directory(nil, "") == nil)
  }

  @Test func `it is used only by a role that has no other`() throws {
    #expect(try accepted("", ["--server"], host: host).serverDirectory == "/default/server")
    #expect(try accepted("", ["--client"], host: host).clientDirectory == "/default/client")
    // Its allocations are in the state directory, and must be found there again.
    #expect(try accepted("", ["--client", "--state-dir=/s"], host: host).dataDirectory == nil)
    #expect(try accepted("", ["--dev"], host: host).dataDirectory == nil)
  }

  @Test func `advice names the port that the role needs`() {
    let placeholder = refusal("client { enabled = true servers = [\"<known-address>:4647\"] }", host: host)
    #expect(placeholder?.hasSuffix("such as \"10.0.0.1:4647\"") == true)
    #expect(
      resolve(["--client", "--servers=s1:4648,s2"], host: host).warnings == [
        "s1:4648 is usually a server's gossip port, but clients need its RPC port; did you mean s1:4647?"
      ])
    #expect(
      resolve(["--server", "--retry-join=s1:4647"], host: host).warnings == [
        "s1:4647 is usually a server's RPC port, but joining needs its gossip port; did you mean s1:4648?"
      ])
  }
}
