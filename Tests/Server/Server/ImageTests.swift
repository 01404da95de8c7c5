import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

@Suite struct ImageTests {
  private static let attributes: JSONObject = [PushedImage.attribute: "amd64"]
  private let server: LoneServer

  init() throws {
    server = try LoneServer { $0.retention.imageBytesMax = 1000 }
    try server.addNode(isOurs: true, attributes: Self.attributes)
  }

  private func request(_ build: Int, size: Int64 = 100, architecture: JSONValue = "amd64") -> JSONObject {
    let blobs: JSONValue = [
      ["Digest": .string(build.digits(64)), "Size": 1], ["Digest": .string(0.digits(64)), "Size": .integer(size)],
    ]
    return ["Name": "myapp:latest", "Architecture": architecture, "Blobs": blobs]
  }

  /// The node has no connection, so the push is interrupted, and then finished in its place.
  private func push(_ build: Int) throws {
    #expect(try server.refusal(.nomaddPushImage, request(build)).contains("on box, the agent does not answer"))
    var image = try #require(ImageCatalog(server.state, "default", "myapp:latest", build.digits(64)).images.first)
    image.serial = UInt64(build)
    image.pushTime = image.uploadTime.take()
    server.drive { machine, _, effects in try? ImageCatalog.write(image, for: nil, .writeMeta, &machine.core, &effects)
    }
  }

  private func run(_ image: JSONValue = "myapp", meta: JSONValue = nil, _ fields: JSONObject = [:]) throws {
    let task: JSONValue = ["Name": "t", "Driver": "docker", "Config": ["image": image], "Meta": meta]
    var job: JSONObject = [
      "ID": "web", "Name": "web", "Type": "batch", "TaskGroups": [["Name": "g", "Tasks": [task]]],
    ]
    job.members += fields.members
    _ = try server.call(.jobRegister, ["Job": .object(job)])
  }

  private func build(of id: String = "web", in namespace: String = "default") throws -> Int? {
    let job = try #require(server.state.job(JobKey(namespace: namespace, id: id)))
    return ImageReference(of: job.groups[0].tasks[0], in: namespace).flatMap { Int($0.digest) }
  }

  private func builds(after time: Interval) throws -> [Int] {
    server.stepClock(by: time)
    server.pass(.seconds(11))
    return ImageCatalog(server.state).images.compactMap { Int($0.reference.digest) }.sorted()
  }

  @Test func `a record that cannot be read stops only its own jobs, keeps its files, and can be purged`() throws {
    try push(1)
    let image = try #require(ImageCatalog(server.state).images.first)
    let path = "images/" + ImageCatalog.id(of: image)
    let purge: JSONObject = ["Op": "delete", "Var": ["Path": .string("nomadd/" + path)]]
    #expect(try server.refusal(.variablesApply, purge).contains("only the leader"))
    server.plant(["record": "damaged"], at: path)
    try run("other")
    #expect(throws: RPCErrorMessage.self) { try run() }
    #expect([image.files[0], "prod.a.1"].map(ImageCatalog(server.state).mayNeed) == [true, false])
    _ = try server.call(.variablesApply, purge)
    try run()
  }

  @Test func `only running the file takes a newer push`() throws {
    try push(1)
    try run("localhost/myapp")
    try run("localhost/myapp")
    try push(2)
    let stored = try #require(server.state.job(JobKey(id: "web"))).definition
    _ = try server.call(.jobRegister, ["Job": .object(stored.tree)])
    #expect(server.state.job(JobKey(id: "web"))?.version == 0)
    _ = try server.call(.jobScale, ["JobID": "web", "Target": ["Group": "g"], "Count": 2])
    #expect(try build() == 1)
    try run()
    #expect(try build() == 2)
    _ = try server.call(.jobRevert, ["JobID": "web", "JobVersion": 0])
    #expect(try build() == 1)
  }

  @Test func `a child has its parent's build`() throws {
    try push(1)
    try run("myapp", ["ParameterizedJob": ["Payload": "optional"]])
    try push(2)
    #expect(try build(of: server.call(.jobDispatch, ["JobID": "web"])["DispatchedJobID"]?.string ?? "") == 1)
  }

  @Test func `a recorded build counts only for its own name and namespace`() throws {
    try push(1)
    let meta: JSONValue = [ImageReference.metaKey: .string("myapp:latest@sha256:" + 1.digits(64))]
    try run("redis", meta: meta)
    #expect(try build() == nil)
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "other"]]])
    try run(meta: meta, ["Namespace": "other"])
    #expect(try build(in: "other") == nil)
  }

  @Test func `a recorded build that is gone is not exchanged for another`() throws {
    try push(2)
    let meta: JSONValue = [ImageReference.metaKey: .string("myapp:latest@sha256:" + 1.digits(64))]
    let task: JSONValue = ["Name": "t", "Driver": "docker", "Config": ["image": "myapp"], "Meta": meta]
    let job: JSONValue = ["ID": "web", "Name": "web", "TaskGroups": [["Name": "g", "Tasks": [task]]]]
    #expect(try server.refusal(.jobRegister, ["Job": job]).contains("another push has replaced the build"))
  }

  @Test func `a build stays while a version names it, and a new image for a day`() throws {
    try push(1)
    try run()
    try push(2)
    try push(3)
    #expect(try builds(after: .hours(25)) == [1, 3])
    _ = try server.call(.jobDeregister, ["JobID": "web", "Purge": true])
    #expect(try builds(after: .zero) == [])
    try server.addNode(isOurs: true, attributes: Self.attributes)
    _ = try server.call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "ready"])
    try push(4)
    _ = try server.refusal(.nomaddPushImage, request(5))
    #expect(try builds(after: .hours(23)) == [4, 5])
    #expect(try builds(after: .hours(2)) == [])
  }

  @Test func `a shared layer counts once against the quota, also before its push has finished`() throws {
    for build in 1...2 { #expect(try server.refusal(.nomaddPushImage, request(build, size: 900)).contains("on box")) }
    #expect(try server.refusal(.nomaddPushImage, request(3)).contains("server.image_quota"))
    try run()
    #expect(try build() == nil)
  }

  @Test func `another processor and a negative size are refused`() throws {
    #expect(try server.refusal(.nomaddPushImage, request(1, architecture: "arm64")).contains("for linux/amd64"))
    #expect(try server.refusal(.nomaddPushImage, request(1, size: -1)).contains("an image needs"))
  }

  @Test func `a node reads no image of a namespace in which it has no work`() throws {
    let server = try LoneServer.withACLs()
    try server.addNode()
    #expect(try server.denies(.nomaddReadImage, as: LoneServer.secret.string ?? ""))
  }

  @Test func `a configuration must name exactly the layers that were pushed`() throws {
    let bytes = server.encode(request(1))
    let image = try PushedImage(decoding: bytes.bytes)
    func matches(layer: Int, more: JSONObject = [:]) -> Bool {
      var root: JSONObject = [
        "os": "linux", "architecture": "amd64", "rootfs": ["diff_ids": [.string("sha256:" + layer.digits(64))]],
      ]
      root.members += more.members
      return image.matches(configuration: Array(JSONValue.object(root).text().utf8))
    }
    #expect(matches(layer: 0) && !matches(layer: 7))
    #expect(!matches(layer: 0, more: ["os": "linux"]) && !matches(layer: 0, more: ["OS": "linux"]))
  }
}
