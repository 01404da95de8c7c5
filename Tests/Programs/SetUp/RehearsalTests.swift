import APIClient
import JSON
import Testing

@testable import SetUp

struct RehearsalTests {
  @Test(arguments: [
    ("docker", "", "", false), ("docker", "none", "", false), ("exec", "", "bridge", false),
    ("docker", "host", "", true), ("docker", "outside", "", true), ("docker", "", "cni/flat", true),
    ("exec", "", "host", true), ("raw_exec", "", "bridge", true),
  ])
  func `only what the fence holds may run`(driver: String, own: String, group: String, isStopped: Bool) {
    let task: JSONValue = ["Driver": .string(driver), "Config": ["network_mode": .string(own)]]
    let job = JobView(json: ["TaskGroups": [["Networks": [["Mode": .string(group)]], "Tasks": [task]]]])
    #expect((Rehearsal.reasonToStop(job) != nil) == isStopped)
  }
}
