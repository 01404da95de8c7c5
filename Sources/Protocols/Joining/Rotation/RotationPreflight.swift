import Base
import Crypto

/// Finds out which hosts a rotation would reach, and whether it can work at all. It changes nothing.
///
/// Calling order: carry out `requests` in an `OrderRound` and pass the answers to `handle`, until that returns a list.
public struct RotationPreflight: Sendable {
  /// How long to wait for an election, or for a client that is looking for another server.
  static let retryTimeout = Interval.seconds(30)

  private let authority: ClusterAuthority
  private let ownAddress: SocketAddress
  private let ownKey: [UInt8]
  private let excluded: [String]
  private let excludedBefore: [String]
  private let retryDeadline: Instant
  /// The other servers that the local server has listed; nil until it has responded.
  private var others: [ServerReport.Server]?

  /// `authority`, `ownAddress` and `ownKey` belong to the local server. `excluded` are the arguments of `--without`,
  /// each of which must match a host. `excludedBefore` are the arguments stored in the plan, which need not match.
  public init(
    _ authority: ClusterAuthority, ownAddress: SocketAddress, ownKey: PublicKey, excluded: [String],
    excludedBefore: [String], at now: Instant
  ) {
    self.authority = authority
    self.ownAddress = ownAddress
    self.ownKey = ownKey.fingerprint
    self.excluded = excluded
    self.excludedBefore = excludedBefore
    retryDeadline = now + Self.retryTimeout
  }

  /// The orders of the next round.
  public var requests: [OrderRequest] {
    let addresses = [ownAddress] + (others ?? []).compactMap { SocketAddress($0.address) }
    return addresses.enumerated().map { position, address in
      OrderRequest(
        address: address, serverKey: position == 0 ? ownKey : nil, pins: authority.trusted.map(\.pin),
        signer: authority.authority.key, order: RotationOrder())
    }
  }

  /// Returns nil if another round is needed. Throws, with one line for each reason, if a rotation cannot work.
  public mutating func handle(_ answers: [OrderAnswer], at now: Instant) throws(JoinFailure) -> RotationList? {
    guard let first = answers.first, case .done(let own, _) = first else {
      throw JoinFailure(
        "this host's server at \(ownAddress) is needed, but \(answers.first?.clause ?? ""); start it, or run the "
          + "command on another server")
    }
    let isOwn = { (server: ServerReport.Server) in server.name == own.name && server.region == own.region }
    let named = own.servers.filter { !isOwn($0) && SocketAddress($0.address) != nil }
    // The first round asks only the local server, to learn which other servers there are.
    guard let asked = others, let ownRow = own.servers.first(where: isOwn) else {
      guard others == nil else { throw JoinFailure("this host's server is not in its own server list yet; try again") }
      others = named
      return nil
    }
    others = named
    var findings = Findings(excluded: excluded + excludedBefore)
    let forgotten = own.servers.filter(\.address.isEmpty).map {
      ($0, OrderAnswer.unreachable("its address is unknown"))
    }
    findings.addServers(Array(zip([ownRow] + asked, answers)) + forgotten)
    findings.addClients(newlyExcluded: excluded)
    if named.map(\.address) != asked.map(\.address) {
      findings.temporaryBlockers.append("the list of servers keeps changing")
    }
    let everyone = findings.list.included + findings.list.leftOut
    for word in excluded where !excludedBefore.contains(word) && !everyone.contains(where: { $0.isNamed(by: word) }) {
      findings.blockers.append(
        "--without \(word.quoted) names no host; a server that `nomad server remove` has removed needs no option")
    }
    if !findings.list.included.contains(where: { $0.key == ownKey }) {
      findings.blockers.append("this server would be left out itself; run the command on another one")
    }
    let mayImprove = !findings.temporaryBlockers.isEmpty || findings.awaitsClients
    if findings.blockers.isEmpty, mayImprove, now < retryDeadline { return nil }
    let all = findings.blockers + findings.temporaryBlockers
    guard all.isEmpty else { throw JoinFailure(all.joined(separator: "\n")) }
    return findings.list
  }
}

/// The result of one round of the `survey` step.
private struct Findings {
  typealias Machine = RotationList.Machine

  let excluded: [String]
  var list = RotationList()
  /// The reasons why a rotation cannot work. `temporaryBlockers` holds the reasons that may be temporary.
  var blockers: [String] = []
  var temporaryBlockers: [String] = []
  /// Whether a node is ready, but is connected to no server on the list.
  var awaitsClients = false
  /// The reports of the servers on the list. Reports of other servers are not trusted.
  private var reports: [ServerReport] = []

