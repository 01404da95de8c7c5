import Base
import Configuration
import Crypto
import Daemon
import Diagnostics
import Durable
import Flags
import Glibc
import Joining
import Reactor
import Wire
import Workload

extension Command {
  static let rotateAuthority = Command(
    "nomadd rotate-ca", synopsis: "Replace the CA and all certificates of a running cluster",
    help: """
      Creates a new CA, distributes it, issues a new certificate to every host, and then stops trusting the old CA. \
      The cluster works throughout. Run it on a server, as the user who set up that server.

      It first lists the hosts that will get the new CA, and asks. After a compromise, check the list: anyone with the \
      old CA's key can impersonate any host, but cannot present that host's key. Hosts that are not on the list \
      are excluded until they run `nomadd join`. All join tokens are revoked, and so is the cluster's secret. To \
      let new hosts still join unattended, give it a new one:
        nomadd secret > new.secret
        nomadd rotate-ca --secret-file new.secret

      If it is interrupted, run it again on the same server.
      """, dashes: "--",
    options: [
      directory, data,
      Option(
        "without", .strings, "<host>",
        "Exclude this host: its name, address, key or node ID, or the name of a whole region. Repeatable."),
      Option("secret-file", .string, "<file>", "Derive the new CA from this secret, which then admits new hosts."),
      Option("yes", help: "Do not ask to confirm the list of hosts."),
      Option("dry-run", help: "Only print the list."),
      Option("prepare", help: "Stop when all hosts trust both CAs, so that there is time to hand out ca.pem."),
      Option(
        "wait", .duration, "<duration>", default: "1m", "How long to wait for each host to complete a step."),
      Option("show-key", help: "Only print the key of this host, server or client, to compare it with the list."),
    ])
}

/// `nomadd rotate-ca`
func rotateAuthority(_ flags: Flags) throws {
  guard flags.arguments.isEmpty else { throw FlagError.misuse("rotate-ca takes no arguments, only options") }
  let configuration = try SetUpDirectory(flags).configuration(flags)
  guard configuration.tls.rpc, let own = try SmallFile(configuration.tls.certFile).certificate(), own.isRenewable else {
    throw StartFailure(
      sentence: "this agent has no certificate from `nomadd init` or `nomadd join`; a CA of your own is replaced by "
        + "reloading the agents with new files, as the guide to TLS describes")
  }
  if flags.bool("show-key") { return printProgress(own.publicKey.name) }
  try RotateCommand(flags, configuration, ownKey: own.publicKey).run()
}

private func printProgress(_ text: String) { printText(text, to: STDOUT_FILENO) }

/// The file handling and output of `nomadd rotate-ca`. The logic is in `RotationPreflight` and `RotationProgress`.
private struct RotateCommand {
  private let flags: Flags
  @Shared private var configuration: AgentConfiguration
  private let ownKey: PublicKey
  private let current: ClusterAuthority
  private let planFile: SmallFile
  /// The address on which this server listens for RPC.
  private let rpcBindAddress: SocketAddress

  /// The pause between two rounds of requests.
  private static let pause = Interval.milliseconds(200)

  init(_ flags: Flags, _ configuration: AgentConfiguration, ownKey: PublicKey) throws(StartFailure) {
    self.flags = flags
    self.configuration = configuration
    self.ownKey = ownKey
    let secrets = try ServerSecrets(configuration)
    guard let current = try secrets.authority() else {
      throw StartFailure(
        sentence: "\(secrets.directory) holds no CA; name the server's data_dir, or use another server")
    }
    self.current = current
    planFile = SmallFile(secrets.directory + "/ca-rotation")
    rpcBindAddress = try ResolvedAddresses(configuration).bindRPC
  }

