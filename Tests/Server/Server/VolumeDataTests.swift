import Base
import Diagnostics
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

@Suite struct VolumeDataTests {
  private func snapshot(hour: Int64) -> VolumeSnapshot {
    var snapshot = VolumeSnapshot()
    snapshot.id = "\(hour)"
    snapshot.time = WallTime(unixNanoseconds: 0) + .hours(hour)
    return snapshot
  }

  @Test func `retention keeps the newest, the last of days and weeks, and one that was read back`() {
    var history = VolumeHistory()
    var repository = BackupRepository()
    repository.keepLast = 2
    repository.keepDaily = 2
    repository.keepWeekly = 2
    for hour in stride(from: Int64(0), to: 240, by: 6) {
      var next = snapshot(hour: hour)
      next.isVerified = hour == 6
      history.add(next, in: repository)
    }
    #expect(history.snapshots.map(\.id) == ["234", "228", "222", "216", "210", "162", "6"])
    #expect(history.expired.count == 33)
  }

  @Test(arguments: [Interval.seconds(100), .minutes(5), .minutes(47), .hours(6)])
  func `a shorter interval does not shorten the history, and a backup by hand lasts a week`(interval: Interval) {
    var history = VolumeHistory()
    var next = snapshot(hour: 1)
    (next.id, next.isManual) = ("by hand", true)
    let start = next.time
    while next.time < start + .hours(8 * 24) {
      history.add(next, in: BackupRepository())
      let ages = history.snapshots.map { next.time - $0.time }
      let gaps = zip(ages, ages.dropFirst()).filter { $0.0 < .hours(36) }.map { $1 - $0 }
      let hasManual = history.snapshots.contains(where: \.isManual)
      #expect(hasManual == (next.time - start <= .hours(7 * 24)))
      #expect(gaps.allSatisfy { $0 <= .hours(6) + interval } && ages.count < 60)
      (next.id, next.isManual, next.time) = ("\(next.time.unixSeconds)", false, next.time + interval)
    }
  }

  @Test func `the interval follows the cost, and keeps all pauses of an application below 0.2 percent`() {
    var random = RandomSource(seed: 1)
    var cost = BackupCost()
    for _ in 0..<1000 {
      (cost.pause, cost.setsOfApplication) = (random.interval(.zero, .seconds(10)), 1 + random.below(3))
      #expect(cost.pause * cost.setsOfApplication * 500 <= cost.interval && cost.interval >= .minutes(5))
    }
    (cost.pause, cost.duration, cost.copiedBytes, cost.setsOfApplication) = (
      .milliseconds(500), .seconds(8), 50 << 20, 1
    )
    #expect(cost.interval == .minutes(5))
    cost.copiedBytes = 20 << 30
    #expect(cost.interval == .hours(6))

    var (history, repository) = (VolumeHistory(), BackupRepository())
    (history.snapshots, history.affordableInterval) = ([snapshot(hour: 1)], .minutes(5))
    #expect(history.due(in: repository) == snapshot(hour: 1).time + .minutes(5))
    repository.isIntervalFixed = true
    #expect(history.due(in: repository) == snapshot(hour: 7).time)
  }

  @Test func `one slow backup does not lengthen the interval, but two of three do, and so does the size`() {
    var history = VolumeHistory()
    func minutes(afterPause milliseconds: Int64, bytes: Int64 = 42 << 20) -> Double {
      var cost = BackupCost()
      cost.pause = .milliseconds(milliseconds)
      cost.copiedBytes = bytes
      history.note(cost)
      return history.affordableInterval.seconds / 60
    }
    #expect([4500, 300, 300, 4500, 4500, 300, 300].map { minutes(afterPause: $0) } == [5, 5, 5, 5, 38, 38, 5])
    #expect(minutes(afterPause: 300, bytes: 20 << 30) == 360)
  }

