import Base
import Client
import HTTP
import Workload

/// The agent's request to a `nomadd task-fetcher` process. It is passed in the environment, which other users cannot
/// read.
struct FetchRequest {
  let task: TaskID
  let allocations: String
  var artifact: Artifact
  var limits = FetchSettings()
  /// If not empty, the source is the ephemeral disk of these tasks.
  var diskTasks: [String] = []
  /// The TLS credentials for fetching a disk over HTTPS.
  var credentials: NodeCredentials?
  /// The SHA-256 of the other node's public key, in Base64; empty if that node has not named its key.
  var nodeKey = ""
  /// Whether the source is the path of an `ImageArchive`.
  var isImageArchive = false
  /// `Reach.downloadGroup`.
  var group: UInt32?
  /// Whether the download must do without the logins and keys of the agent's user.
  var isForTenant = false

  static let variable = "NOMADD_FETCH"

  init(_ task: TaskID, _ artifact: Artifact, _ settings: RunnerSettings) {
    self.task = task
    self.artifact = artifact
    allocations = settings.allocations
    limits = settings.fetching
  }

  init?(_ text: String) {
    guard let json = try? JSONValue(parsing: Array(text.utf8)) else { return nil }
    let text = { (name: String) in json[name]?.string ?? "" }
    let map = { (name: String) in NameMap((json[name]?.object?.members ?? []).map { ($0.name, $0.value.string ?? "") })
    }
    guard let allocation = AllocationID(text("allocation")) else { return nil }
    task = TaskID(allocation: allocation, task: text("task"))
    allocations = text("allocations")
    artifact = Artifact(source: text("source"), destination: text("destination"))
    artifact.mode = text("mode")
    artifact.owner = text("owner")
    artifact.options = map("options")
    artifact.headers = map("headers")
    artifact.isInsecure = json["insecure"]?.bool == true
    limits.downloadBytesMax = json["downloadBytes"]?.integer ?? 0
    limits.unpackedBytesMax = json["unpackedBytes"]?.integer ?? 0
    limits.unpackedFilesMax = json["unpackedFiles"]?.integer ?? 0
    diskTasks = json["disk"]?.array?.compactMap(\.string) ?? []
    credentials = NodeCredentials(json["credentials"])
    nodeKey = text("nodeKey")
    isImageArchive = json["image"]?.bool == true
    group = json["group"]?.integer.flatMap { UInt32(exactly: $0) }
    isForTenant = json["tenant"]?.bool == true
  }

  /// The command that carries out this request.
  func command(_ settings: RunnerSettings) -> ProcessCommand {
    var command = ProcessCommand(
      program: settings.supervisor.first ?? "", arguments: ["task-fetcher"], directory: "/",
      environment: settings.fetching.environment)
    command.environment[Self.variable] = text
    return command
  }

  var text: String {
    func map(_ map: NameMap<String>) -> JSONValue {
      .object(JSONObject(members: map.map { .init(name: $0.name, value: .string($0.value)) }))
    }
    let json: JSONValue = [
      "allocation": .string("\(task.allocation)"), "task": .string(task.task), "allocations": .string(allocations),
      "source": .string(artifact.source), "destination": .string(artifact.destination), "mode": .string(artifact.mode),
      "owner": .string(artifact.owner), "options": map(artifact.options), "headers": map(artifact.headers),
      "insecure": .bool(artifact.isInsecure), "downloadBytes": .integer(limits.downloadBytesMax),
      "unpackedBytes": .integer(limits.unpackedBytesMax), "unpackedFiles": .integer(limits.unpackedFilesMax),
      "disk": .array(diskTasks.map(JSONValue.string)), "credentials": credentials?.json ?? .null,
      "nodeKey": .string(nodeKey), "image": .bool(isImageArchive), "tenant": .bool(isForTenant),
      "group": .integer(group.map { Int64($0) } ?? -1),
    ]
    return json.text()
  }
}
