import Base
import Flags
import Glibc
import HTTP
import Harness

/// Several real server processes on separate addresses, for experiments that kill and add servers.
final class ServerGroup {
  static let stepTimeout = Interval.seconds(60)

  struct Server {
    var settings: LaunchSettings
    var process: ChildProcess?
    var log: String
  }

  private let directory: TemporaryDirectory
  private let program: String
  private(set) var servers: [Server] = []

  /// `expect`: number of servers that form the cluster. All servers join the first `expect`.
  init(program: String, servers count: Int, expect: Int) throws {
    self.program = program
    directory = try TemporaryDirectory(prefix: "nomad-bench")
    for number in 1...count {
      let name = "server\(number)"
      var settings = LaunchSettings(
        name: name, address: try Loopback.address(), dataDirectory: try directory.makeDirectory(name),
        role: .server(expect: expect))
      settings.logLevel = "WARN"
      servers.append(Server(settings: settings, process: nil, log: "\(directory.path)/\(name).log"))
    }
    let known = servers.prefix(expect).map { "\($0.settings.address)" }
    for index in servers.indices {
      servers[index].settings.retryJoin = known
      try FileText.write(servers[index].settings.hcl, to: configuration(index))
    }
  }

  private func configuration(_ index: Int) -> String { "\(directory.path)/\(servers[index].settings.name).hcl" }

  func start(_ index: Int) throws {
    servers[index].process = try ChildProcess(
      [program, "--config", configuration(index)], output: servers[index].log)
  }

  func kill(_ index: Int) {
    servers[index].process?.end()
    servers[index].process = nil
  }

  func end() { for index in servers.indices { kill(index) } }

  /// Throws if a server has exited unexpectedly.
  func check() throws {
    for server in servers {
      guard let end = server.process?.result else { continue }
      throw HarnessError.agentEnded(server.settings.name, "\(end)", output: FileText.tail(server.log))
    }
  }

  /// Sends one request and waits for the response; `nil` when there is none or its status is not 200.
  func ask(_ index: Int, _ path: String, within limit: Interval = .seconds(10)) -> [UInt8]? {
    let caller = HTTPCaller(to: servers[index].settings.httpAddress)
    caller.send("GET", path)
    let end = MonotonicClock.now() + limit
    while MonotonicClock.now() < end {
      switch caller.advance() {
      case .answered(let answer): return answer.status == 200 ? answer.body : nil
      case .failed: return nil
      case .waiting:
        var pollEntry = pollfd(fd: caller.descriptor, events: caller.awaitedEvents, revents: 0)
        unsafe poll(&pollEntry, 1, 20)
      }
    }
    return nil
  }

  /// The index of the leader if all running servers agree on one.
  var leader: Int? {
    var named: Set<String> = []
    for index in servers.indices where servers[index].process != nil {
      guard let body = ask(index, "/v1/status/leader?stale", within: .seconds(1)),
        let text = try? JSON(parsing: body).text, !text.isEmpty
      else { return nil }
      named.insert(text)
    }
    guard named.count == 1 else { return nil }
    return servers.firstIndex { "\($0.settings.rpcAddress)" == named.first && $0.process != nil }
  }

  func awaitLeader() throws -> Int {
    let end = MonotonicClock.now() + Self.stepTimeout
    while MonotonicClock.now() < end {
      try check()
      if let leader { return leader }
      usleep(10_000)
    }
    throw HarnessError.timedOut("no leader on which all servers agree")
  }
}

/// Returns the program given with `-agent`, or the nomadd next to this program.
func agentProgram(_ flags: Flags) throws -> String {
  if flags.isGiven("agent") { return flags.string("agent") }
  guard let path = neighbouringAgent() else {
    throw FlagError.misuse("there is no nomadd next to this program; set the agent with -agent")
  }
  return path
}

/// The path of the nomadd in this program's directory, if there is one.
func neighbouringAgent() -> String? {
  var bytes = [CChar](repeating: 0, count: Int(PATH_MAX) + 1)
  guard unsafe readlink("/proc/self/exe", &bytes, Int(PATH_MAX)) > 0 else { return nil }
  let directory = bytes.prefix(upTo: bytes.lastIndex(of: CChar(UInt8(ascii: "/"))) ?? 0)
  let path = String(decoding: directory.map(UInt8.init(bitPattern:)), as: UTF8.self) + "/nomadd"
  return unsafe access(path, X_OK) == 0 ? path : nil
}