  func run() throws {
    let stored = try planFile.read()
    var earlier = try unfinishedPlan(in: stored)
    let change = SecretRetirement(
      authority: current, directory: try SetUpDirectory(flags), configuration: configuration)
    var wanted: ClusterAuthority? = try flags.ifGiven("secret-file", flags.string).map(authority(ofSecretIn:))
    if let wanted, wanted.pin == current.pin, try earlier?.successor().key != wanted.authority.key {
      return try finishPresentSecret(wanted, change)
    }
    if earlier != nil { printProgress("==> Resuming the rotation that was started on this server.") }
    let before = earlier?.excluded ?? []
    let list = try runPreflight(excludedBefore: before)
    if let planned = try earlier?.successor().certificate,
      case let now = Loop.wallNow().unixSeconds, now < planned.notBefore || now >= planned.notAfter
    {
      printProgress("==> By this host's clock the interrupted run's CA is not valid now, so another one is made.")
      earlier = nil
    }
    var shared: RotationPlan?
    let planned = try earlier.map { ClusterAuthority(try $0.successor(), region: configuration.region) }
    if let planned, planned.isFromSecret, wanted?.pin ?? planned.pin == planned.pin {
      guard try earlier?.hasSharedKey(current: current) != true || earlier?.hasServedHost(missingFrom: list) != true
      else {
        throw StartFailure(
          sentence: "a host that is left out now may have got the CA of the interrupted run's secret; make another "
            + "secret, and name it with --secret-file")
      }
      wanted = planned
    } else if try earlier?.hasSharedKey(current: current) == true {
      printProgress(
        "==> The interrupted run's CA may have admitted hosts that are not on the list, so another CA is made.\n"
          + "    No copy of ca.pem has that one yet; --prepare leaves time to hand it out.")
      shared = earlier.take()
    } else if wanted != nil {
      earlier = nil
    }
    printProgress("==> These hosts get the new CA: servers receive its key, and clients receive a certificate.")
    printProgress(table(of: list.included))
    if !list.leftOut.isEmpty {
      printProgress("==> These hosts do not get the new CA, and will be excluded.\n" + table(of: list.leftOut))
    }
    if current.isFromSecret, wanted == nil {
      printProgress("==> This ends the cluster's secret. Without --secret-file, new hosts then need join tokens.")
    }
    guard !flags.bool("dry-run") else { return }
    try confirm()
    guard try planFile.read() == stored else {
      throw StartFailure(sentence: "another `nomadd rotate-ca` has run here meanwhile; run this command again")
    }

    // `--prepare` distributes no key, so hosts that are merely unreachable need not be excluded yet.
    let absent = flags.bool("prepare") ? [] : list.exclusions
    let named = before + flags.strings("without") + list.excludedKeys
    let endsSecret: Bool = current.isFromSecret && current.pin != wanted?.pin && !flags.bool("prepare")
    var gossipFailure: StartFailure?
    if endsSecret {
      try change.replaceFirstToken(in: Set(list.included.map(\.region)))
      if wanted == nil { gossipFailure = try change.replaceFirstGossipKey() }
    }
    var authority = current
    if let shared, !flags.bool("prepare") {
      // Hosts trust only a few CAs at once, so repeated interruptions must not pile them up.
      printProgress("==> Finishing the interrupted rotation first.")
      _ = try carryOut(shared, from: authority, for: list, named: named, absent: absent)
      authority = ClusterAuthority(try shared.successor(), region: configuration.region)
      printProgress("==> Replacing the interrupted run's CA.")
    }
    let plan = try earlier ?? RotationPlan(after: authority, to: wanted, at: Loop.wallNow())
    guard let outcome = try carryOut(plan, from: authority, for: list, named: named, absent: absent) else {
      return printProgress(
        "==> \(configuration.tls.caFile) now holds both CAs. Give it to the people and programs that have a copy, and "
          + "then run `nomadd rotate-ca` here to finish.")
    }
    try planFile.remove()
    report(outcome)
    if let gossipFailure { throw gossipFailure }
    if let wanted { return try finishSecret(wanted, change) }
    guard endsSecret else { return }
    printProgress(
      "==> The cluster's secret has no power any more, so remove it from the hosts and their user data.\n"
        + "    The management token and the gossip key that followed from it are replaced; `nomadd env` prints\n"
        + "    the new token. From now on, add hosts with `nomadd join-token` here and `nomadd join` there.")
  }

  // MARK: A new secret

  private func authority(ofSecretIn path: String) throws -> ClusterAuthority {
    let file = try SecretFile(path)
    try file.checkAccess()
    guard let authority = try file.read().authority(region: configuration.region, at: Loop.wallNow()) else {
      throw StartFailure(sentence: "\(file.path) holds a client's secret; `nomadd secret` prints one for a cluster")
    }
    guard try !ServerSecrets(configuration).hasEnded(authority.authority.certificate) else {
      throw StartFailure(sentence: "an earlier rotation has ended the secret in \(file.path); make a new one")
    }
    return authority
  }

