import Base
import Crypto
import Foundation
import JSON
import JobRules
import State
import Testing
import Wire
import Workload

@testable import Server

/// A server takes over the state that the log of Nomad 2.0.5 describes.
@Suite struct ChangeOverTests {
  private var state = StateStore()
  private var watches = WatchTable()

  init() throws {
    let file = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Corpus/nomad-log.msgpack")
    let log = [UInt8](try Data(contentsOf: file))
    watches.eventBuffer.capacity = 10
    var reader = MessagePackReader(log.bytes)
    for _ in 0..<(try reader.readArrayHeader()) {
      _ = try reader.readArrayHeader()
      let (index, data) = (try reader.readUInt64(), try reader.readByteArray())
      let result = state.apply(index: index, data.bytes, waking: &watches)
      if case .failed(let error) = result { Issue.record("entry \(index): \(error.text)") }
    }
  }

  @Test func `everything is modelled and survives a snapshot`() throws {
    try #require(!state.hasUnsupportedData && state.canSnapshot)
    let snapshot = state.encodedSnapshot()
    let restored = try StateStore(snapshot: snapshot.bytes, index: state.lastIndex)
    #expect(restored.digest() == state.digest())
    restored.forEachJob { job in
      if job.parentKey == nil { #expect(restored.submission(of: job.key, version: job.version) != nil, "\(job.key)") }
    }
  }

  @Test func `Nomad's root key decrypts its variables and verifies its identities`() throws {
    let sealed = try #require(state.variables.first).data
    #expect(try RootKey(state.activeRootKey).decrypt(sealed) != nil)
    var allocations: [Allocation] = []
    state.forEachAllocation { allocations.append($0) }
    try #require(!allocations.isEmpty)
    let signer = IdentitySigner(state: state, issuer: "", now: WallTime(unixNanoseconds: 0))
    var random = RandomSource(seed: 1)
    for allocation in allocations {
      let (job, task) = (try #require(allocation.job), try #require(allocation.group?.tasks.first))
      let text = try #require(allocation.identity(of: task.name))
      let token = try #require(JWT(text))
      #expect(token.verified(in: state) != nil)
      let ours = signer.claims(task.identity, of: task.name, in: allocation, job, &random)
      for name in ["sub", "aud", "nomad_job_id", "nomad_namespace"] { #expect(ours[name] == token.claims[name]) }
    }
  }

  @Test func `the journal keeps the newest lines, and events show no secrets`() throws {
    let journal = watches.eventBuffer
    #expect(journal.positions.count == 10)
    #expect(journal.position(ofIndex: 0) == journal.positions.first)
    #expect(journal.position(ofIndex: .max) == journal.positions.last)
    var events = journal.positions.flatMap { journal[$0]?.events ?? [] }
    state.forEachAllocation { events.append(.allocation($0)) }
    var secrets = ["eyJhbGci"]
    state.forEachNode { secrets.append($0.secretID) }
    let text = String(decoding: events.flatMap(\.payload.packed), as: UTF8.self)
    for secret in secrets { #expect(!text.contains(secret)) }
  }

  @Test func `migrate tokens match Nomad's`() {
    #expect(
      MigrateToken.make(
        for: "a3486718-0d6b-f44c-05d7-fc229e53092f", nodeSecret: "9596a1ad-19a3-47e4-c453-90b7e11a3674")
        == "NQ9srk_XKdCfmohGHzejlmyJY2OvwgDbayH8Pd2_bwY-p2GXgd9AEqty3Vnqq2wF1kq6PY7yxUmU_EfFtNokVw==")
  }
}
