import Base
import Glibc
import HTTP

extension Invocation {
  var namesURL: Bool { command.words == ["operator", "api"] && arguments.contains { $0.contains("://") } }

  /// Whether the command line or the environment says which agent to use. An `ssh://` address is only a way.
  var namesAgent: Bool {
    namesURL || sshAddress == nil && (!flags.string(.address).isEmpty || environment("NOMAD_ADDR") ?? "" != "")
  }

  /// The invitation that this command uses. There is none once an address is named, so that its token never goes to
  /// another agent.
  func invitation() throws(ClientError) -> Invitation? {
    guard let text = environment(Invitation.variable), !text.isEmpty else { return nil }
    guard !namesAgent else {
      console.printHint("\(Invitation.variable) is not used, because NOMAD_ADDR, -address or a URL names an agent.")
      return nil
    }
    return try Invitation(text)
  }

  /// The URL of one of the invitation's servers that works. An accepted invitation remembers it, and learns of the
  /// servers that have joined since.
  func locateServer(of invitation: Invitation, like client: APIClient) throws(Address.Failure) -> Address {
    var current = invitation.fallbacks.isEmpty ? invitation : invitation.locatingServer(like: client)
    let address = try Address(current.address)
    guard let file = Invitation.file(in: environment),
      (try? Invitation(String(decoding: readFile(file), as: UTF8.self))) == invitation
    else { return address }
    let probe = client.probe(at: address)
    if current.serverPort != nil, let peers = try? probe.get("/v1/status/peers", [("stale", "")]) {
      current.add(peers: peers)
    }
    // Commands may run side by side, so each has its own draft. They also work in a home that is read-only.
    let draft = "\(file).\(getpid())"
    if current != invitation, (try? writeFile(draft, Array((current.text + "\n").utf8))) != nil {
      unsafe rename(draft, file)
    }
    return address
  }
}
