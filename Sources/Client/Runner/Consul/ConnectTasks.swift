import Base
import Client
import Glibc
import JSON
import Reactor
import Workload

/// Gives the tasks of Consul Connect what they need: a socket that leads to Consul, and Envoy's bootstrap or Consul's
/// certificates.
final class ConnectTasks {
  typealias Completion = (Result<[TaskSpecification.File], TaskFailure>) -> Void

  private struct Socket: Hashable {
    let allocation: AllocationID
    let port: ConnectSetup.Port
  }

  private let loop: Loop
  private let runner: RunnerSettings
  private let agent: ConsulAgent
  private var consul: ConsulSettings { agent.settings }
  private var grpcAddress: EndpointAddress? { consul.grpcAddress(defaultPort: agent.grpcPort) }
  /// Each relay stays while one of its tasks runs.
  private var relays: [Socket: (relay: SocketRelay, tasks: Set<TaskID>)] = [:]
  private var bootstraps: [TaskID: (run: ProgramRun, output: PipeEndpoint)] = [:]
  private var count = 0

  private static let bootstrapBytesMax = 512 << 10
  private static let bootstrapTimeout = Interval.minutes(1)

  init(_ runner: RunnerSettings, _ agent: ConsulAgent, on loop: Loop) {
    self.loop = loop
    self.runner = runner
    self.agent = agent
  }

  /// Makes the files that the task needs to start. `completion` may be called at once, and is not after `release`.
  func prepare(_ setup: ConnectSetup, for id: TaskID, completion: @escaping Completion) {
    do throws(TaskFailure) {
      if let proxy = setup.proxy { return try bootstrap(proxy, setup, for: id, completion) }
      var files: [TaskSpecification.File] = []
      for (path, source) in setup.sharedFiles {
        guard let bytes = FileBytes.readAll(source, maximum: Self.bootstrapBytesMax) else {
          throw TaskFailure(.setup, "cannot read \(source), which consul.share_ssl gives to the task").blamingHost
        }
        files.append(.init(path: path, bytes: bytes))
      }
      completion(.success(files))
    } catch {
      completion(.failure(error))
    }
  }

  /// Opens the task's socket, unless it needs none or another task of its allocation has done so.
  func openSocket(_ setup: ConnectSetup, for id: TaskID) throws(TaskFailure) {
    guard let port = setup.relayedPort else { return }
    let socket = Socket(allocation: id.allocation, port: port)
    if relays[socket]?.tasks.insert(id) != nil { return }
    let descriptor = try TaskDirectory(runner.allocations, id).listen(at: "../" + port.socketPath)
    let relay = try SocketRelay(adopting: descriptor, on: loop) { [unowned self] in
      port == .http ? consul.address : grpcAddress
    }
    relays[socket] = (relay, [id])
  }

  /// Call it when the task has ended, or will not start.
  func release(_ id: TaskID) {
    if let (run, output) = bootstraps.removeValue(forKey: id) {
      run.cancel()
      output.close()
    }
    for socket in ConnectSetup.Port.allCases.map({ Socket(allocation: id.allocation, port: $0) }) {
      relays[socket]?.tasks.remove(id)
      if relays[socket]?.tasks.isEmpty == true { relays.removeValue(forKey: socket)?.relay.close() }
    }
  }

  func close() {
    for id in Array(bootstraps.keys) + relays.values.flatMap(\.tasks) { release(id) }
  }

  /// Runs `consul connect envoy -bootstrap`. It copies its token into a file that the task reads, so it never gets the
  /// agent's. The service's token is passed in the environment, where other users of the host cannot see it.
  private func bootstrap(
    _ proxy: ConnectSetup.Proxy, _ setup: ConnectSetup, for id: TaskID, _ done: @escaping Completion
  )
    throws(TaskFailure)
  {
    guard let grpcAddress else {
      throw TaskFailure(.setup, "Consul's gRPC has no address; set its ports.grpc, or consul.grpc_address").blamingHost
    }
    let direct = grpcAddress.port == nil ? "unix://" + grpcAddress.host : grpcAddress.authority
    let grpc = setup.relayedPort.map { "unix://" + $0.socketPath } ?? direct
    let arguments = proxy.arguments(grpcAddress: grpc, httpAddress: consul.addressText)
    var environment = consul.commandEnvironment
    for (name, value) in proxy.variables { environment[name] = value }
    let shown = JSONValue.array(environment.map { .string("\($0.name)=\($0.value)") })
    environment["PATH"] = unsafe getenv("PATH").map { unsafe String(cString: $0) }
    if !consul.credentials.isEmpty { environment["CONSUL_HTTP_AUTH"] = consul.credentials }
    environment["CONSUL_HTTP_TOKEN"] = setup.token
    guard let (reader, writer) = HostSystem.makePipe() else { throw TaskDirectory.failure("create a pipe") }
    var bytes: [UInt8] = []
    let output = PipeEndpoint(on: loop) {
      bytes += $0.prefix(Self.bootstrapBytesMax - bytes.count)
    } ended: { _ in
    }
    _ = output.adopt(reader)
    defer { if bootstraps[id] == nil { output.close() } }
    count += 1
    // `HookRunner` kills the programs of such records when the agent starts.
    let record = "\(runner.records)/\(id.allocation).\(getpid()).envoy\(count).hook"
    let command = ProcessCommand(program: "consul", arguments: arguments, directory: ".", environment: environment)
    let run = try ProgramRun(
      command, output: writer, within: Self.bootstrapTimeout, record: record, runner.supervisor, on: loop
    ) { [unowned self] result, errors in
      bootstraps[id] = nil
      output.readRest()
      output.close()
      guard result == .success(0), EndpointRequest.json(bytes) != nil else {
        return done(.failure(Self.failure(result, errors, hasToken: setup.token != nil)))
      }
      done(
        .success([
          .init(path: "secrets/envoy_bootstrap.json", bytes: bytes),
          .init(path: "secrets/.envoy_bootstrap.cmd", bytes: Array((arguments.joined(separator: " ") + "\n").utf8)),
          .init(path: "secrets/.envoy_bootstrap.env", bytes: shown.serialized),
        ]))
    }
    bootstraps[id] = (run, output)
  }

  /// The task's restart policy decides whether the command is run again.
  private static func failure(_ result: Result<Int, TaskFailure>, _ errors: String, hasToken: Bool) -> TaskFailure {
    let reason =
      switch result {
      case .failure(let failure): failure.text
      case .success(0): "it printed no JSON"
      case .success(-1): "it has not finished within \(GoDuration.text(bootstrapTimeout))"
      case .success(127): "there is no `consul` in the agent's PATH; install it on this node"
      case .success(let code):
        (errors.isEmpty ? "exit status \(code)" : errors)
          + (hasToken ? "" : "; if Consul has ACLs, set consul.service_identity on the servers and run the job again")
      }
    let failure = TaskFailure(.setup, "`consul connect envoy -bootstrap` has failed: \(reason)", isFinal: false)
    return result == .success(127) ? failure.blamingHost : failure
  }
}
