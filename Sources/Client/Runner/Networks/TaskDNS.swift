import Base
import Client
import Discovery
import Glibc
import HTTP
import Reactor
import Workload

/// Makes the client the name server of the tasks that have not chosen another.
public final class TaskDNS {
  /// The subcommand that answers tasks while the agent is down. Its argument is `statePath`.
  public static let standbyCommand = "dns-standby"

  /// Starts the client's listeners in a network (nil means the host's), and returns the address of its DNS server
  /// there, or nil if tasks should not use it. The closure itself is nil if the client has no listeners for tasks.
  public var listen: ((TaskNetwork?) throws(TaskFailure) -> IPAddress?)?
  /// Whether to keep a standby process, which answers the tasks' queries while the agent is down.
  public var usesStandby = false
  /// The file in which the agent leaves its state for the standby process and for its own next run.
  public let statePath: String
  var warn: (String) -> Void = { _ in }

  private static let errorsSuffix = "-errors"

  private let loop: Loop
  private let directory: String
  var networks: NetworkSettings
  private var bridge: TaskNetwork? { TaskNetwork(subnet: networks.bridgeSubnet) }
  private let standby: StandbyProcess
  private var tasks: Set<TaskID> = []
  /// The networks whose firewall rules are being checked.
  private var checking: Set<TaskNetwork> = []
  private var nextFirewallCheck = Instant.start

  init(_ settings: RunnerSettings, on loop: Loop) {
    self.loop = loop
    directory = settings.records
    statePath = settings.records + "/discovery"
    networks = settings.network
    standby = StandbyProcess(Self.standbyCommand, [statePath], settings, on: loop)
  }

  /// Whether tasks run that may need names while the agent is down.
  public var hasTasks: Bool { !tasks.isEmpty }

  /// In the standby process, blocks until the agent has gone. Returns its sockets, or nil if told to exit.
  public static func awaitTakeover() -> SocketHandover.Sockets? {
    let (sockets, hasEnded) = SocketHandover.receive(over: STDOUT_FILENO)
    return hasEnded ? sockets : nil
  }

