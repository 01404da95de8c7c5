import Base
import JSON
import JobRules
import Testing
import Wire
import Workload

/// Which changes replace an allocation follows from the declarations of the fields.
@Suite struct ReplacementTests {
  private func job(_ change: (inout JobGroup) -> Void = { _ in }) throws -> JobSpecification {
    let tasks: JSONValue = [["Name": "a", "Driver": "exec", "Config": ["n": 1]], ["Name": "b", "Driver": "exec"]]
    var job = try StoredJobTests.job(["TaskGroups": [["Name": "g", "Services": [["Name": "s"]], "Tasks": tasks]]])
    job.changeEach(\.groups, change)
    return try Job(job).specification
  }

  private func replaces(_ change: (inout JobGroup) -> Void) throws -> Bool {
    try job(change).change(of: "g", since: job()) == .replacement
  }

  @Test func `what a running task was started with replaces it`() throws {
    #expect(try replaces { $0.tasks[1].user = "www" })
    #expect(try replaces { $0.tasks[0].resources.cpu += 1 })
    #expect(try replaces { $0.tasks[0].logs.isDisabled = true })
    #expect(try replaces { $0.tasks[0].restartPolicy?.rendersTemplates = true })
    #expect(try replaces { $0.tasks[0].name = "c" })
    #expect(try replaces { $0.tasks.removeLast() })
    #expect(try replaces { $0.disk.isSticky = true })
    #expect(try replaces { $0.services[0].connect = JobBlock() })
  }

  @Test func `a change of lifecycle replaces the allocation`() throws {
    let once = try job { $0.tasks[1].tree["Lifecycle"] = ["Hook": "prestart"] }
    let explicit = try job { $0.tasks[1].tree["Lifecycle"] = ["Hook": "prestart", "Sidecar": false] }
    let sidecar = try job { $0.tasks[1].tree["Lifecycle"] = ["Hook": "prestart", "Sidecar": true] }
    #expect(try once.change(of: "g", since: job()) == .replacement)
    #expect(sidecar.change(of: "g", since: once) == .replacement)
    #expect(explicit.change(of: "g", since: once) == .inPlace)
  }

  @Test func `other changes are made in place`() throws {
    #expect(try !replaces { $0.count = 7 })
    #expect(try !replaces { $0.tasks.reverse() })
    #expect(try !replaces { $0.tasks[0].logs.files = 3 })
    #expect(try !replaces { $0.tasks[0].killTimeout = .seconds(1) })
    #expect(try !replaces { $0.restartPolicy?.rendersTemplates = true })
    #expect(try !replaces { $0.services.append(ServiceBlock { $0.name = "other" }) })
  }

  @Test func `empty and absent are alike in a block, but not where the keys are the user's`() throws {
    #expect(try !replaces { $0.tasks[0].resources.tree.members.removeAll { $0.value.isZero } })
    #expect(try !replaces { $0.tasks[0].environment = [:] })
    #expect(try replaces { $0.tasks[0].environment = ["A": ""] })
    #expect(try replaces { $0.tasks[0].config = ["n": 1, "m": nil] })
  }

  @Test func `the order of keys and the form of numbers do not matter`() throws {
    let written = try job { group in
      group.tasks[0].config = ["n": .unsigned(1)]
      group.tasks[0].tree.members.reverse()
    }
    #expect(written.isSame(as: try job()))
    #expect(try !job { $0.tasks[0].config = ["n": 2] }.isSame(as: job()))
    #expect(try !job { $0.tree["Novelty"] = 1 }.isSame(as: job()))
  }

  @Test func `a stored job keeps unknown fields that JSON cannot express`() throws {
    var bytes: [UInt8] = []
    bytes.packMapHeader(2)
    for text in ["ID", "web", "Novelty"] { bytes.pack(text) }
    // A map from a number to a boolean, and from a string to an extension type.
    let novelty: [UInt8] = [0x82, 0x01, 0xC3, 0xA1, 0x61, 0xD4, 0x05, 0x00]
    bytes += novelty
    let job = try Job(decoding: bytes.bytes)
    #expect(job.key.id == "web" && job.packed.contains(novelty))
  }

  @Test func `only the payload of the job itself is bytes`() throws {
    var definition = try job { $0.tasks[0].environment = ["Payload": "text"] }.definition
    definition.storedPayload = Base64.encode(Snappy.wrap([0xFF, 0]).bytes)
    let read = try Job(decoding: Job(definition).packed.bytes)
    #expect(read.groups[0].tasks[0].environment == ["Payload": "text"])
    #expect(read.payload == [0xFF, 0])
  }
}
