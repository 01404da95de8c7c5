import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// What clients and servers of older Nomad versions need.
@Suite struct OlderNomadTests {
  private let server: LoneServer

  init() throws { server = try LoneServer() }

  @Test func `templates on clients without identities create no root key`() throws {
    try server.addNode(attributes: ["nomad.version": "1.1.2"])
    try server.run(task: ["Templates": [["EmbeddedTmpl": "x", "DestPath": "local/x"]]])
    #expect(server.allocation != nil && server.state.rootKeys.isEmpty)
  }

  @Test func `a root key from Nomad's files is stored, used and handed back`() throws {
    let metadata = ["KeyID": "old", "Algorithm": RootKey.algorithm, "State": "active"]
    let entry = [MessageType.legacyKeyUpsert.rawValue] + EncodedFields("RootKeyMeta", metadata).packed
    let variable: JSONObject = ["Op": "set", "Var": ["Path": "a", "Namespace": "default", "Items": ["b": "c"]]]
    server.drive { machine, _, effects in machine.core.proposeInternal(entry, &effects) }
    try server.addNode()
    #expect(try server.refusal(.variablesApply, variable) == RequestError.unsupported.text)

    let secret = String(repeating: "k", count: 32)
    var key = EncodedFields("Meta", metadata)
    key.append("Key", secret)
    let reply = EncodedFields("Key", key).packed
    server.drive { machine, _, effects in machine.keyring.legacyKeyFetched(reply.bytes, &machine.core, &effects) }
    server.pass(.seconds(2))
    _ = try server.call(.variablesApply, variable)

    // Nomad writes the record without the secret whenever it changes it.
    server.drive { machine, _, effects in machine.core.proposeInternal(entry, &effects) }
    try server.run(task: ["Identity": ["Env": true]], source: "job file")
    #expect(server.allocation?.signingKeyID == "old")
    #expect(try server.call(.keyringGet, ["KeyID": "old"])["Key"]?["Key"] == .string(secret))
    let snapshot = server.state.encodedSnapshot()
    let restored = try StateStore(snapshot: snapshot.bytes, index: server.state.lastIndex)
    #expect(!restored.hasUnsupportedData && restored.rootKeys.map(\.isLegacy) == [true])
    #expect(String(decoding: snapshot, as: UTF8.self).contains("NomaddSubmission"))
    #expect(restored.submission(of: JobKey(id: "web"), version: 0) != nil && restored.digest() == server.state.digest())
  }
}