  /// In the standby process, which has no log, opens the file whose lines the next agent logs. Returns -1 on failure.
  public static func openStandbyErrors(statePath: String) -> Int32 {
    unsafe open(statePath + errorsSuffix, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
  }

  /// Ends the standby process of the previous agent, and returns its UDP sockets, which the caller must close.
  public func stopPreviousStandby() -> SocketHandover.Sockets {
    let connection = SocketHandover.connect(in: directory)
    standby.stopPrevious()
    for line in FileBytes.read(statePath + Self.errorsSuffix)?.split(separator: "\n") ?? [] {
      warn("while the agent was down, the tasks' name server \(line)")
    }
    unsafe unlink(statePath + Self.errorsSuffix)
    guard let connection else { return [:] }
    defer { Glibc.close(connection) }
    return SocketHandover.receive(over: connection).sockets
  }

  /// Starts the standby process for tasks that the agent has not recovered.
  public func startStandby() { standby.start() }

  /// Lets the standby process take these UDP sockets over. They must stay open until `close`.
  public func share(_ sockets: SocketHandover.Sockets) {
    for (address, descriptor) in sockets { standby.share(descriptor, at: address) }
  }

  /// With `isNeeded`, the standby process takes over now.
  public func close(isNeeded: Bool) {
    usesStandby = false
    standby.release(isNeeded: isNeeded)
  }

  func add(_ task: TaskSpecification) {
    guard usesStandby, task.driver != "raw_exec" else { return }
    tasks.insert(task.id)
    standby.start()
  }

  func remove(_ id: TaskID) {
    if tasks.remove(id) != nil, tasks.isEmpty { standby.release(isNeeded: false) }
  }

  /// The `resolv.conf` of a task in its group's network or the host's; nil if the client is not its name server.
  /// `warn` gets the text of a task event.
  func file(for task: TaskSpecification, warn: (String) -> Void) -> TaskSpecification.File? {
    guard let group = task.network else { return file(for: task, in: nil, warn: warn) }
    guard let bridge, IPAddress(group.address).map(bridge.subnet.contains) == true else { return nil }
    return file(for: task, in: bridge, warn: warn)
  }

  /// Finds the `resolv.conf` of a container. This also makes the client listen on the engine's default bridge, even if
  /// the container is in another network, because jobs look for Consul at that address.
  func findFile(
    for request: ContainerRequest, _ engine: DockerEngine, warn: @escaping (String) -> Void,
    completion: @escaping (TaskSpecification.File?) -> Void
  ) {
    // The networks of a rootless engine are in a namespace of their own.
    guard listen != nil, getuid() == 0, !engine.socket.hasPrefix("/run/user/") else { return completion(nil) }
    engine.sendRequest("GET", "/networks/\(request.engine.defaultNetwork)") { [self] result in
      let task = request.specification
      let network = (result.json?["IPAM"]?["Config"]?.array ?? []).compactMap { range in
        TaskNetwork(subnet: range["Subnet"]?.string ?? "", gateway: range["Gateway"]?.string)
      }.first
      var problem = network == nil ? Self.warning("the engine did not report the subnet of its bridge") : nil
      let onBridge = network.flatMap { network in file(for: task, in: network) { text in problem = text } }
      guard request.acceptsClientResolver else { return completion(nil) }
      if request.groupNetwork != nil { return completion(file(for: task, warn: warn)) }
      if task.privateAddress != nil, let subnet = networks.privateSubnet {
        return completion(file(for: task, in: TaskNetwork(subnet: subnet.containers), warn: warn))
      }
      switch request.config.texts["network_mode"] ?? "" {
      case "host": completion(file(for: task, in: nil, warn: warn))
      case "", "default", "bridge":
        if let problem { warn(problem) }
        completion(onBridge)
      // In a user-defined network, the engine's own name server must stay, because it resolves container names.
      default: completion(nil)
      }
    }
  }

  private func file(for task: TaskSpecification, in network: TaskNetwork?, warn: (String) -> Void)
    -> TaskSpecification.File?
  {
    do throws(TaskFailure) {
      guard let listen, let address = try listen(network) else { return nil }
      if let network { openFirewall(to: network) }
      let host = HostResolver.read(HostResolver.path)
      let text = (host ?? ResolverSettings()).taskFile(nameServer: address, job: task.namingJob)
      return TaskSpecification.File(path: TaskSpecification.resolverPath, bytes: Array(text.utf8))
    } catch {
      warn(Self.warning(error.text))
      return nil
    }
  }

  private static func warning(_ reason: String) -> String { "The task cannot look up services by name: \(reason)" }

  /// Admits the queries of running tasks again, at most every ten seconds, since a firewall may be switched on later.
  public func checkFirewall(for served: [TaskNetwork]) {
    guard hasTasks, networks.privateSubnet == nil, nextFirewallCheck <= loop.now else { return }
    nextFirewallCheck = loop.now + .seconds(10)
    for network in served { openFirewall(to: network) }
  }

  /// Admits DNS queries from `network`, because a firewall such as ufw drops what a bridge sends to the host.
  private func openFirewall(to network: TaskNetwork) {
    guard networks.privateSubnet?.contains(network.gateway) != true, checking.insert(network).inserted else { return }
    loop.submitWork(in: .host) { () -> String? in
      let rules = String(decoding: ProgramCall(["iptables", "-w", "-S", "INPUT"]).output, as: UTF8.self)
      let words = rules.split(whereSeparator: \.isWhitespace)
      guard words.contains("DROP") || words.contains("REJECT") else { return nil }
      for transport in ["udp", "tcp"] {
        let rule = "INPUT -s \(network.subnet) -d \(network.gateway) -p \(transport) --dport 53 -j ACCEPT"
        guard !ProgramCall("iptables -w -C \(rule)".fields(separatedBy: " ")).isSuccess else { continue }
        let insertion = ProgramCall("iptables -w -I \(rule)".fields(separatedBy: " "))
        guard insertion.isSuccess else { return insertion.errors }
      }
      return nil
    } completion: { [self] failure in
      checking.remove(network)
      if let failure { warn("cannot let \(network.subnet) through the firewall to the client's DNS: \(failure)") }
    }
  }
}
