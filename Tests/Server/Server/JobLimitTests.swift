import Base
import JSON
import State
import Testing
import Wire
import Workload

@Suite struct JobLimitTests {
  private let server: LoneServer
  private let large: JSONObject = ["Meta": ["text": .string(String(repeating: "x", count: 900_000))]]

  init() throws { server = try LoneServer() }

  private func refusal(_ job: JSONObject = [:], group: JSONObject = [:], task: JSONObject = [:]) throws -> String {
    try server.refusal(.jobRegister, registration("web", job, group: group, task: task))
  }

  @Test func `count times size is limited, however the count is raised`() throws {
    #expect(try refusal(large, group: ["Count": 2000]).contains("job_max_total_size"))
    _ = try server.call(.jobRegister, registration("web", large, group: ["Count": 80]))
    let scale: JSONObject = ["JobID": "web", "Target": ["Group": "g"], "Count": 2000]
    #expect(try server.refusal(.jobScale, scale).contains("job_max_total_size"))
    _ = try server.call(.jobRegister, registration("api", group: ["Count": 2000]))
    var preserving = registration("api", large)
    preserving["PreserveCounts"] = true
    #expect(try server.refusal(.jobRegister, preserving).contains("job_max_total_size"))
  }

  @Test(arguments: ["a/b", ".", "..", "a\0"])
  func `a tag that could not be removed by its name is refused`(name: String) throws {
    let request: JSONObject = ["JobID": "web", "Name": .string(name), "Tag": ["Name": .string(name)]]
    #expect(try server.refusal(.jobTagVersion, request).contains("usable in a URL"))
  }

  @Test(arguments: ["web/summary", "web/periodic/force", ".", ".."])
  func `a job that could not be stopped by its ID is refused`(id: String) throws {
    #expect(try server.refusal(.jobRegister, registration(id)).contains("choose another ID"))
    _ = try server.call(.jobRegister, registration(id + "-2"))
  }

  @Test func `a job is not scaled while it is deployed`() throws {
    _ = try server.call(.jobRegister, registration("web", ["Type": "service"], group: ["Update": ["MaxParallel": 1]]))
    server.pass(.seconds(1))
    let text = try server.refusal(.jobScale, ["JobID": "web", "Target": ["Group": "g"], "Count": 2])
    #expect(text.contains("400,job scaling blocked due to active deployment"))
  }

  @Test func `canaries and ports count`() throws {
    #expect(try refusal(["Type": "service"], group: ["Update": ["Canary": 60_000]]).contains("job_max_count"))
    let ports: [JSONValue] = (0..<200).map { ["Label": .string("p\($0)")] }
    let group: JSONObject = ["Count": 50_000, "Networks": [["DynamicPorts": .array(ports)]]]
    #expect(try refusal(group: group).contains("job_max_total_size"))
  }

  @Test func `limits on the shape of a job name themselves`() throws {
    let name = JSONValue.string(String(repeating: "x", count: 1025))
    #expect(try refusal(group: ["Name": name]).contains("Job.TaskGroups.Name has 1025 bytes; the limit is 1024"))
    #expect(try refusal(["Constraints": .array(Array(repeating: [:], count: 20_001))]).contains("the limit is 20000"))
    #expect(try refusal(group: ["RestartPolicy": .object(large)]).contains("the limit is 2048"))
    #expect(try refusal(task: ["Config": nested(17)]).contains("more than 16 levels"))
    let specs = JSONValue.array(Array(repeating: "@daily", count: 101))
    #expect(try refusal(["Periodic": ["Specs": specs]]).contains("100 cron specs"))
    let patterns: [JSONValue] = (0..<600).map {
      ["LTarget": "a", "Operand": "regexp", "RTarget": .string("\($0)a{999}")]
    }
    #expect(try refusal(["Constraints": .array(patterns)]).contains("regular expressions of a job are limited"))
  }

  @Test func `blocks whose costs multiply are limited`() throws {
    let ports = [JSONValue](repeating: ["Label": "p"], count: 4096)
    #expect(try refusal(group: ["Networks": [["DynamicPorts": .array(ports)]]]).contains("4098 tasks, volumes"))
    let device: JSONValue = ["Name": "gpu", "Constraints": [["LTarget": "a", "Operand": "regexp", "RTarget": "("]]]
    #expect(try refusal(task: ["Resources": ["Devices": [device]]]).contains("a device's regular expression"))
  }

  @Test func `a long string, key or list is refused with the name of its field`() throws {
    let text = String(repeating: "x", count: 16_385)
    let long = JSONValue.string(text)
    #expect(try refusal(task: ["User": long]).contains("Job.TaskGroups.Tasks.User has 16385 bytes in a string"))
    #expect(try refusal(group: ["Volumes": ["v": ["Source": long]]]).contains("Volumes.Source has 16385"))
    #expect(try refusal(task: ["Artifacts": [["GetterOptions": ["Meta": long]]]]).contains("GetterOptions has 16385"))
    var config = JSONObject()
    config[text] = "a"
    #expect(try refusal(task: ["Config": .object(config)]).contains("Config has 16385 bytes in a key"))
    #expect(try refusal(["Datacenters": .array(Array(repeating: "a", count: 4097))]).contains("4097 elements"))
    #expect(try refusal(["Datacenters": .array(Array(repeating: "a*", count: 513))]).contains("with a wildcard"))
  }

