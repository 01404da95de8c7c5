import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// The application `shop` of the namespace `acme` had the volume `data` and a key, and has been removed.
@Suite struct RemovedSecretsTests {
  private let server: LoneServer
  private var volume: HostVolume = .init()
  private static let own: String = "nomad/jobs/shop", record: String = "nomadd-deploy/shop"

  init() throws {
    server = try LoneServer.withACLs()
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "acme"]]])
    (volume.config.name, volume.config.namespace, volume.modifyTime) = ("data", "acme", server.now.wall)
    try deploy(key: "k9x2")
    try remove()
  }

  private func apply(_ operation: String, _ path: String, _ items: JSONValue, token: String = LoneServer.management)
    throws
  {
    let variable: JSONValue = ["Namespace": "acme", "Path": .string(path), "Items": items]
    _ = try server.call(
      .variablesApply, ["Op": .string(operation), "Var": variable, "Namespace": "acme", "AuthToken": .string(token)])
    server.pass(.seconds(1))
  }

  private func deploy(key: JSONValue) throws {
    try apply("set", Self.own, ["KEY": key])
    try apply("set", Self.record, ["volumes": "data"])
  }

  private func remove() throws {
    for path in [Self.own, Self.record] { try apply("set-aside", path, ["application": "shop", "volumes": "data"]) }
  }

  private func order(_ action: String, token: String = LoneServer.management) throws {
    try apply(action, Self.record, ["application": "shop"], token: token)
  }

  private func key() throws -> String? { try server.state.decrypted(ScopedName(Self.own, in: "acme"))?.items?["KEY"] }

  /// What follows the restore of the volume.
  private func restore() -> String? {
    var text: String?
    server.drive { machine, _, effects in
      #expect(throws: Never.self) {
        text = try RemovedSecrets(in: "acme", machine.state).bringBack(with: volume, &machine.core, &effects)
      }
    }
    server.pass(.seconds(1))
    return text
  }

  @Test func `the secrets are out of sight for a week, in which they can be brought back`() throws {
    #expect(try key() == nil && server.state.variable(ScopedName(Self.record, in: "acme")) == nil)
    server.stepClock(by: .hours(7 * 24 - 1))
    server.pass(.seconds(10))
    try order("bring-back")
    #expect(try key() == "k9x2" && server.state.variable(ScopedName(Self.record, in: "acme")) != nil)
    server.stepClock(by: .hours(1))
    server.pass(.seconds(10))
    #expect(try !RemovedSecrets.exist(in: server.state) && key() == "k9x2")
  }

  @Test func `a restored volume gets the secrets of its own time, and replaces none`() throws {
    try deploy(key: "later")
    #expect(try restore()?.contains("deployed anew") == true && key() == "later")
    #expect(throws: RPCErrorMessage.self) { try order("bring-back") }
    try remove()
    #expect(try restore() == "The secrets of shop are back too." && key() == "k9x2")
    #expect(restore() == nil)
  }

  @Test(arguments: [true, false]) func `erasing them or their namespace leaves nothing`(deletesNamespace: Bool) throws {
    if deletesNamespace {
      _ = try server.call(.namespaceDeleteNamespaces, ["Namespaces": ["acme"]])
      _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "acme"]]])
    } else {
      try order("erase")
    }
    #expect(throws: RPCErrorMessage.self) { try order("bring-back") }
    #expect(try !RemovedSecrets.exist(in: server.state) && restore() == nil && key() == nil)
  }

  @Test(arguments: ["bring-back", "erase"]) func `a token needs the right to every variable`(action: String) throws {
    let token = try server.token(
      #"namespace "acme" { variables { path "nomadd-deploy/*" { capabilities = ["write", "destroy"] } } }"#)
    #expect(throws: RPCErrorMessage.self) { try order(action, token: token) }
    #expect(try key() == nil && RemovedSecrets.exist(in: server.state))
  }
}