  private static let excludedReason = "--without names it"

  init(excluded: [String]) { self.excluded = excluded }

  private func isExcluded(_ machine: Machine) -> Bool { excluded.contains(where: machine.isNamed) }

  mutating func addServers(_ answers: [(ServerReport.Server, OrderAnswer)]) {
    for region in answers.map(\.0.region).distinct {
      let ofRegion = answers.filter { $0.0.region == region }.map { row, answer in
        var machine = Machine(row)
        if case .done(_, let peer) = answer { machine.key = peer.keyFingerprint }
        return (machine: machine, row: row, answer: answer)
      }
      // Only a region's own servers know its Raft configuration, and one without a leader may know an old one.
      let trustedReports = ofRegion.filter { !isExcluded($0.machine) }.compactMap(\.answer.report)
      let bestReport = trustedReports.first(where: \.hasLeader) ?? trustedReports.first
      let members = bestReport?.servers.filter { $0.region == region && $0.isMember } ?? []
      var votes = 0
      var issuers: Set<[UInt8]> = []
      for (var machine, row, answer) in ofRegion {
        let member = members.first { $0.name == row.name }
        let isNamed = isExcluded(machine)
        // At the address of a replaced server its successor answers, whose key must not be left out with the old name.
        let isReplaced = ofRegion.contains {
          $0.row.name != row.name && $0.row.address == row.address && $0.row.name == answer.report?.name
        }
        if isReplaced, isNamed || member == nil { machine.key = [] }
        if isNamed {
          list.add(machine, leftOutBecause: Self.excludedReason)
        } else if case .unreachable(let clause) = answer {
          list.add(machine, leftOutBecause: "it is away: \(clause)")
        } else if case .done(let report, let peer) = answer {
          list.add(machine, leftOutBecause: member == nil ? "it is not in the Raft configuration" : nil)
          if member != nil {
            reports.append(report)
            issuers.insert(peer.authorityFingerprint)
            list.issuers.insert(peer.authorityFingerprint)
            list.raftMembers.formUnion(report.servers.filter(\.isMember).map(RotationList.RaftMember.init))
          }
          if member?.isVoter == true { votes += 1 }
        } else {
          let clause = row.isNomad ? "it is a Nomad server, which cannot be given a new CA" : answer.clause
          addBlocker(machine, clause)
        }
      }
      guard !excluded.contains(region) else { continue }
      let voters = members.count(where: \.isVoter)
      if bestReport == nil {
        blockers.append(
          "no server of the region \(region.quoted) takes part, so that region would be cut off; bring its servers "
            + "back, or accept that with --without \(Self.argument(region))")
      } else if voters > 0, votes * 2 <= voters {
        blockers.append(
          "only \(votes) of the \(voters) voters of the region \(region.quoted) would take part, which is no quorum; "
            + "start the others, or remove them with `nomad server remove` or `nomadd operator raft recover`")
        let barred = ofRegion.filter { $0.answer.report != nil && isExcluded($0.machine) }.map(\.machine.name)
        if !barred.isEmpty {
          blockers.append(
            "running, but left out by --without or by the interrupted run: \(barred.joined(separator: ", ")). If that "
              + "is not wanted, recover nothing, and run the command there")
        }
      } else if !hasLeader(region, isPartlyRotated: issuers.count > 1) || voters == 0 {
        temporaryBlockers.append("the region \(region.quoted) has no leader; `nomad operator quorum` says why")
      }
    }
  }

  /// Whether the region counts as having a leader. A leader that is left out rejects the servers that already have a
  /// certificate of the new CA, and keeps the others from electing one of them. Only finishing the rotation resolves
  /// this, so in a partly rotated region one server that follows a leader is enough.
  private func hasLeader(_ region: String, isPartlyRotated: Bool) -> Bool {
    let ofRegion = reports.filter { $0.region == region }
    return isPartlyRotated ? ofRegion.contains(where: \.hasLeader) : ofRegion.allSatisfy(\.hasLeader)
  }

