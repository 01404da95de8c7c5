import Agent
import Base
import Client
import Configuration
import Crypto
import Durable
import Joining
import Reactor

/// Compares a running agent with its host's secret. Only a start sets a host up, so the agent either restarts itself,
/// if that disturbs nobody, or says that it needs a restart.
extension AgentShell {
  /// The exit status by which a confined server has its unit set the host up again: `EX_TEMPFAIL` of sysexits.h.
  private static let setUpAgainStatus: Int32 = 75

  /// Runs every few seconds.
  func checkSecret() {
    guard exitStatus == nil else { return }
    // An agent without TLS only has to look whether the file is there.
    if !configuration.tls.rpc { compareSecret() }
    adoptRegionNetwork()
    enrolRefusedCopy()
  }

  /// Reads the secret again, as after a reload.
  func compareSecret() {
    var token: JoinToken?
    var needsRestart: Bool = false
    do {
      if !configuration.tls.rpc {
        needsRestart = try SecretFile.find(for: configuration).map { SmallFile.exists($0.path) } ?? false
      } else {
        token = try configuration.secretToken(at: loop.wall)
        needsRestart = try token.map(wouldSetUp) ?? false
      }
    } catch {
      agent.effects.log.logRateLimited(.warn, "agent", "cannot use the secret", ["error": "\(error)"], at: loop.now)
    }
    agent.secretCompared(token: token, needsRestart: needsRestart, at: loop.moment)
  }

  private func wouldSetUp(with token: JoinToken) throws -> Bool {
    guard let directory = SetUpDirectory(loadedBy: configuration) else { return false }
    let verdict: SecretPlan.Verdict = try SecretPlan.verdict(on: directory.host(of: configuration), pin: token.pin)
    if verdict == .unused { agent.effects.log.log(.warn, "agent", "the secret " + SecretFile.unusedReason) }
    return verdict == .setUp
  }

  private func adoptRegionNetwork() {
    guard let inquiry = agent.enrollment.networkInquiry, let range = inquiry.answer else { return }
    let text: String = inquiry.isConfirmed ? "" : range.isEmpty ? "off" : range
    do { try ServerSecrets(configuration).regionNetworkFile.replace(Array(text.utf8)) } catch {
      return agent.effects.log.logRateLimited(
        .warn, "agent", "cannot note the cluster's private network", ["error": "\(error)"], at: loop.now)
    }
    guard inquiry.isConfirmed else { return setUpAgain(because: "the cluster's private_network is \(text)") }
    agent.enrollment.networkInquiry = nil
  }

  /// A copy with the original's machine ID is recognized only by the servers' refusal.
  private func enrolRefusedCopy() {
    guard agent.client?.isRefusedCopy == true, let file = KeyOwnerFile(configuration),
      let directory = SetUpDirectory(loadedBy: configuration), let certificate = directory.credentials?.certificate
    else { return }
    do {
      // A start that has known of the copy has tried already.
      guard try !file.namesOtherOwner(of: certificate, than: agent.client?.persisted),
        let token = try configuration.secretToken(at: loop.wall),
        directory.trustedAuthorities.contains(where: { $0.publicKey.fingerprint == token.pin })
      else { return }
      try file.disown(certificate)
      setUpAgain(because: "this host is a copy, and enrols with its secret")
    } catch {
      agent.effects.log.logRateLimited(.warn, "agent", "cannot enrol again", ["error": "\(error)"], at: loop.now)
    }
  }

  private func setUpAgain(because reason: String) {
    agent.effects.log.log(.info, "agent", "starting again, because " + reason)
    exitStatus = ServiceUnit.isConfined ? Self.setUpAgainStatus : AgentStart.reexecStatus
  }
}

extension ServerSecrets {
  /// Exists once the leader has named the region's private network. It holds the value for `private_network` until a
  /// start has written that into the configuration, which a confined server cannot do itself.
  package var regionNetworkFile: SmallFile { SmallFile(directory + "/region-network") }

  /// Lists the CAs of the secrets that `nomadd rotate-ca` has ended, whose files may still lie around on this host.
  private var endedSecretsFile: SmallFile { SmallFile(directory + "/ended-secrets") }

  /// Whether this server has seen the end of the secret from which this CA follows.
  package func hasEnded(_ authority: Certificate) throws(StartFailure) -> Bool {
    try (endedSecretsFile.text() ?? "").split(separator: "\n").contains(authority.publicKey.name[...])
  }

  func recordEndedSecrets(of known: [Certificate], except kept: [Certificate]) throws(StartFailure) {
    let ended: [Certificate] = known.filter { $0.isFromSecret && !kept.map(\.publicKey).contains($0.publicKey) }
    guard !ended.isEmpty else { return }
    let text: String = try (endedSecretsFile.text() ?? "") + ended.map { $0.publicKey.name + "\n" }.joined()
    try StartFailure.reporting { () throws(DurableError) in try endedSecretsFile.replace(Array(text.utf8)) }
  }

  /// Nil unless this server has guessed the private network, and has not been told yet.
  func makeNetworkInquiry(key: PrivateKey) -> NetworkInquiry? {
    guard origin?.guessesNetwork == true, !SmallFile.exists(regionNetworkFile.path) else { return nil }
    let guess: String = configuration.server.privateNetwork?.description ?? ""
    return NetworkInquiry(guess: guess, name: configuration.name, key: key)
  }
}
