import Agent
import Base
import Client
import Raft
import Synchronization
import Testing
import Wire
import Workload

@testable import Server
@testable import Simulator

private struct Note: NodeCallRequest, Equatable {
  var nodeID = ""
  var text = ""
  var effect: NodeCallHeader.Effect? { NodeCallHeader.Effect(rawValue: text) }

  mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("Text", &text)
  }
}

extension NodeCall<Note, Note> {
  fileprivate static let echo = Self("Echo", patience: .seconds(1))
}

/// The call of these tests is declared above, and no other file knows it.
@Suite struct NodeCallTests {
  private final class Inbox: Sendable {
    let result = Mutex<Result<String, NodeFailure>?>(nil)
  }

  private let story = Story(servers: 3)
  private let client: VirtualAgent

  init() throws {
    client = story.addClient("a")
    client.handlers.serve(.echo) { note, answer in
      answer(note.text.isEmpty ? .failure(.refused("empty")) : .success(note))
    }
    try story.form()
  }

  private func send(_ text: String, as call: NodeCall<Note, Note> = .echo, from server: VirtualAgent) throws
    -> Result<String, NodeFailure>?
  {
    let inbox = Inbox()
    let node = try NodeID(client.nodeID)
    story.simulation.turn(server) { machine, _ in
      machine.changeServer { server, _, effects in
        call.send(Note(text: text), to: node, &server.core, &effects) { _, result, _ in
          inbox.result.withLock { $0 = result.map(\.text) }
        }
      }
    }
    try story.wait("an outcome", within: .seconds(30)) { inbox.result.withLock { $0 != nil } }
    return inbox.result.withLock { $0 }
  }

  @Test func `a new call reaches its handler from every server, and fails with a cause`() throws {
    let node = try NodeID(client.nodeID)
    story.run(.seconds(1))
    for server in story.servers { #expect(try send("hello", from: server) == .success("hello")) }
    let server = try #require(story.servers.first { $0.hasSession(of: node) })
    #expect(try send("", from: server) == .failure(.refused("empty")))
    let unknown = try send("hello", as: NodeCall("Later", patience: .zero), from: server)
    #expect(unknown == .failure(.refused(#"this agent does not serve "Later"; upgrade it"#)))
    let disguised = try send("hello", as: NodeCall("HostVolume.Work", patience: .zero), from: server)
    #expect(disguised == .failure(.refused("the request cannot be read")))
    story.simulation.crash(client, .power)
    #expect(try send("hello", from: server) == .failure(.silent("rpc error: i/o timeout")))
    story.run(.minutes(1))
    #expect(try send("hello", from: server) == .failure(.notConnected))
  }

  @Test func `a node removes nothing on a decision that is older than one to keep`() throws {
    let server = story.servers[0]
    story.run(.seconds(1))
    func isObeyed(_ effect: String, at index: UInt64) throws -> Bool {
      let body = NodeCall.echo.body(Note(nodeID: client.nodeID, text: effect), decidedAt: index)
      let node = try NodeID(client.nodeID)
      let relay = try #require(story.servers.first { $0.hasSession(of: node) }).plan.rpcAddress
      let inbox = Inbox()
      story.simulation.turn(story.servers.first { $0.plan.rpcAddress != relay } ?? server) { machine, _ in
        machine.changeServer { server, _, effects in
          _ = server.core.call(.clientHostCall, to: relay, within: .seconds(5), body, &effects) { _, answer, _ in
            if case .reply = answer { inbox.result.withLock { $0 = .success("") } }
          }
        }
      }
      story.run(.seconds(1))
      return inbox.result.withLock { $0 != nil }
    }
    #expect(
      try [isObeyed("keeps", at: 20), isObeyed("keeps", at: 10), isObeyed("other", at: 10)] == [true, true, true])
    #expect(try [isObeyed("removes", at: 19), isObeyed("removes", at: 20)] == [false, true])
    story.run(.minutes(5))
    #expect(try isObeyed("removes", at: 19))
  }
}
