import APIClient
import Base
import Configuration
import Crypto
import Daemon
import Durable
import Glibc
import Joining
import Reactor
import Runner

/// Gets a client its certificate with the token that follows from a secret, however long its servers take to start.
///
/// A host that has a key keeps it, so that a ban still holds. Only a copy takes a new one, after a server has confirmed
/// that the copied key is not banned.
struct ClientEnrolment {
  let directory: SetUpDirectory
  let given: AgentConfiguration
  /// The host as `SecretPlan.verdict` has seen it.
  let found: HostState
  let token: JoinToken

  /// The pause between rounds is a tenth of the time waited so far. Its upper bound keeps the unit's watchdog fed.
  private static let pauses: ClosedRange<Interval> = .milliseconds(5) ... .seconds(10)

  /// Returns true when the host is set up, by this or by `nomadd join`, and false if a copy goes on with the key that
  /// it has. Throws if a server refuses any other host for good.
  func run() throws -> Bool {
    let saved: [JoinEntry] = found.client?.savedServers.map { .endpoint(.address($0)) } ?? []
    let entries: [JoinEntry] = given.servers.map(JoinEntry.endpoint) + given.clientJoin.entries + saved
    let isCopy: Bool = found.client?.isCopy == true
    guard !entries.isEmpty else {
      if isCopy { return keepCopiedKey(because: "it knows no server") }
      throw StartFailure(sentence: "a client with a secret must know where a server is; set servers, or pass --servers")
    }
    // A lookup would start the process's thread pool, with fewer threads than the agent needs afterwards.
    let loop = try Loop()
    loop.startPool()
    loop.shutDown()
    let start: Instant = Loop.monotonicNow()
    var notifier = ServiceNotifier(environment: ProcessEnvironment.systemdVariables, at: start)
    // A damaged key is of no use to anybody.
    let former: PrivateKey? = found.isComplete ? try? SmallFile(directory.key).decoded(PrivateKey.init(pem:)) : nil
    let key: PrivateKey = try former.flatMap { isCopy ? nil : $0 } ?? .generate()
    var reported: Set<String> = []
    let waitingFile: WaitingFile? = .init(in: directory.path)
    while !hasJoined {
      let addresses = try discoverAddresses(of: entries) { $0 }
      var failures: [String] = addresses.failures
      var isMistaken: Bool = false
      for server in addresses.addresses.prefix(JoinToken.addressesMax) {
        try notifier?.handleTimeout(at: Loop.monotonicNow())
        let queries = JoinQueries(servers: [server], given: given, region: given.region)
        var dialer: JoinDialer = try queries.sendRequest(.token(token), key: former ?? key, retryTimeout: .zero)
        if isCopy, case .success = dialer.outcome {
          dialer = try queries.sendRequest(.token(token), key: key, retryTimeout: .zero)
        }
        if isCopy, dialer.isRefused, case .failure(let failure) = dialer.outcome {
          return keepCopiedKey(because: failure.description)
        }
        guard case .failure(let failure) = dialer.outcome, !dialer.isRefused else {
          try install(dialer.admission(for: key), queries)
          return true
        }
        failures += failure.description.split(separator: "\n").map(String.init)
        isMistaken = isMistaken || dialer.hasMetUntrustedPeer || dialer.hasMetServer && !dialer.hasSentRequest
      }
      // Tasks must not stay unsupervised for the sake of a key.
      if isCopy, found.client?.hasAllocations == true, found.client?.rejection == nil {
        return keepCopiedKey(because: failures.joined(separator: "; "))
      }
      // The mistake may be the server's, so the client keeps asking.
      let heading: String = isMistaken ? "This client cannot join" : "Waiting for a server that admits this client"
      for failure in failures where reported.count < 256 && reported.insert(failure).inserted {
        printNote("\(heading): \(failure)")
      }
      waitingFile?.say(heading, failures)
      // A service that is not ready would hold up the boot, and be restarted after a while.
      try notifier?.ready(status: "\(heading): \(failures.joined(separator: "; "))")
      try notifier?.handleTimeout(at: Loop.monotonicNow())
      let least: Interval = entries.contains(where: \.isDiscovered) ? .seconds(2) : Self.pauses.lowerBound
      let pause: Interval = min(max((Loop.monotonicNow() - start) / 10, least), Self.pauses.upperBound)
      usleep(UInt32(pause.nanoseconds / 1000))
    }
    return true
  }

  /// Whether `nomadd join` has set the host up meanwhile.
  private var hasJoined: Bool {
    directory.isComplete && (!found.isComplete || directory.credentials?.certificate != found.credentials?.certificate)
  }

  private func keepCopiedKey(because reason: String) -> Bool {
    printText("Warning: this host keeps the key of another host until its next start: \(reason)", to: STDERR_FILENO)
    return false
  }

  private func install(_ received: ReceivedGrant, _ queries: JoinQueries) throws {
    var setUp = try SetUp(directory, as: .client, usesService: false)
    try setUp.checkForServerSecrets()
    try setUp.checkBeforeChanging()
    let host = try HostState(reading: setUp)
    let refusal: String = received.grant.details.newNodeRefusal
    if !refusal.isEmpty, host.client?.identity == nil, PrivateHost.unavailableReason == nil {
      throw StartFailure(sentence: refusal)
    }
    let answers = JoinAnswers(admitted: received)
    try setUp.adoptAddress(answers, queries)
    for step in try SecretPlan.steps(for: host, granted: answers) { try setUp.perform(step) }
  }
}
