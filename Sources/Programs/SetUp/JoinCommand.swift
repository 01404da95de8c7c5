import Base
import Configuration
import Daemon
import Diagnostics
import Flags
import Joining
import Runner
import Workload

/// `nomadd join`: reads the host, asks the cluster (`JoinInquiry`), performs the steps of `JoinPlan`, starts the agent,
/// and waits until the cluster sees it.
struct JoinCommand {
  private let token: JoinToken
  private var setUp: SetUp
  /// Whether this run has redeemed the token for the host's current key, so no other host has that key.
  private var hasNewKey = false

  /// The servers have rejected the started agent, because its node ID belongs to another host or has a newer secret.
  private struct RejectedNode: Error, CustomStringConvertible {
    let description = "the servers refuse this host's node; the agent's log says why"
  }

  init(_ flags: Flags) throws {
    guard flags.arguments.count == 1 else {
      throw FlagError.misuse(
        "name one token, quoted if it has spaces; `nomadd join-token client` on a server prints one")
    }
    token = try JoinToken(argument: flags.arguments[0], adding: flags.strings("retry-join"))
    setUp = try SetUp(flags, as: token.terms.role)
    if token.terms.role == .client {
      guard try !setUp.configuration().isServer else {
        throw StartFailure(
          sentence: "the token is for a client, but this host is configured as a server; get a token with `nomadd "
            + "join-token server`, or remove --server, and the server block in \(setUp.directory.options)")
      }
      try setUp.checkForServerSecrets()
    }
    try setUp.checkBeforeChanging()
  }

  /// Returns the exit status.
  mutating func run() throws -> Int32 {
    try setUp.printHostFlaws()
    do { return try attempt() } catch is RejectedNode {
      // The client's state now records the rejection, so the second plan sets the node aside.
      setUp.commandLock?.unlock()
      setUp = try SetUp(setUp.flags, as: token.terms.role)
      return try attempt()
    }
  }

  private mutating func attempt() throws -> Int32 {
    try setUp.keepEntries(of: token)
    var host = try HostState(reading: setUp)
    if hasNewKey { host.client?.mayShareKey = false }
    // A region that an earlier run has saved does not count as chosen by the operator for this run.
    let namesRegion =
      try host.isRegionGiven || setUp.configuration(without: ["region"]).region != AgentConfiguration().region
    let servers = try token.servers()
    let given = try setUp.configuration()
    let queries = JoinQueries(servers: servers, given: given, region: namesRegion ? host.region : nil)
    let notice = try notice("an answer from \(servers.prefix(5).map(\.description).joined(separator: " or "))", servers)
    defer { notice.cancel() }
    switch try JoinInquiry(token: token, state: host, queries: queries).run(on: &setUp) {
    case .unconfirmed(let failure):
      notice.cancel()
      return try startUnconfirmed(host, failure)
    case .answered(let answers):
      // A node that has run before may have its subnet, and one outside the network needs none.
      let refusal = answers.received.grant.details.newNodeRefusal
      if !refusal.isEmpty, given.isClient, host.client?.identity == nil, PrivateHost.unavailableReason == nil {
        throw StartFailure(sentence: refusal + ". Then repeat this command; the token stays valid for that")
      }
      if let sentence = HostFlaw.sentence(onClockOffset: answers.clockOffset) { printNote("Note: " + sentence) }
      try setUp.adoptAddress(answers, queries)
      notice.cancel()
      for step in try JoinPlan.steps(host, answers) { try setUp.perform(step) }
      hasNewKey = answers.received.key != host.credentials?.key
      return try start(answers, queries)
    }
  }

  private mutating func start(_ answers: JoinAnswers, _ queries: JoinQueries) throws -> Int32 {
    let role = token.terms.role
    let details = answers.received.grant.details
    let waitsForLeader = role == .client && !details.hasLeader
    // A host has joined only when the cluster has reached its agent, which this command cannot always wait for.
    let outcome = try setUp.confirmsStart() && !waitsForLeader ? "Joined" : "Admitted"
    var text =
      answers.isPresent
      ? "==> This host is in the cluster; the token was not needed.\n"
      : "==> \(outcome) as a \(role.rawValue) through \(answers.received.server); the configuration is in "
        + "\(setUp.directory.path).\n"
    text += try setUp.addressChoice()
    if waitsForLeader { text += "    The servers have no leader yet; this client registers when they have one.\n" }
    if role == .server, !details.hasLeader, !details.members.isEmpty {
      text += "    The servers had no leader when it asked; if that lasts, `nomad operator quorum` says why.\n"
    }
    let notice = try notice("the cluster to see this host's agent", [answers.received.server])
    defer { notice.cancel() }
    return try setUp.start(announcing: text, hidingArguments: true) { setUp in
      guard !waitsForLeader else { return }
      try setUp.awaitMembership {
        let host = try HostState(reading: setUp)
        guard host.client?.rejection == nil else { throw RejectedNode() }
        return try queries.absence(of: host, from: answers.received, at: setUp.now)
      }
    }
  }

  /// A firewall that drops packets looks like a slow peer, so the notice names every port that the host needs.
  private func notice(_ awaited: String, _ servers: [SocketAddress]) throws -> WaitNotice {
    let given = try setUp.configuration()
    let ports = Set(servers.map(\.port)).sorted().map { "\($0)/tcp" }.joined(separator: ", ")
    var ways = ["from this host to the servers: \(ports)"]
    if given.isServer {
      let gossip = "\(given.advertise.serf.port)/tcp, \(given.advertise.serf.port)/udp"
      ways[0] += ", " + gossip
      ways.append("from the servers to \(given.advertise.serf.host): \(given.advertise.rpc.port)/tcp, \(gossip)")
    }
    if given.isClient {
      ways.append("to and from the other clients, for a private network: \(PrivateNetwork.tunnelPort)/udp")
    }
    let opening = "Waiting for \(awaited). If this lasts, check that the hosts' and the provider's firewalls pass:"
    return WaitNotice(([opening] + ways).joined(separator: "\n    "))
  }

  /// Starts the agent although no server has confirmed that the host is still a member, since the cluster may be
  /// waiting for this agent. The missing confirmation is still reported.
  private mutating func startUnconfirmed(_ host: HostState, _ failure: JoinFailure) throws -> Int32 {
    let unconfirmed = StartFailure(
      sentence: "this host has joined before, but no server confirms that it is in the cluster; run this command "
        + "again when one answers\n\(failure)")
    guard host.isComplete, host.credentials != nil else { throw failure }
    guard try !setUp.flags.bool("no-start") && !setUp.isAgentRunning() else { throw unconfirmed }
    try setUp.saveOptions()
    try setUp.saveCommandEnvironment()
    return try setUp.start(announcing: "Warning: \(unconfirmed)", hidingArguments: true) { _ in throw unconfirmed }
  }
}
