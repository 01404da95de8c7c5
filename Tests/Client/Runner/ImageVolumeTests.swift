import Client
import HTTP
import Testing
import Workload

@testable import Runner

@Suite struct ImageVolumeTests {
  private let task: TaskID

  init() throws {
    task = TaskID(allocation: try #require(AllocationID("48f37e7b-474b-6b28-1f65-17cab3dfe365")), task: "db")
  }

  @Test func `only plain paths without a mount get a volume`() {
    let host: JSONValue = ["Binds": ["/x:/bound/:ro"], "Mounts": [["Target": "/mounted"]], "Tmpfs": ["/run": ""]]
    let declared = [
      "/bound", "/mounted/", "/run", "/data/", "/data", "/mounted/inner", "/a:b", "/dev", "/", "relative",
    ]
    let volumes = ImageVolume.all(declared, missingIn: ["HostConfig": host], of: task, isPodman: false)
    #expect(volumes.map(\.path) == ["/data", "/mounted/inner"])
  }

  @Test func `a name differs by task and path, and tells its allocation`() {
    let sibling = TaskID(allocation: task.allocation, task: "cache")
    let names = [("/a", task), ("/b", task), ("/a", sibling)].map { ImageVolume(at: $0, of: $1).name }
    #expect(Set(names).count == 3)
    #expect(names.allSatisfy { ImageVolume.owner(of: $0) == task.allocation })
    #expect(ImageVolume.owner(of: "nomadd_data") == nil)
  }
}
