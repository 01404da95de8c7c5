import ACL
import Base
import HTTP
import Policies
import Testing

@testable import nomad

@Suite struct InvitationTests {
  private let invitation = Invitation(
    address: "https://10.0.0.1:4646", token: "hush", serverName: "server.global.nomad", namespace: "shop")

  private func rights(_ kind: BuiltInPolicy.Kind, in namespace: String? = nil) throws -> Rights {
    try #require(Rights(storedRules: BuiltInPolicy(kind: kind, namespace: namespace).rules))
  }

  @Test func `an invitation survives line breaks, and no other change`() throws {
    let text = invitation.text
    #expect(try Invitation(text.prefix(30) + "\n " + text.dropFirst(30) + "\n") == invitation)
    for length in 0..<text.count { #expect(throws: ClientError.self) { try Invitation(String(text.prefix(length))) } }
    var forged = invitation
    forged.token = "a\r\nX-Other: b"
    #expect(throws: ClientError.self) { try Invitation(forged.text) }
  }

  @Test func `an invitation passes over servers that are down or cut off, and sends them no token`() throws {
    var all = invitation
    all.add(peers: ["10.0.0.9:4647"])
    #expect(all == invitation)
    all.serverPort = 4646
    all.add(peers: ["10.0.0.1:4647", "10.0.0.2:4647", "[fd00::3]:4647"])
    #expect(try Invitation(all.text) == all)
    func located(_ leaders: [String: String]) throws -> String {
      let transport: Transport = { request, _ throws(TransportError) in
        #expect(request.headers.isEmpty)
        guard let leader = leaders[request.address.host] else { throw TransportError(text: "down") }
        return HTTPResponse(status: 200, text: leader.quoted)
      }
      return all.locatingServer(like: APIClient(address: try Address(all.address), token: "hush", transport: transport))
        .address
    }
    #expect(try located(["10.0.0.2": "", "fd00::3": "a"]) == "https://[fd00::3]:4646")
    #expect(try located(["10.0.0.2": ""]) == "https://10.0.0.2:4646")
    #expect(try located([:]) == invitation.address)
  }

  @Test func `no hint suggests trusting a client in place of a server`() throws {
    let address = try Address(invitation.address)
    func suggestsName(of role: PeerIdentity.Role) -> Bool {
      let failure = TLSFailure.misnamed(PeerIdentity(role, of: "west"), wanted: "server.global.nomad")
      return (FailureAdvisor.advice(on: failure, at: address) ?? "").contains("NOMAD_TLS_SERVER_NAME")
    }
    #expect(!suggestsName(of: .client))
    #expect(suggestsName(of: .server))
  }

  @Test func `a namespace whose volumes another one could mount is noticed`() {
    let found = ["shop-", "shop--eu", "shop-eu"].map { BuiltInPolicy(kind: .admin, namespace: $0).overlappingNamespace }
    #expect(found == ["shop", "shop", nil])
  }

  @Test func `a viewer changes nothing and reads no secret`() throws {
    let viewer = try rights(.viewer)
    #expect(viewer.allows(.readLogs, in: "any") && viewer.allows(.read, on: .node))
    #expect(!viewer.allows(anyOf: [.submitJob, .dispatchJob, .allocExec, .allocLifecycle, .readFs], in: "any"))
    #expect(!viewer.allows(.read, variable: "a", in: "any") && !viewer.allows(.read, on: .agent))
  }

  @Test(arguments: BuiltInPolicy.Kind.allCases)
  func `a policy for one namespace reaches no other, and none gives a snapshot`(kind: BuiltInPolicy.Kind) throws {
    let limited = try rights(kind, in: "shop")
    #expect(limited.allows(.submitJob, in: "shop") == (kind != .viewer))
    #expect(limited.allowsMounting(hostVolume: "shop--db", readOnly: false) == (kind != .viewer))
    #expect(!limited.allowsSeeing(namespace: "shop-eu") && !limited.allowsSearchingVariables(in: "shop-eu"))
    #expect(!limited.allowsMounting(hostVolume: "shop-eu--db", readOnly: true))
    #expect(!limited.allows(.hostVolumeRegister, in: "shop") && !limited.allows(.write, on: .node))
    let everywhere = try rights(kind)
    #expect(everywhere.allows(.write, on: .node) == (kind == .admin) && !everywhere.allows(operation: .snapshotSave))
  }
}
