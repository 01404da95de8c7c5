import Base
import Wire

/// A MessagePack value written as a literal.
indirect enum Tree: ExpressibleByStringLiteral, ExpressibleByIntegerLiteral, ExpressibleByBooleanLiteral,
  ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral, Sendable
{
  case text(String)
  case number(Int64)
  case flag(Bool)
  case list([Tree])
  case map([(String, Tree)])

  init(stringLiteral value: String) { self = .text(value) }
  init(integerLiteral value: Int64) { self = .number(value) }
  init(booleanLiteral value: Bool) { self = .flag(value) }
  init(arrayLiteral elements: Tree...) { self = .list(elements) }
  init(dictionaryLiteral elements: (String, Tree)...) { self = .map(elements) }

  static func seconds(_ count: Int64) -> Tree { .number(count * 1_000_000_000) }

  func pack(into bytes: inout [UInt8]) {
    switch self {
    case .text(let text): bytes.pack(text)
    case .number(let number): bytes.pack(signed: number)
    case .flag(let flag): bytes.pack(flag)
    case .list(let list):
      bytes.packArrayHeader(list.count)
      for value in list { value.pack(into: &bytes) }
    case .map(let pairs):
      bytes.packMapHeader(pairs.count)
      for (name, value) in pairs {
        bytes.pack(name)
        value.pack(into: &bytes)
      }
    }
  }
}

/// An allocation as servers send it.
struct TestAllocation {
  static let id = "48f37e7b-474b-6b28-1f65-17cab3dfe365"

  var id = Self.id
  var type = "service"
  var index: Int64 = 10
  var desiredStatus = "run"
  var clientStatus = "pending"
  var previous = ""
  var deployment = ""
  /// Each task's members besides its name.
  var tasks: [(String, [(String, Tree)])] = [("main", [])]
  var group: [(String, Tree)] = []
  var job: [(String, Tree)] = []
  var otherGroups: [Tree] = []
  var ports: [Tree] = []
  /// The default identities, by task.
  var identities: [(String, Tree)] = []
  var restart: Tree = ["Attempts": 2, "Interval": .seconds(60), "Delay": .seconds(2), "Mode": "fail"]

  func pack(into bytes: inout [UInt8]) {
    let tasks = tasks.map { name, members in
      Tree.map(
        [
          ("Name", .text(name)), ("Driver", "raw_exec"), ("KillTimeout", .seconds(5)), ("RestartPolicy", restart),
          ("Config", ["command": "/bin/true"]),
        ] + members)
    }
    let resources = self.tasks.map { ($0.0, ["Memory": ["MemoryMB": 32], "Cpu": ["CpuShares": 50]] as Tree) }
    let group: Tree = .map([("Name", "g"), ("Tasks", .list(tasks))] + group)
    let value: Tree = [
      "ID": .text(id), "Name": "job.g[0]", "TaskGroup": "g", "DesiredStatus": .text(desiredStatus),
      "AllocModifyIndex": .number(index), "ModifyIndex": .number(index), "CreateIndex": 10,
      "ClientStatus": .text(clientStatus), "PreviousAllocation": .text(previous), "DeploymentID": .text(deployment),
      "AllocatedResources": ["Shared": ["Ports": .list(ports)], "Tasks": .map(resources)],
      "Job": .map(
        [("ID", "job"), ("Name", "job"), ("Type", .text(type)), ("TaskGroups", .list([group] + otherGroups))] + job),
    ]
    guard !identities.isEmpty, case .map(let members) = value else { return value.pack(into: &bytes) }
    Tree.map(members + [("SignedIdentities", .map(identities))]).pack(into: &bytes)
  }
}
