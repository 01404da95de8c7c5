import ACL
import Foundation
import Testing
import Wire

@testable import Server

/// `docs/protocol/methods.md` is generated from the method table.
@Suite struct MethodTableTests {
  private static let document = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
    .deletingLastPathComponent().appending(path: "docs/protocol/methods.md")

  @Test func `the documentation matches the method table`() throws {
    let text = MethodTable.documentation
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      try text.write(to: Self.document, atomically: true, encoding: .utf8)
    }
    let written = try String(contentsOf: Self.document, encoding: .utf8)
    #expect(written == text, "run UPDATE=1 swift test --filter MethodTableTests")
  }

  @Test func `clients and servers need no user token`() {
    for method in [RPCMethod.nodeUpdateStatus, .nodeGetClientAllocations] {
      #expect(method.permission == .node)
    }
    for method in [RPCMethod.nomaddBootstrap, .nomaddCheckState] { #expect(method.permission == .server) }
  }
}
