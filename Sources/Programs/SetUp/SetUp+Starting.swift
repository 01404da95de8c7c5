import Base
import Configuration
import Daemon
import Glibc
import Reactor

/// Pausing the agent while its files change, and starting it.
extension SetUp {
  /// How long an agent may take to pause or resume. It polls the lock every three seconds, and may be in a write.
  private static let pauseOrResumeTimeout = Interval.seconds(30)
  /// How long to wait for the agent to appear in the cluster. A new server is added within seconds, but a server that
  /// has moved only after its old address has timed out.
  private static let confirmationTimeout = Interval.seconds(90)

  /// Whether an agent holds the lock on the data directory.
  func isAgentRunning() throws(StartFailure) -> Bool {
    try configuration().dataDirectory.map(DataDirectory.isInUse) ?? false
  }

  /// Waits until no agent runs on the data directory, and keeps agents from starting until `start` is called.
  mutating func pauseAgent() throws {
    guard lock == nil, let path = SetUpLock.path(for: try configuration()) else { return }
    try prepareDataDirectory()
    hasPausedAgent = try isAgentRunning()
    lock = try SetUpLock(path, owner: writer().service)
    guard try waitUntil(within: Self.pauseOrResumeTimeout, { try !isAgentRunning() }) else {
      throw StartFailure(
        sentence:
          "the agent that runs on \(path.parentDirectory) has not stopped; stop it, and run this command again")
    }
  }

  /// Whether `start` will call `confirm`. It cannot if it starts no agent, or becomes the agent itself.
  func confirmsStart() throws -> Bool {
    try hasPausedAgent || !flags.bool("no-start") && (usesService || isAgentRunning())
  }

  /// Starts the agent, and prints the text. In the foreground this returns when the agent ends. Otherwise the text is
  /// printed only after `confirm` has seen the running agent succeed.
  ///
  /// With `hidingArguments`, the process is re-executed so that the agent's command line does not show the join token.
  mutating func start(announcing text: String, hidingArguments: Bool, confirm: (SetUp) throws -> Void) throws -> Int32 {
    // Releasing the lock lets a paused agent start again.
    lock = nil
    let given = try configuration()
    if hasPausedAgent, !usesService, try !waitUntil(within: Self.pauseOrResumeTimeout, { try isAgentRunning() }) {
      throw StartFailure(
        sentence: "the files are written, but the agent that was running has not started again; its log says why. "
          + "Start it with: nomadd --config \(directory.path)")
    }
    let closingLine: String
    if flags.bool("no-start"), !hasPausedAgent {
      closingLine = "Start the agent with: nomadd --config \(directory.path)"
    } else if usesService {
      try PackagedService(runsTasks: given.isClient).start(restarting: hasChanged && !hasPausedAgent)
      // To systemd a paused agent has never stopped, so `systemctl start` has not waited for it.
      if hasPausedAgent, try !waitUntil(within: Self.pauseOrResumeTimeout, { try isAgentRunning() }) {
        throw StartFailure(
          sentence: "the files are written, but the agent has not started again; `journalctl -u nomadd` says "
            + "why, and this command can be repeated")
      }
      try confirm(self)
      closingLine = "The service nomadd is running, and starts with the host."
    } else if try hasPausedAgent || isAgentRunning() {
      try confirm(self)
      closingLine = hasPausedAgent ? "The agent has started again with these files." : "The agent is already running."
    } else if hidingArguments {
      commandLock?.unlock()
      printText(text, to: STDOUT_FILENO)
      throw replaceProcess(arguments: [CommandLine.arguments[0]] + directory.agentArguments)
    } else {
      commandLock?.unlock()
      return runAgent(arguments: directory.agentArguments, announcing: text)
    }
    if !isQuiet { try printResult(text + "==> " + closingLine) }
    return 0
  }

  /// Waits until `absence` gives no reason why the agent is not in the cluster, and throws on timeout.
  func awaitMembership(absence: () throws -> String?) throws {
    var reason: String?
    _ = try waitUntil(within: Self.confirmationTimeout) {
      reason = try absence()
      return reason == nil
    }
    guard let reason else { return }
    let given = try configuration()
    let needs =
      given.isServer
      ? "Servers need ports 4647 and 4648 open between them, and unique names. The others dial this one at "
        + "\(given.advertise.serf.host), which --advertise changes"
      : "A client needs access to port 4647 on the servers, and the node secret that it registered with"
    throw StartFailure(
      sentence: "the files are written, but after \(Int(Self.confirmationTimeout.seconds)) s the agent is not in the "
        + "cluster; its log says why. \(needs). This command can be repeated\n\(reason)")
  }
}

/// Polls the condition. False if it did not hold in time.
func waitUntil(within time: Interval, _ condition: () throws -> Bool) rethrows -> Bool {
  let end = Loop.monotonicNow() + time
  while try !condition() {
    guard Loop.monotonicNow() < end else { return false }
    usleep(100_000)
  }
  return true
}
