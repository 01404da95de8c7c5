import HTTP
import Testing

@testable import nomad

@Suite struct ChosenTaskTests {
  private static func instance(_ id: String, _ version: Int64, _ state: String, isCanary: Bool = false) -> JSONValue {
    [
      "ID": .string(id), "JobID": "shop", "TaskGroup": "web", "DesiredStatus": "run", "ClientStatus": "running",
      "JobVersion": .integer(version), "CreateIndex": .integer(version),
      "DeploymentStatus": ["Canary": .bool(isCanary)], "TaskStates": ["app": ["State": .string(state)]],
    ]
  }

  private let agent = ScriptedAgent([
    "/v1/jobs?per_page=20&prefix=shop": [["ID": "shop", "Namespace": "default"]],
    "/v1/job/shop": [
      "ID": "shop", "Namespace": "default",
      "TaskGroups": [
        ["Name": "web", "Tasks": [["Name": "fill", "Lifecycle": ["Hook": "prestart"]], ["Name": "app"]]],
        ["Name": "pair", "Tasks": [["Name": "a"], ["Name": "b"]]],
      ],
    ],
    "/v1/job/shop/allocations": [
      instance("serving", 1, "running"), instance("canary", 2, "running", isCanary: true),
      instance("crashing", 3, "pending"),
    ],
  ])

  @Test(arguments: [
    ("job exec shop web ls", "/allocation/serving/exec"), ("job exec shop app -- ls", "/allocation/serving/exec"),
    ("job exec -new shop web ls", "allocID=crashing"), ("port-forward shop web 80", "allocID=serving"),
  ])
  func `the main task of the right instance is chosen`(line: String, part: String) {
    agent.run(line)
    #expect(agent.upgraded.contains(part) && agent.upgraded.contains("task=app"), "\(agent.errors)")
  }

  @Test(arguments: [
    ("job exec shop ls", "web, pair"), ("job exec shop pair ls", "-task: a, b"), ("job exec shop web", "A command"),
    ("job exec shop web -new ls", "before the job"), ("job exec shop fill ls", "is not running"),
    ("job exec -new shop a ls", "has no instance"), ("port-forward shop web 1:2:3", "15432:5432"),
    ("port-forward shop web 65536", "15432:5432"),
  ])
  func `nothing is guessed`(line: String, part: String) {
    #expect(agent.run(line) == 1 && agent.errors.contains(part) && agent.upgraded.isEmpty, "\(agent.errors)")
  }
}
