import Base
import JSON
import Server
import Testing
import Wire

@Suite struct JobJudgeTests {
  private let server: LoneServer

  init() throws { server = try LoneServer() }

  private func application(
    count: Int64 = 1, volume: String? = "data", host: String = "a.test", image: String = "db:2", canary: Int64 = 0,
    isDeployed: Bool = true, lose: JSONValue = []
  ) -> JSONObject {
    let tags: JSONValue = ["traefik.enable=true", .string("traefik.http.routers.r.rule=Host(`\(host)`)")]
    var group: JSONObject = [
      "Count": .integer(count), "Meta": ["nomadd_ready": "true"], "Update": ["Canary": .integer(canary)],
      "Services": [["Name": "site", "Provider": "nomad", "Tags": tags]],
    ]
    var task: JSONObject = ["Driver": "docker", "Config": ["image": .string(image)]]
    if let volume {
      group["Volumes"] = ["v": ["Name": "v", "Type": "host", "Source": .string(volume)]]
      task["VolumeMounts"] = [["Volume": "v", "Destination": "/data"]]
    }
    let job: JSONObject = isDeployed ? ["Type": "service", "Release": ["Compose": true]] : ["Type": "service"]
    var request = registration("shop", job, group: group, task: task)
    request["Lose"] = lose
    return request
  }

  private func refusal(_ method: RPCMethod, _ request: JSONObject) throws -> String {
    try #require(throws: RPCErrorMessage.self) { try server.call(method, request) }.text
  }

  private func preview(_ query: JSONObject) throws -> [JSONValue] {
    var query = query
    query["JobID"] = "shop"
    return try #require(server.call(.nomaddJobRisks, query)["Plan"]?.array)
  }

  @Test func `each loss needs its own consent`() throws {
    _ = try server.call(.jobRegister, application())
    let planned = try server.call(.jobPlan, application(volume: nil, host: "b.test"))["Risks"]?.array ?? []
    #expect(planned.map { $0["Code"] } == ["dropped-host", "dropped-volume"])
    #expect(planned.allSatisfy { $0["Severity"] == "loss" })
    let text = try refusal(.jobRegister, application(volume: nil, host: "b.test", lose: ["a.test"]))
    #expect(text.contains("-lose data") && !text.contains("a.test"))
    _ = try server.call(.jobRegister, application(volume: nil, host: "b.test", lose: ["a.test", "data"]))
  }

  @Test func `a service without instances serves no name`() throws {
    _ = try server.call(.jobRegister, application())
    #expect(try refusal(.jobRegister, application(count: 0)).contains("-lose a.test"))
  }

  @Test func `no consent allows a second writer, also in a first version`() throws {
    #expect(try refusal(.jobRegister, application(count: 2, lose: ["*"])).contains("corrupts a database"))
    _ = try server.call(.jobRegister, application())
    let scaling: JSONObject = ["JobID": "shop", "Count": 2, "Target": ["Group": "g"], "Lose": ["*", "g:data"]]
    #expect(try refusal(.jobScale, scaling).contains("corrupts a database"))
    #expect(try preview(["Group": "g", "Count": 2]).map { $0["Severity"] } == ["refusal"])
    #expect(try preview(["Group": "g", "Count": 0]).isEmpty)
  }

  @Test func `a risk that a job has already does not stand in the way`() throws {
    _ = try server.call(.jobRegister, application(canary: 1, isDeployed: false))
    _ = try server.call(.jobRegister, application(count: 2))
    #expect(try refusal(.jobRegister, application(count: 2, volume: "other", lose: ["*"])).contains("\"other\""))
  }

  @Test func `a job file that was run once leaves an application guarded`() throws {
    _ = try server.call(.jobRegister, application())
    _ = try server.call(.jobRegister, application(image: "db:3", isDeployed: false))
    #expect(
      try refusal(.jobRegister, application(volume: nil, image: "db:3", isDeployed: false)).contains("-lose data"))
  }

  @Test func `another job only gets warnings`() throws {
    _ = try server.call(.jobRegister, application(isDeployed: false))
    let reply = try server.call(.jobRegister, application(volume: nil, host: "b.test", isDeployed: false))
    let warnings = reply["Warnings"]?.string ?? ""
    #expect(warnings.contains("a.test would no longer be served") && warnings.contains("the data in data"))
  }

  @Test func `a revert to a database's older image needs consent`() throws {
    _ = try server.call(.jobRegister, application(image: "db:1"))
    _ = try server.call(.jobRegister, application())
    let texts = try preview(["Version": 0]).compactMap { $0["Text"]?.string }
    #expect(texts.first?.hasPrefix("g goes back to db:1") == true && texts.contains("The data in data is not reverted"))
    #expect(try refusal(.jobRevert, ["JobID": "shop", "JobVersion": 0]).contains("-lose g"))
    _ = try server.call(.jobRevert, ["JobID": "shop", "JobVersion": 0, "Lose": ["g"]])
  }

  @Test func `a file with a former image needs consent too, and the upgrade after it none`() throws {
    _ = try server.call(.jobRegister, application(image: "db:1"))
    _ = try server.call(.jobRegister, application())
    #expect(try refusal(.jobRegister, application(image: "db:1")).contains("-lose g"))
    _ = try server.call(.jobRegister, application(image: "db:1", lose: ["g"]))
    _ = try server.call(.jobRegister, application())
  }

  @Test func `a revert tells of counts and canaries, and can skip the canaries`() throws {
    _ = try server.call(.jobRegister, application(count: 3, volume: nil, canary: 1, isDeployed: false))
    _ = try server.call(.jobRegister, application(count: 4, volume: nil, isDeployed: false))
    let text = try preview(["Version": 0]).compactMap { $0["Text"]?.string }.joined()
    #expect(text.contains("from 4 to 3") && text.contains("until you promote them"))
    let direct = try preview(["Version": 0, "SkipCanaries": true]).compactMap { $0["Text"]?.string }.joined()
    #expect(direct.contains("from 4 to 3") && !direct.contains("canaries"))
    _ = try server.call(.jobRevert, ["JobID": "shop", "JobVersion": 0, "SkipCanaries": true])
    let group = try server.call(.jobGetJob, ["JobID": "shop"])["Job"]?["TaskGroups"]?.array?.first
    #expect(group?["Update"]?["Canary"] == 0 && group?["Count"] == 3)
  }
}