  /// With the secret that the cluster has already, only the last step of an earlier run can be missing.
  private func finishPresentSecret(_ present: ClusterAuthority, _ change: SecretRetirement) throws {
    guard !current.isRotating, try ServerSecrets(configuration).gossipKeys != [present.firstGossipKey()] else {
      let other: String = current.isRotating ? ", or finish its rotation on the server where that was begun" : ""
      throw StartFailure(sentence: "the cluster has this secret already; make a new one with `nomadd secret`" + other)
    }
    printProgress("==> The cluster has this secret already, so the CA stays. Only its gossip key is missing.")
    if !flags.bool("dry-run"), !flags.bool("prepare") { try finishSecret(present, change) }
  }

  private func finishSecret(_ next: ClusterAuthority, _ change: SecretRetirement) throws {
    try change.useGossipKey(of: next)
    printProgress(
      "==> The new secret admits hosts now, and a former one has no power any more. Put it into the user data of new\n"
        + "    servers, and give new clients the one from `nomadd secret --client --secret-file FILE`. `nomadd env`\n"
        + "    prints the management token.")
  }

  // MARK: Steps

  /// The plan of an unfinished rotation; nil if there is none, or a later rotation has superseded it.
  private func unfinishedPlan(in stored: [UInt8]?) throws -> RotationPlan? {
    guard let bytes = stored else { return nil }
    do {
      let plan = try RotationPlan(decoding: bytes.bytes)
      return try plan.isCurrent(for: current) ? plan : nil
    } catch {
      throw StartFailure(sentence: "\(planFile.path) is damaged (\(error)); remove it to begin with another new CA")
    }
  }

  /// Queries the cluster's hosts, and returns which of them will get the new CA and which will be left out.
  private func runPreflight(excludedBefore: [String]) throws -> RotationList {
    let address =
      rpcBindAddress.host.isUnspecified ? SocketAddress(.loopback, port: rpcBindAddress.port) : rpcBindAddress
    var survey = RotationPreflight(
      current, ownAddress: address, ownKey: ownKey, excluded: flags.strings("without"), excludedBefore: excludedBefore,
      at: Loop.monotonicNow())
    while true {
      let answers = try RotationShell.sendRequests(survey.requests, after: Self.pause, from: rpcBindAddress.host)
      do throws(JoinFailure) {
        if let list = try survey.handle(answers, at: Loop.monotonicNow()) { return list }
      } catch {
        throw StartFailure(sentence: "the CA cannot be replaced now, and nothing was changed:\n\(error)")
      }
    }
  }

  private func confirm() throws(StartFailure) {
    guard !flags.bool("yes") else { return }
    printProgress(
      "==> Do you control each of these hosts? `nomadd rotate-ca --show-key` on a host prints its key.\n"
        + "    Type yes to continue:")
    guard readLine()?.filter({ !$0.isWhitespace }) == "yes" else {
      throw StartFailure(sentence: "nothing was changed; answer yes, or use --yes")
    }
  }

  /// Stores the plan, runs its steps and returns the final host list; nil if `--prepare` has stopped the rotation.
  /// Later runs exclude the hosts that `--without` or an earlier run has `named`, and those that are `absent` now.
  private func carryOut(
    _ plan: RotationPlan, from authority: ClusterAuthority, for list: RotationList, named: [String], absent: [String]
  ) throws -> RotationList? {
    var plan = plan
    plan.excluded = Set(named + absent).sorted()
    try planFile.replace(plan.packed, mode: 0o600)
    var progress = RotationProgress(
      list, from: authority, to: try plan.successor(), retryTimeout: flags.duration("wait"), at: Loop.monotonicNow())
    while let step = progress.step {
      if step != .trust, flags.bool("prepare") { return nil }
      if step == .issue, plan.recipients.isEmpty {
        plan.recipients = list.included.filter { $0.role == .server }.map(\.keyName)
        try planFile.replace(plan.packed, mode: 0o600)
      }
      let answers = try RotationShell.sendRequests(progress.requests, after: Self.pause, from: rpcBindAddress.host)
      do throws(RotationProgress.Failure) {
        try progress.handle(answers, at: Loop.monotonicNow())
      } catch {
        // A server that was left out only because it was still joining belongs on the next list.
        if case .serverJoined(let server) = error, !named.contains(server.identifier) {
          plan.excluded.removeAll { $0 == server.identifier }
          try planFile.replace(plan.packed, mode: 0o600)
        }
        throw try failure(after: error)
      }
      if progress.step != step { printProgress("==> All hosts on the list \(step.outcome).") }
    }
    return progress.list
  }