  @Test func `a copy with later writes is reported until it is deleted`() {
    var (history, copy, node) = (VolumeHistory(), AbandonedCopy(), Node())
    history.volume.config.id = "aaaaaaaa-2222-4333-8444-555555555555"
    func summaries(listing numbers: [Int]) -> [String] {
      let names = numbers.map { "\(history.id).former-\($0)" }.joined(separator: ",")
      node.attributes = Encoded(NameMap([(name: FormerCopy.attribute, value: names)]))
      var observed = VolumeBackupObservations()
      observed.add(copy, of: history, on: node)
      return observed.diagnostics.map(\.summary)
    }
    #expect(summaries(listing: []).isEmpty && summaries(listing: [1]).first?.contains("may have newer data") == true)
    node.status = Node.down
    #expect(summaries(listing: []).first?.contains("may still serve") == true)
    copy.path = "/v/\(history.id).former-2"
    #expect(summaries(listing: [1]).isEmpty && summaries(listing: [1, 2]).first?.contains("has newer data") == true)
  }

  @Test func `a late backup, a failed one and a lost node are reported`() {
    var history = VolumeHistory()
    var node = Node()
    history.snapshots = [snapshot(hour: 1)]
    node.status = Node.ready
    func kinds(hour: Int64) -> [Diagnostic.Kind] {
      var observed = VolumeBackupObservations()
      observed.add(history, on: node, in: BackupRepository(), at: snapshot(hour: hour).time)
      return observed.diagnostics.map(\.kind)
    }
    #expect(kinds(hour: 8).isEmpty && kinds(hour: 11) == [.volumeBackupOld])
    history.failure = "no room"
    #expect(kinds(hour: 2) == [.volumeBackupFailing])
    history.isExcluded = true
    #expect(kinds(hour: 11).isEmpty)
    node.status = Node.down
    #expect(kinds(hour: 2) == [.volumeLost])
  }

  @Test func `neither a client nor a reader gets the operator's password`() {
    var repository = BackupRepository()
    repository.location = "rest:https://a:b@host/"
    repository.password = "first"
    repository.clientPassword = "second"
    #expect(!String(decoding: repository.forVolumes.packed, as: UTF8.self).contains("first"))
    let shown = String(decoding: repository.withoutSecrets.packed, as: UTF8.self)
    #expect(!["first", "second", "a:b"].contains { shown.contains($0) })
  }

  @Test(arguments: ["", "no room"]) func `a requested backup ends with its upload of the state`(failure: String) {
    var backup = VolumeActivity()
    backup.hasEnded = true
    backup.text = "Snapshot 1 is saved."
    var pending = PendingBackups()
    pending.add(backup, awaiting: "later")
    var upload = VolumeActivity()
    upload.id = "earlier"
    let early = pending.finish(after: upload)
    #expect(early.isEmpty && pending.activities.map(\.hasEnded) == [false])
    upload.id = "later"
    upload.failure = failure
    let finished = pending.finish(after: upload)
    #expect(pending.activities.isEmpty)
    #expect(failure.isEmpty ? finished == [backup] : finished.first?.failure.hasSuffix("has failed: no room") == true)
  }

  @Test func `settings that would run a program or keep nothing are refused`() throws {
    let server = try LoneServer()
    let cases: [(JSONObject, String)] = [
      (["Location": "rclone:a"], "must begin with"), (["Location": "/a"], "needs a password"),
      (["Location": "/a", "Password": "p", "Credentials": ["LD_PRELOAD": "x"]], "is not one of"),
      (["Location": "/a", "Password": "p", "KeepLast": 0], "at least the last"),
    ]
    for (request, text) in cases { #expect(try server.refusal(.nomaddConfigureBackups, request).contains(text)) }
  }

  @Test func `a client of Nomad is refused by name`() throws {
    let server = try LoneServer()
    try server.addNode()
    let request: JSONObject = ["Action": "include", "Name": "data", "NodeID": LoneServer.nodeID]
    #expect(try server.refusal(.nomaddChangeVolume, request).contains("runs Nomad's client"))
  }
}
