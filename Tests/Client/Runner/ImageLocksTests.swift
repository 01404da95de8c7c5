import Testing

@testable import Runner

@Suite struct ImageLocksTests {
  private let locks = ImageLocks()

  @Test func `loads and removals take turns in order`() {
    var begun: [Int] = []
    var endTurn: () -> Void = {}
    locks.serialize { endTurn = $0 }
    for number in 1...2 {
      locks.serialize { release in
        begun.append(number)
        release()
      }
    }
    #expect(begun.isEmpty)
    endTurn()
    #expect(begun == [1, 2])
  }

  @Test func `a removal holds back only the fetches of its names`() {
    var begun: [String] = []
    var endRemoval: () -> Void = {}
    locks.remove(["localhost/web:latest"]) { endRemoval = $0 }
    for name in ["web", "web:2", "db"] { locks.fetch(name) { _ in begun.append(name) } }
    #expect(begun == ["web:2", "db"])
    endRemoval()
    #expect(begun == ["web:2", "db", "web"])
  }

  @Test func `a name is in use until its last fetch has ended`() {
    var releases: [() -> Void] = []
    for name in ["web:1", "docker.io/library/web:1"] { locks.fetch(name) { releases.append($0) } }
    releases[0]()
    #expect(locks.isFetching("web:1"))
    releases[1]()
    #expect(!locks.isFetching("web:1"))
  }
}