  // MARK: Output

  private func failure(after stop: RotationProgress.Failure) throws -> StartFailure {
    switch stop {
    case .superseded(let name):
      try planFile.remove()
      return StartFailure(
        sentence:
          "a later rotation has reached \(name), so this one has ended unfinished; finish that one, or if it is "
          + "not yours, run this command again")
    case .serverJoined(let server):
      return StartFailure(
        sentence: "the rotation is not finished: the server \(server.name) (\(server.address)) has joined after the "
          + "list was made, and excluding it could cost the quorum. The cluster keeps working, and the former CA is "
          + "still accepted. Run this command again here to get a new list.")
    case .stalled(let step, let machines):
      return StartFailure(
        sentence: "the rotation is not finished: these hosts were not seen to \(step.outcome).\n"
          + table(of: machines)
          + "\nThe cluster keeps working, and the former CA may still be accepted. Repair them and "
          + "run this command again here, or exclude them with --without.")
    }
  }

  private func report(_ list: RotationList) {
    let servers = list.included.count { $0.role == .server }
    printProgress(
      "==> The CA is replaced on \(servers) of the servers and \(list.included.count - servers) of the clients. All "
        + "join tokens are revoked.\n    Browsers and other programs need the new \(configuration.tls.caFile).\n    "
        + "Invitations that lack the new CA have ended; `nomad acl invite` makes new ones.\n    "
        + "Backups from before now hold the former CA, so each server that keeps backups takes a new one.")
    guard !list.leftOut.isEmpty else { return }
    printProgress("==> These hosts are excluded.\n" + table(of: list.leftOut))
    printProgress(
      "    To bring one back, run `nomadd join TOKEN` on it, with a token from `nomadd join-token server` or\n"
        + "    `nomadd join-token client` here. Its tasks are not restarted by that.")
    if configuration.server.privateNetwork != nil {
      printProgress(
        "    Their nodes stay in the private network, and reach all tasks, until you ban each key of the table:\n"
          + "      nomad var put -namespace default nomadd/banned/KEY reason=excluded")
    }
    if list.leftOut.contains(where: { $0.region != configuration.region }) {
      printProgress(
        "    A host of another region takes its token from a server of that region. If all of those are excluded,\n"
          + "    run `nomadd init --federate-with TOKEN` on one of them, with a token for a server from here, and\n"
          + "    then the `nomadd join` lines that it prints.")
    }
  }

  private func table(of machines: [RotationList.Machine]) -> String {
    let hasReasons = machines.contains { !$0.reason.isEmpty }
    let head = ["Role", "Name", "Region", "Address", "Key", hasReasons ? "Why" : ""]
    let rows =
      [head]
      + machines.map {
        [$0.role.rawValue, $0.name, $0.region, $0.address, $0.keyName.isEmpty ? "-" : $0.keyName, $0.reason]
      }
    let widths = head.indices.map { column in rows.map { $0[column].count }.max() ?? 0 }
    return rows.map { row in
      let cells = zip(row, widths).map { cell, width in cell + String(repeating: " ", count: width - cell.count) }
      var line = "    " + cells.joined(separator: "  ")
      while line.last == " " { line.removeLast() }
      return line
    }.joined(separator: "\n")
  }
}

extension RotationStep {
  /// Describes the hosts that have completed the step, as the end of "All hosts on the list …".
  fileprivate var outcome: String {
    switch self {
    case .survey: "answer"
    case .trust: "trust the new CA"
    case .issue: "use a certificate of the new CA"
    case .drop: "refuse the former CA"
    }
  }
}
