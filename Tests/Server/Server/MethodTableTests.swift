import ACL
import Foundation
import Testing
import Wire

@testable import Server

/// `docs/reference/rpc.md` is made from the method table.
@Suite struct MethodTableTests {
  private static let document = URL(filePath: #filePath).deletingLastPathComponent()
    .appending(path: "../../../docs/reference/rpc.md")

  private static var page: String {
    let rows = RPCMethod.allCases.filter { $0 != .unrecognized }.sorted { $0.name < $1.name }.map { method in
      let audience = method.isReport ? "servers and the node itself" : method.audience.rawValue
      return "| `\(method.name)` | \(responder(of: method.row)) | \(method.permission) | \(audience) |"
    }
    return """
      # RPC methods

      Every RPC that nomadd knows by name. This page is made from the method table; do not edit it.

      *Any server* answers from its own copy of the state if the caller accepts stale data; otherwise the leader does.
      With ACLs, a caller needs the permission, in the namespace of the object that it asks about. Without ACLs its
      address decides; the server's own host and `trusted_networks` count as servers. With `verify_server_hostname`,
      *a server* and *a node* must also have the certificate of one. [More](../internals/access.md).

      | method | answered by | permission | without ACLs, open to |
      |---|---|---|---|
      \(rows.joined(separator: "\n"))

      """
  }

  private static func responder(of row: MethodRow) -> String {
    switch row {
    case .everyServer: "each server for itself"
    case .anyReplica: "any server"
    case .leader: "the leader"
    case .agent: "the agent that it names"
    case .client: "the client agent"
    case .clientOfAllocation: "the client agent of the allocation"
    case .stream: "depends on the request (streaming)"
    case .nomad: "Nomad's own servers only"
    case .nobody: "nobody: sent by servers to clients"
    }
  }

  @Test func `the documentation matches the method table`() throws {
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      try Self.page.write(to: Self.document, atomically: true, encoding: .utf8)
    }
    let written = try String(contentsOf: Self.document, encoding: .utf8)
    #expect(written == Self.page, "run UPDATE=1 make test SUITE=Server FILTER=MethodTableTests")
  }
}
