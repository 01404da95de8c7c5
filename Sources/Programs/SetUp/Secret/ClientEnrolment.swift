import Base
import Configuration
import Crypto
import Daemon
import Glibc
import Joining
import Reactor
import Runner

/// Gets a client its certificate with the token that follows from a secret, however long its servers take to start.
struct ClientEnrolment {
  let directory: SetUpDirectory
  let given: AgentConfiguration
  let token: JoinToken

  /// The pause between rounds is a tenth of the time waited so far. Its upper bound keeps the unit's watchdog fed.
  private static let pauses: ClosedRange<Interval> = .milliseconds(20) ... .seconds(10)

  /// Returns when the host is set up, by this or by `nomadd join`. Throws if a server refuses it for good.
  func run() throws {
    let entries: [JoinEntry] = given.servers.map(JoinEntry.endpoint) + given.clientJoin.entries
    guard !entries.isEmpty else {
      throw StartFailure(sentence: "a client with a secret must know where a server is; set servers, or pass --servers")
    }
    let start: Instant = Loop.monotonicNow()
    var notifier = ServiceNotifier(environment: ProcessEnvironment.systemdVariables, at: start)
    let key: PrivateKey = try .generate()
    var reported: Set<String> = []
    while !directory.isComplete {
      let found = try discoverAddresses(of: entries) { $0 }
      var failures: [String] = found.failures
      var isMistaken: Bool = false
      for server in found.addresses.prefix(JoinToken.addressesMax) {
        try notifier?.handleTimeout(at: Loop.monotonicNow())
        let queries = JoinQueries(servers: [server], given: given, region: given.region)
        let dialer: JoinDialer = try queries.sendRequest(.token(token), key: key, retryTimeout: .zero)
        guard case .failure(let failure) = dialer.outcome, !dialer.isRefused else {
          return try install(dialer.admission(for: key), queries)
        }
        failures += failure.description.split(separator: "\n").map(String.init)
        isMistaken = isMistaken || dialer.hasMetUntrustedPeer || dialer.hasMetServer && !dialer.hasSentRequest
      }
      // The mistake may be the server's, so the client keeps asking.
      let heading: String = isMistaken ? "This client cannot join" : "Waiting for a server that admits this client"
      for failure in failures where reported.count < 256 && reported.insert(failure).inserted {
        printNote("\(heading): \(failure)")
      }
      // A service that is not ready would hold up the boot, and be restarted after a while.
      try notifier?.ready(status: "\(heading): \(failures.joined(separator: "; "))")
      try notifier?.handleTimeout(at: Loop.monotonicNow())
      let least: Interval = entries.contains(where: \.isDiscovered) ? .seconds(2) : Self.pauses.lowerBound
      let pause: Interval = min(max((Loop.monotonicNow() - start) / 10, least), Self.pauses.upperBound)
      usleep(UInt32(pause.nanoseconds / 1000))
    }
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
