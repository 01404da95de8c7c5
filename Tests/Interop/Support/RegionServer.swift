import Base
import FoundationEssentials
import HTTP
import Harness

/// One server of a mixed region in a separate process: nomadd, or the stand-in for HashiCorp's (`go/originalserver`).
/// Both keep their data after a crash.
final class RegionServer {
  enum Kind: Hashable, CustomStringConvertible {
    case original, nomadd
    var description: String { self == .original ? "original" : "nomadd" }
  }

  let kind: Kind
  let name: String
  let address: IPAddress
  private let expect: Int
  private let protocolVersion: Int
  private let directory: String
  private let program: String
  private let options: [String]
  private let extra: String
  private var process: ChildProcess?

  /// `options` are arguments for the stand-in; `extra` is a line for nomadd's `server` block.
  init(
    _ kind: Kind, _ name: String, expect: Int, protocolVersion: Int = 3, program: String, options: [String] = [],
    extra: String = "", in directory: TemporaryDirectory
  ) throws {
    self.kind = kind
    self.name = name
    self.expect = expect
    self.protocolVersion = protocolVersion
    self.program = program
    self.options = options
    self.extra = extra
    address = try Loopback.address()
    self.directory = try directory.makeDirectory(name)
  }

  var rpcAddress: String { "\(address):4647" }
  var isRunning: Bool { process != nil }
  var account: String {
    "\(name) (\(kind), \(address)): \(isRunning ? "up" : "down")\n" + FileText.tail("\(directory)/log", lines: 25)
  }

  /// Set when the process has exited unexpectedly.
  var unexpectedEnd: HarnessError? {
    guard let process, let end = process.result else { return nil }
    return .agentEnded(name, "\(end)", output: FileText.tail("\(directory)/log", lines: 25))
  }

  func start(joining peers: [RegionServer]) throws {
    let others = peers.filter { $0 !== self }
    var arguments = [program]
    switch kind {
    case .original:
      arguments += [
        "-name", name, "-host", "\(address)", "-data", "\(directory)/data", "-expect", "\(expect)", "-protocol",
        "\(protocolVersion)",
      ]
      if !others.isEmpty { arguments += ["-join", others.map { "\($0.address):4648" }.joined(separator: ",")] }
      arguments += options
    case .nomadd:
      try FileText.write(configuration(joining: others), to: "\(directory)/agent.hcl")
      arguments += ["--config", "\(directory)/agent.hcl"]
    }
    process = try ChildProcess(arguments, output: "\(directory)/log")
  }

