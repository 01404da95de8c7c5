import Base
import Foundation
import Reactor
import Testing

@testable import Runner

private let hierarchy = ControlGroup.root + (ControlGroup.isUnified ? "" : "/freezer")

/// The kernel's own freezer, with a process in a cgroup that the test creates.
@Suite(.enabled(if: getuid() == 0 && FileManager.default.isWritableFile(atPath: hierarchy + "/cgroup.procs")))
struct FreezerTests {
  /// `body` gets the freezer, and a function that returns the kernel's state of the group.
  private func withTask(_ body: (Freezer, () -> String) throws -> Void) throws {
    let name = "nomadd-test-" + UUID().uuidString
    let group = hierarchy + "/" + name
    try #require(ControlGroup.makeDirectory(group))
    defer { unsafe rmdir(group) }
    let task = try Subprocess(["sh", "-c", #"echo $$ >"$0/cgroup.procs" && exec sleep 600"#, group])
    defer { task.kill() }
    var freezer: Freezer?
    while freezer == nil, task.wait(within: .milliseconds(5)) == nil { freezer = Freezer([name]) }
    try body(#require(freezer)) {
      FileBytes.read(group + (ControlGroup.isUnified ? "/cgroup.events" : "/freezer.state")) ?? ""
    }
  }

  @Test func `a task is frozen during each copy, and thawed after it`() throws {
    try withTask { freezer, state in
      for _ in 0..<3 {
        _ = try freezer.freeze(within: .minutes(2), remedy: "") { _ in #expect(state().contains(/FROZEN|frozen 1/)) }
        #expect(state().contains(/THAWED|frozen 0/))
      }
    }
  }

  @Test func `nothing is copied from a task that is not paused in time`() throws {
    try withTask { freezer, state in
      let error = #expect(throws: VolumeFailure.self) {
        try freezer.freeze(within: .nanoseconds(1), remedy: "") { _ in Issue.record("the copy has begun") }
      }
      #expect(error?.description.contains("did not freeze") == true)
      #expect(state().contains(/THAWED|frozen 0/))
    }
  }
}

/// A stand-in for a kernel in which a group does not freeze until it has been thawed.
@Suite struct StalledFreezerTests {
  @Test(arguments: [1, 3])
  func `an attempt to freeze that stalls is undone and retried`(stalls: Int) throws {
    var (thaws, isOrdered) = (0, false)
    let end = Loop.monotonicNow() + .seconds(30)
    let isSettled = try Freezer.settle(until: end, isFrozen: { isOrdered && thaws >= stalls }) { freezes in
      if isOrdered, !freezes { thaws += 1 }
      isOrdered = freezes
    }
    #expect(isSettled && thaws == stalls)
  }

  @Test func `a group that never freezes is given up`() throws {
    #expect(try !Freezer.settle(until: Loop.monotonicNow() + .milliseconds(200), isFrozen: { false }) { _ in })
  }
}