  /// `newlyExcluded` are the arguments of this run. The plan has the keys that those of earlier runs have matched.
  mutating func addClients(newlyExcluded: [String]) {
    let servers = Set((list.included + list.leftOut).map { [$0.name, $0.region] })
    var serverNodeIDs = Set(reports.map(\.ownNode))
    var sessions: [String: [ServerReport.Session]] = [:]
    for session in reports.flatMap(\.sessions) {
      if session.isServer {
        serverNodeIDs.insert(session.node)
      } else if !sessions[session.node, default: []].contains(where: { $0.key == session.key }) {
        sessions[session.node, default: []].append(session)
      }
    }
    let clients = reports.flatMap { report in report.sessions.map { Machine($0, in: report.region) } }
    let records = reports.flatMap { report in report.nodes.map { Machine($0, in: report.region) } }
    let named =
      (list.leftOut + clients).filter(isExcluded) + records.filter { newlyExcluded.contains(where: $0.isNamed) }
    list.excludedKeys = Set(named.map(\.keyName)).subtracting([""])
    var seen: Set<String> = []
    for report in reports {
      let liveNodeNames = Set(report.nodes.filter { !$0.isDown }.map(\.name))
      for node in report.nodes.sorted(by: { ($0.name, $0.id) < ($1.name, $1.id) }) where seen.insert(node.id).inserted {
        if let connected = sessions[node.id] {
          add(node, connected, in: report.region)
        } else if !serverNodeIDs.contains(node.id), !servers.contains([node.name, report.region]),
          // A host that was set up again leaves its former node behind, which is ignored.
          !(node.isDown && liveNodeNames.contains(node.name))
        {
          add(unconnected: node, in: report.region)
        }
      }
    }
    noteSharedKeys()
  }

  /// Makes sure that no host passes for excluded while its key gets the new CA under another name.
  private mutating func noteSharedKeys() {
    let included = Dictionary(list.included.map { ($0.keyName, $0) }) { first, _ in first }
    for (position, machine) in list.leftOut.enumerated() {
      guard let other = included[machine.keyName] else { continue }
      list.leftOut[position].reason += ", but its key stays valid as that of \(other.name)"
      guard list.excludedKeys.contains(machine.keyName) else { continue }
      blockers.append(
        "\(machine.name) is to be left out, but the \(other.role.rawValue) \(other.name) has the same key. To exclude "
          + "both, add --without \(other.keyName)")
    }
  }

  private mutating func add(_ node: ServerReport.Node, _ sessions: [ServerReport.Session], in region: String) {
    var keys: [String] = []
    for session in sessions {
      let machine = Machine(session, in: region)
      if isExcluded(machine) {
        list.add(machine, leftOutBecause: Self.excludedReason)
      } else if list.excludedKeys.contains(machine.keyName) {
        list.add(machine, leftOutBecause: "--without names another node with its key")
      } else if session.isBanned {
        list.add(machine, leftOutBecause: "its key is banned")
      } else if !node.canRotate {
        addBlocker(machine, "it runs Nomad, or has a certificate of your own")
      } else {
        list.add(machine)
        list.issuers.insert(session.authority)
        keys.append("\(machine.keyName) from \(machine.address)")
      }
    }
    guard keys.count > 1 else { return }
    temporaryBlockers.append(
      "the node \(JoinAcceptor.printable(node.name)) is connected with the keys \(keys.joined(separator: " and ")), "
        + "so one host impersonates the other; name the wrong key with --without")
  }

  private mutating func add(unconnected node: ServerReport.Node, in region: String) {
    let machine = Machine(node, in: region)
    if isExcluded(machine) { return list.add(machine, leftOutBecause: Self.excludedReason) }
    awaitsClients = awaitsClients || !node.isDown
    list.add(
      machine,
      leftOutBecause: node.isDown
        ? "it is away: its node is down" : "it is away: no server on the list is connected to it")
  }

  private mutating func addBlocker(_ machine: Machine, _ clause: String) {
    list.add(machine, leftOutBecause: clause)
    blockers.append(
      "the \(machine.role.rawValue) \(machine.name) (\(machine.address)) cannot take part: \(clause). To exclude it, "
        + "add --without \(Self.argument(machine.identifier))")
  }

  /// A name from another host, as an argument that the operator may paste into a shell; a placeholder unless it is
  /// a plain word.
  private static func argument(_ name: String) -> String {
    name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) } ? name : "NAME"
  }
}

extension OrderAnswer {
  /// Nil unless the order was carried out.
  var report: ServerReport? { if case .done(let report, _) = self { report } else { nil } }

  /// Describes the answer as a clause about the server, for error messages.
  var clause: String {
    switch self {
    case .done: "it has answered"
    case .unreachable(let text), .refused(let text): text
    case .superseded: "a later rotation has reached it"
    }
  }
}