  private func configuration(joining others: [RegionServer]) -> String {
    var lines = [
      "name = \"\(name)\"", "data_dir = \"\(directory)/data\"", "bind_addr = \"\(address)\"", "log_level = \"DEBUG\"",
      "advertise {", "  http = \"\(address)\"", "  rpc = \"\(address)\"", "  serf = \"\(address)\"", "}",
      // The registered clients send no heartbeats, and a node that goes down would change the compared state.
      "server {", "  enabled = true", "  heartbeat_grace = \"1h\"",
      "  raft_protocol = \(protocolVersion)", "  \(extra)",
    ]
    if expect > 0 { lines.append("  bootstrap_expect = \(expect)") }
    if !others.isEmpty {
      lines.append("  server_join {")
      lines.append("    retry_join = [\(others.map { "\"\($0.address)\"" }.joined(separator: ", "))]")
      lines.append("  }")
    }
    return (lines + ["}"]).joined(separator: "\n") + "\n"
  }

  /// Sends SIGKILL.
  func crash() {
    process?.end()
    process = nil
  }

  /// Deletes the stand-in's log but keeps its ID. Precondition: it is not running.
  func forgetLog() throws {
    precondition(!isRunning && kind == .original)
    try FileManager.default.removeItem(atPath: "\(directory)/data/raft.db")
    try FileManager.default.removeItem(atPath: "\(directory)/data/snapshots")
  }

  // MARK: Its view

  /// Returns `nil` while it does not answer, or when it answers with an error.
  func ask(_ target: String, _ method: String = "GET", body: String = "", on stage: Stage) throws -> JSON? {
    try answer(to: target, method, body: body, on: stage).map { try JSON(parsing: $0) }
  }

  private func answer(
    to target: String, _ method: String = "GET", body: String = "", on stage: Stage
  ) throws -> [UInt8]? {
    let caller = HTTPCaller(to: SocketAddress(address, port: 4646))
    caller.send(method, target, body: Array(body.utf8))
    var answer: HTTPResponse?
    try stage.wait("\(target) of \(name)", state: { account }) {
      if let unexpectedEnd { throw unexpectedEnd }
      switch caller.advance() {
      case .waiting: return false
      case .failed: return true
      case .answered(let response):
        answer = response
        return true
      }
    }
    guard let answer, answer.status == 200 else { return nil }
    return answer.body
  }

  /// Returns the address of the leader that it knows.
  func leader(on stage: Stage) throws -> String? {
    let text =
      switch kind {
      case .original: try ask("/state", on: stage)?["Leader"].text
      case .nomadd: try ask("/v1/status/leader?stale", on: stage)?.text
      }
    return text?.isEmpty ?? true ? nil : text
  }

  /// Returns `id address suffrage` of each server in the Raft configuration, sorted.
  func configuration(on stage: Stage) throws -> [String] {
    switch kind {
    case .original:
      return try ask("/state", on: stage)?["Configuration"].elements.compactMap(\.text) ?? []
    case .nomadd:
      let servers = try ask("/v1/operator/raft/configuration?stale", on: stage)?["Servers"].elements ?? []
      return servers.map { server in
        let suffrage = server["Voter"].flag == true ? "Voter" : "Nonvoter"
        return "\(server["ID"].text ?? "") \(server["Address"].text ?? "") \(suffrage)"
      }.sorted()
    }
  }

  /// Returns `name status tags` of each member, sorted.
  func members(on stage: Stage) throws -> [String] {
    switch kind {
    case .original:
      return try ask("/members", on: stage)?.elements.map { member in
        let tags = member["Tags"].elements.compactMap(\.text).sorted()
        return "\(member["Name"].text ?? "") \(member["Status"].text ?? "") \(tags)"
      }.sorted() ?? []
    case .nomadd:
      return try ask("/v1/agent/members", on: stage)?["Members"].elements.map { member in
        let tags = member["Tags"].keys.map { "\($0)=\(member["Tags"][$0].text ?? "")" }.sorted()
        return "\(member["Name"].text ?? "") \(member["Status"].text ?? "") \(tags)"
      }.sorted() ?? []
    }
  }

  /// The compared fields of a node. `JSON` guesses the type of each value, which takes seconds for thousands of nodes.
  private struct ListedNode: Decodable {
    var id: String
    var name: String
    var status: String
    var eligibility: String
    var createIndex: Int
    var modifyIndex: Int

    enum CodingKeys: String, CodingKey {
      case id = "ID"
      case name = "Name"
      case status = "Status"
      case eligibility = "SchedulingEligibility"
      case createIndex = "CreateIndex"
      case modifyIndex = "ModifyIndex"
    }
  }

  /// Returns `id name status eligibility create-index modify-index` of each node in its own state, sorted.
  func nodes(on stage: Stage) throws -> [String] {
    switch kind {
    case .original:
      return try ask("/nodes", on: stage)?.elements.compactMap(\.text) ?? []
    case .nomadd:
      guard let answer = try answer(to: "/v1/nodes?stale", on: stage) else { return [] }
      return try JSONDecoder().decode([ListedNode].self, from: Data(answer)).map {
        "\($0.id) \($0.name) \($0.status) \($0.eligibility) \($0.createIndex) \($0.modifyIndex)"
      }.sorted()
    }
  }

  /// Returns `index type hash` of every entry that the stand-in has applied.
  func applied(on stage: Stage) throws -> [String] {
    try ask("/applied", on: stage)?.elements.compactMap(\.text) ?? []
  }
}
