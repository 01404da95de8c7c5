import Agent
import Base
import Client
import HTTP
import Lanes
import Raft
import Region
import Server
import State
import Wire

/// One agent: its machine while it runs, and what outlives it.
public final class VirtualAgent {
  public let number: Int
  public internal(set) var plan: AgentPlan
  /// The Consul that the agent uses from its next start on.
  public var consul: VirtualConsul?
  /// Answers each lookup of servers in place of the plan, after `delay`.
  public var joinSource: (() -> (addresses: [SocketAddress], failure: String?, delay: Interval))?
  /// ID of the server, generated at its first start.
  public internal(set) var serverID: String
  /// Nil while it is not running.
  var process: VirtualProcess?
  public var server: ServerView? { process?.machine.server.map { ServerView($0) } }
  public var client: ClientMachine? {
    _read {
      if let process { yield process.machine.client } else { yield nil }
    }
  }
  public var isRunning: Bool { process != nil || command != nil }
  /// Where commands run on this agent's machine; nil before the first one.
  var terminal: VirtualAgent?
  /// On a terminal: the command that runs.
  var command: VirtualCommand?
  /// Nil unless `nomadd init` or `nomadd join` has set the machine up.
  var credentials: VirtualCredentials?
  /// Incremented at each start; events of an earlier run are ignored.
  public internal(set) var life = 0
  /// The last `life` that an ordered reboot has ended. What it had yet to send is gone with its kernel.
  var lifeEndedByReboot: Int?
  /// No process, and no kernel to notify peers.
  public internal(set) var isWithoutPower = false
  /// The fatal error the agent exited with.
  public internal(set) var fatal: String?
  /// Set when a graceful leave has completed.
  public internal(set) var hasLeft: Bool?
  public internal(set) var answers: [LocalCallID: Result<[UInt8], RPCErrorMessage>] = [:]

  /// Takes the parts of replies.
  var partHandler: (LocalCallID, [UInt8]) -> Void = { _, _ in }
  var answerHandlers: [LocalCallID: (Result<[UInt8], RPCErrorMessage>) -> Void] = [:]
  /// HTTP API responses, by request.
  public internal(set) var responses: [VirtualRequest: HTTPResponse] = [:]

  let disk = VirtualDisk()
  /// How often its machine has lost power or was shut down.
  var reboots = 0
  var bootID: String { "boot \(reboots)" }
  /// The tasks that run on its machine. They outlive the agent, but not a power cut.
  var tasks: Set<TaskID> = []
  /// Carries out starts and stops, with faults; nil: they always succeed.
  var runner: VirtualRunner?
  /// Gets the calls to the CSI plugins on its machine.
  var plugin: ((CSIDirective) -> Void)?
  /// Answer the leader's calls, from the four that follow. A terminal has none of them.
  var handlers = NodeHandlers()
  var volumes: VirtualVolumes?
  var blobs: VirtualBlobs?
  var images: VirtualImages?
  var system: VirtualSystem?
  /// When the work on volumes and blobs that has begun will be done.
  var filesBusyUntil = Instant.start
  /// When the host's link has sent what it was given.
  var linkFreeAt = Instant.start
  /// Serves the files of allocations, if a scenario has any.
  var files: ((FileDirective) -> Void)?
  /// The bytes of all responses to callers.
  var respondedBytes = 0
  var streams: [ConnectionID: VirtualStream.Handle] = [:]
  /// Stopped, as by SIGSTOP or a CPU-starved host.
  var frozenUntil: Instant?
  var wakeAt: Instant?
  var lastWake = Instant.start
  var wakesAtOnce = 0
  var callers: [ConnectionID: VirtualCaller] = [:]
  var nextRequest: UInt64 = 1
  /// How far the wall clock is off.
  var clockSkew = Interval.zero
  /// No write to Raft's store completes before this time.
  var diskHangsUntil = Instant.start
  /// No access to the backup directory returns before this time.
  var backupsHangUntil = Instant.start
  /// How many pieces of work the thread pool has not completed.
  var busyThreads: Int { process?.pool.count ?? 0 }
  /// Until this time, only packets that fit `Simulation.smallPacketBytes` leave this machine.
  var dropsLargePacketsUntil = Instant.start
  /// Until this time, only packets that fit `Simulation.smallPacketBytes` reach this machine.
  var missesLargePacketsUntil = Instant.start
  /// A firewall drops what arrives at its ports, while the connections that it opens itself work.
  public var dropsIncoming: Bool = false
  var diskLatency = (Interval.microseconds(100), Interval.milliseconds(4))

  init(number: Int, plan: AgentPlan, random: inout RandomSource) {
    self.number = number
    self.plan = plan
    serverID = random.uuid()
    if plan.client != nil { disk.client = ClientPersistedState(nodeID: random.uuid(), secretID: random.uuid()) }
  }

  /// Running as a server.
  public var isServing: Bool { isRunning && plan.server != nil }
  var hasEnded: Bool { fatal != nil || hasLeft != nil }

  /// The results of `Simulation.join`.
  public func joinAnswer(_ request: VirtualRequest) -> (joined: Int, failures: [String])? {
    guard let response = responses[request], let json = try? JSONValue(parsing: response.body) else { return nil }
    let error = json["error"]?.string ?? ""
    return (Int(json["num_joined"]?.integer ?? 0), error.isEmpty ? [] : [error])
  }

  /// How many tasks run on its machine.
  public var taskCount: Int { tasks.count }

  /// Node ID of the client.
  public var nodeID: String { disk.client?.nodeID ?? "" }

  /// The first configuration as this server has it on disk, if it has any log.
  public var hasRaftState: Bool { disk.hardState.term > 0 || !disk.entries.isEmpty }
}

/// The machine of a running agent, stored separately so that inspecting it copies nothing.
final class VirtualProcess {
  var machine: AgentMachine
  var pool = LaneQueue<LongWork>()

  init(_ machine: AgentMachine) { self.machine = machine }
}

/// A copy of what scenarios inspect in a server, which cannot be copied itself.
public struct ServerView {
  public let configuration: ServerConfiguration
  public let region: RegionMachine
  public let state: StateStore
  public var appliedIndex: LogIndex { LogIndex(state.lastIndex) }

  init(_ server: ServerMachine) {
    configuration = server.configuration
    region = server.region
    state = server.state
  }
}

extension VirtualAgent {
  var tableSizes: [(name: String, count: Int)] { process?.machine.server?.tableSizes ?? [] }

  public func hasSession(of node: NodeID) -> Bool { process?.machine.server?.hasSession(of: node) ?? false }
}
