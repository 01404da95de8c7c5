import Diagnostics
import Testing
import Wire
import Workload

@Suite struct HostFlawTests {
  @Test func `runc counts as old only by a version from before the fixes`() {
    func isOld(_ version: String) -> Bool { HostFlaw.sentence(onRuntime: "runc version \(version)\nspec: 1\n") != nil }
    let old = ["1.0.0-rc93", "1.1.5+ds1", "1.1.15", "1.2.7", "1.3.0-0ubuntu2~24.04.1", "1.3.2", "1.4.0-rc.2"]
    let others = ["1.2.8", "1.2.10", "1.3.3-0ubuntu1~24.04.2", "1.4.0-rc.3", "1.4.0", "2.0.0", "unknown", "1.1"]
    #expect(old.filter { !isOld($0) } == [] && others.filter(isOld) == [])
    #expect(HostFlaw.sentence(onRuntime: "") == nil && HostFlaw.sentence(onRuntime: "crun version 1.1.0") == nil)
  }

  @Test func `a clock is named when it differs by more than ten seconds`() {
    #expect([-10, 0, 10].compactMap { HostFlaw.sentence(onClockOffset: $0) } == [])
    #expect(HostFlaw.sentence(onClockOffset: 11)?.contains("11 s ahead") == true)
    #expect(HostFlaw.sentence(onClockOffset: -300)?.contains("300 s behind") == true)
  }

  @Test func `the flaws of ready nodes are notes, and need no attention`() throws {
    var scene = try Scene()
    #expect(scene.overview().notes == [])
    try scene.node("pi2") { $0.attributes = Encoded([HostFlaw.attribute: "clock,cni,cni,later"]) }
    try scene.node("pi3") { $0.attributes = Encoded([HostFlaw.attribute: "cni"]) }
    // A flaw that this version does not know makes no note.
    try scene.node("pi4") { $0.attributes = Encoded([HostFlaw.attribute: "runc"]) }
    let notes = ["pi2 and pi3: " + HostFlaw.noNetworkPlugins.sentence, "pi2: " + HostFlaw.unsynchronizedClock.sentence]
    #expect(scene.overview().notes == notes && scene.overview().diagnostics == [])
    scene.nodes[1].status = Node.down
    #expect(scene.overview().notes == ["pi3: " + HostFlaw.noNetworkPlugins.sentence])
  }
}