  @Test func `templates, variables and arguments may be long`() throws {
    let long = JSONValue.string(String(repeating: "x", count: 20_000))
    let template: JSONValue = ["EmbeddedTmpl": long, "DestPath": "local/f"]
    let task: JSONObject = ["Env": ["A": long], "Config": ["command": "a", "args": [long]], "Templates": [template]]
    _ = try server.call(.jobRegister, registration("web", task: task))
  }

  @Test func `constraints times groups is limited`() throws {
    let long = JSONValue.string(String(repeating: "x", count: 16 << 10))
    let constraints: [JSONValue] = (0..<64).map { ["LTarget": .string("a\($0)"), "Operand": "!=", "RTarget": long] }
    let groups: [JSONValue] = (0..<20).map { ["Name": .string("g\($0)"), "Tasks": [["Name": "t", "Driver": "exec"]]] }
    let job: JSONObject = ["ID": "web", "Constraints": .array(constraints), "TaskGroups": .array(groups)]
    #expect(try server.refusal(.jobRegister, ["Job": .object(job)]).contains("for each of 20 groups"))
  }

  @Test func `the length of regular expressions counts, however little they compile to`() throws {
    let long = String(repeating: "a", count: 15_000)
    let patterns: [JSONValue] = (0..<10).map {
      ["LTarget": "a", "Operand": "regexp", "RTarget": .string("[\($0)\(long)]")]
    }
    #expect(try refusal(["Constraints": .array(patterns)]).contains("regular expressions of a job are limited"))
  }

  @Test func `what inner blocks inherit is limited before it is copied`() throws {
    let long = JSONValue.string(String(repeating: "x", count: 1000))
    let many: [JSONValue] = Array(repeating: [:], count: 9000)
    let withSecret: JSONValue = ["Tasks": [["Secrets": [["Provider": long]]]]]
    let service: JSONValue = ["Name": "${JOB}", "Checks": .array(many)]
    let reason = "inner blocks inherit"
    #expect(try refusal(["TaskGroups": .array(many + [withSecret])]).contains(reason))
    #expect(try refusal(["Update": ["Unknown": long], "TaskGroups": .array(many)]).contains(reason))
    #expect(try refusal(group: ["RestartPolicy": ["Mode": long], "Tasks": .array(many)]).contains(reason))
    #expect(try refusal(["Name": long], group: ["Services": [service]]).contains(reason))
    #expect(try refusal(["Name": long], task: ["Services": .array(many)]).contains(reason))
    #expect(try refusal(task: ["Name": long, "ScalingPolicies": .array(many)]).contains(reason))
  }

  @Test func `implied constraints, proxies and paths are limited`() throws {
    let names: [JSONValue] = (0...100).map { .string("n\($0)") }
    let connect: JSONValue = ["SidecarService": [:]]
    let secrets: [JSONValue] = names.map { ["Provider": $0] }
    let tasks: [JSONValue] = names.map { ["Consul": ["Partition": $0]] }
    let services: [JSONValue] = names.map { ["Name": $0, "Connect": connect] }
    let checks: [JSONValue] = names.map { ["Path": $0, "Expose": true] }
    let exposing: JSONValue = ["Connect": connect, "Checks": .array(checks)]
    #expect(try refusal(task: ["Secrets": .array(secrets)]).contains("101 secret providers"))
    #expect(try refusal(group: ["Tasks": .array(tasks)]).contains("101 Consul partitions"))
    #expect(try refusal(group: ["Services": .array(services)]).contains("101 Connect sidecars"))
    #expect(try refusal(group: ["Services": [exposing]]).contains("101 exposed checks"))
  }

  @Test func `an inherited block has few fields`() throws {
    var policy = JSONObject()
    for number in 0..<25 { policy["k\(number)"] = true }
    #expect(try refusal(group: ["RestartPolicy": .object(policy)]).contains("25 fields; the limit is 24"))
  }

  @Test func `secrets must fit into the memory`() throws {
    let text = try refusal(task: ["Resources": ["MemoryMB": 32, "SecretsMB": 33]])
    #expect(text.contains("SecretsMB value (33) cannot be larger than MemoryMB value (32)"))
  }

  @Test func `paths and task names are checked as bytes`() throws {
    let template: JSONValue = ["EmbeddedTmpl": "x", "DestPath": "../../\u{301}x"]
    #expect(try refusal(task: ["Templates": [template]]).contains("destination escapes"))
    #expect(try refusal(task: ["Name": "a/\u{301}b"]).contains("cannot include slashes"))
    #expect(try refusal(task: ["Name": ".."]).contains("cannot be named"))
  }

  @Test func `a job is not reverted into a pool that is gone`() throws {
    _ = try server.call(.nodePoolUpsertNodePools, ["NodePools": [["Name": "ops"]]])
    _ = try server.call(.jobRegister, registration("web", ["NodePool": "ops"]))
    _ = try server.call(.jobRegister, registration())
    _ = try server.call(.nodePoolDeleteNodePools, ["Names": ["ops"]])
    #expect(try server.refusal(.jobRevert, ["JobID": "web", "JobVersion": 0]).contains("nonexistent node pool"))
  }
}
