import ACL
import Base
import Wire

extension Overview {
  /// The servers of the region, as one of them sees them without asking another.
  public struct Cluster: Record, Hashable, Sendable {
    /// Whether the region can accept writes.
    public enum State: String, WireEnum, Sendable {
      case ready
      /// The answering server is not part of a cluster yet.
      case forming
      case leaderless
      /// No server answers this agent.
      case unreachable
    }

    /// One server.
    public struct Server: Record, Hashable, Sendable {
      /// The name without its region suffix, or the address if the server is in Raft but not in gossip.
      public var name = ""
      public var address = ""
      /// The server's gossip status, or `unknown`.
      public var status = ""
      public var isVoter = false, isLeader = false
      /// Whether the server responds. Raft often notices a failure long before the gossip `status` changes.
      public var isReachable = true
      /// The server responds, but persists no writes.
      public var isStalled = false
      /// A description of the server's problem; empty for none.
      public var note = ""
      /// The release of nomadd that it runs; empty for Nomad, and if that is not known.
      public var nomaddVersion = ""

      public init() {}

      public mutating func declare(_ field: inout Fields) {
        field("Name", &name)
        field("Address", &address)
        field("Status", &status)
        field("IsVoter", &isVoter)
        field("IsLeader", &isLeader)
        field("IsReachable", &isReachable)
        field("IsStalled", &isStalled)
        field("Note", &note)
        field("NomaddVersion", &nomaddVersion, .omitEmpty)
      }
    }

    /// The cluster's state as the answering server sees it.
    public var state = State.ready
    public var region = ""
    /// The leader's name; empty for none.
    public var leader = ""
    /// The value of `bootstrap_expect`, and the number of reachable servers.
    public var expected = 0, present = 0
    /// The voters that can be reached but store no writes.
    public var stalledVoters = 0
    /// The number of voters, the number of reachable voters, and the quorum size.
    public var voters = 0, reachableVoters = 0, quorumSize = 0
    /// One row for each server that gossip or Raft knows.
    public var servers: [Server] = []
    /// The names of the running servers that have the same ID as another one.
    public var serversWithDuplicateID: [String] = []
    /// The names that two running servers have, each as `s3 (10.0.0.3:4647 and 10.0.0.9:4647)`.
    public var duplicateNames: [String] = []
    /// The names of the running non-voters that do not respond to the leader, or do not persist its log entries.
    public var stuckNonvoters: [String] = []
    /// The names of the running servers whose disks are nearly full.
    public var fullDisks: [String] = []
    /// The names of the running servers that have no receiver for notifications, if another server has one.
    public var serversWithoutAlerts: [String] = []
    /// The other regions of which gossip shows failed servers, and no live one.
    public var lostRegions: [String] = []
    /// The agent's own explanation of why there is no leader or no response, and the remedy. Either may be empty.
    /// While `state` is `forming`, there is no cause if only servers are missing.
    public var cause = "", remedy = ""
    /// While `state` is `forming`: sentences on further problems, such as a join that fails.
    public var remarks = ""
    /// While `state` is `forming`: the cluster has had a leader before, and the answering server lacks its data.
    public var hasFormed = false
    /// Most clients have fallen silent together, so the leader marks none of them as down for now.
    public var areClientsSilent: Bool = false

    public init() {}

    public static var fieldOptions: FieldOptions { .neverNil }

    public mutating func declare(_ field: inout Fields) {
      field("State", &state)
      field("Region", &region)
      field("Leader", &leader)
      field("Expected", &expected)
      field("Present", &present)
      field("Voters", &voters)
      field("ReachableVoters", &reachableVoters)
      field("StalledVoters", &stalledVoters)
      field("Needed", &quorumSize)
      field("Servers", &servers)
      field("ClientsSilent", &areClientsSilent, .omitEmpty)
      field("Copies", &serversWithDuplicateID, .omitEmpty)
      field("DuplicateNames", &duplicateNames, .omitEmpty)
      field("FullDisks", &fullDisks, .omitEmpty)
      field("LostRegions", &lostRegions, .omitEmpty)
      field("StuckNonvoters", &stuckNonvoters, .omitEmpty)
      field("WithoutAlerts", &serversWithoutAlerts, .omitEmpty)
    }

    /// A server's name without the region that gossip appends.
    public static func name(_ gossipName: String, in region: String) -> String {
      gossipName.hasSuffix("." + region) ? String(gossipName.dropLast(region.count + 1)) : gossipName
    }

    /// A copy with only the counts, for a caller without the right to list servers. Without a leader it may be
    /// impossible to check any token, so a leaderless cluster still lists its voters. They are named by their
    /// addresses, which `/v1/status/peers` shows to unauthenticated callers anyway.
    public var redacted: Cluster {
      var copy = self
      copy.leader = ""
      copy.servers = []
      copy.cause = ""
      copy.remedy = ""
      copy.remarks = ""
      copy.serversWithDuplicateID = []
      copy.fullDisks = []
      copy.serversWithoutAlerts = []
      copy.duplicateNames = []
      copy.stuckNonvoters = []
      copy.lostRegions = []
      guard state == .leaderless else { return copy }
      copy.servers = servers.filter(\.isVoter).map { known in
        var server = known
        server.name = known.address
        server.note = ""
        return server
      }
      return copy
    }

    /// The diagnostic about the servers; nil if they are healthy.
    var diagnostic: Diagnostic? {
      var diagnostic: Diagnostic
      switch state {
      case .forming: diagnostic = forming
      // More voters can be reached than exist only if two running servers share an ID.
      case .leaderless where !serversWithDuplicateID.isEmpty && reachableVoters > voters: diagnostic = idConflict
      case .leaderless where !duplicateNames.isEmpty && reachableVoters - stalledVoters >= quorumSize:
        diagnostic = nameConflict
      case .leaderless: diagnostic = leaderless
      case .unreachable:
        diagnostic = Diagnostic(.unreachable, .error, Self.subject, "No server answers this agent.")
        diagnostic.cause = sentences(cause.asSentence, "Its tasks keep running.")
        // Without a server, no token can be checked that may see the cause.
        diagnostic.remedy =
          cause.isEmpty
          ? "This agent's log says whether the servers are down, out of reach, or turn it away."
          : "Start the servers, or check the network between them and this host."
        return diagnostic
      case .ready:
        guard let worst = problemsUnderLeader.first else { return nil }
        if worst.kind == .serverDiskFull || worst.kind == .alertsMissing || !worst.actions.isEmpty { return worst }
        diagnostic = worst
        if !fullDisks.isEmpty { diagnostic.cause = sentences(worst.cause, nearlyFull.summary) }
      }
      diagnostic.actions = [Diagnostic.Action(.servers, "Servers", "nomad operator quorum")]
      return diagnostic
    }

    /// `diagnostic`, and one of each other kind that it outranks. Notifications and metrics need those too, because a
    /// problem that is left out counts as resolved.
    var allDiagnostics: [Diagnostic] {
      guard let worst = diagnostic else { return [] }
      var all = [worst]
      guard state == .ready else { return all }
      for problem in problemsUnderLeader where !all.contains(where: { $0.kind == problem.kind }) { all.append(problem) }
      return all
    }

    /// The problems of servers that have a leader, the worst first.
    private var problemsUnderLeader: [Diagnostic] {
      var found: [Diagnostic] = []
      if stalledVoters > 0 { found.append(stalled) }
      if !serversWithDuplicateID.isEmpty, present > max(voters, expected) { found.append(idConflict) }
      if reachableVoters < voters || present < expected { found.append(missingServers) }
      if !stuckNonvoters.isEmpty { found.append(stuckNonvoterDiagnostic) }
      if areClientsSilent { found.append(.silentClients) }
      if !duplicateNames.isEmpty { found.append(nameConflict) }
      if !fullDisks.isEmpty { found.append(nearlyFull) }
      if !lostRegions.isEmpty { found.append(missingRegions) }
      if !serversWithoutAlerts.isEmpty { found.append(missingAlerts) }
      return found
    }

    private static let subject = "Cluster"

    private var idConflict: Diagnostic {
      let hasLeader = state == .ready
      let summary = "The servers \(listed(serversWithDuplicateID)) have the same ID."
      var diagnostic = Diagnostic(.serverCopied, hasLeader ? .warning : .error, Self.subject, summary)
      diagnostic.cause = sentences(
        "One was made from the other's disk, and only one of them takes part.",
        hasLeader ? "" : "The server that produced this report has no leader.")
      diagnostic.remedy =
        "Switch the copy off, or make it a server of its own with 'nomadd join' or a new data_dir. If a host was "
        + "only renamed and moved, this ends within a minute."
      return diagnostic
    }

    private var nameConflict: Diagnostic {
      let hasLeader = state == .ready
      let summary = "Two running servers have the name \(listed(duplicateNames))."
      var diagnostic = Diagnostic(.serverCopied, hasLeader ? .warning : .error, Self.subject, summary)
      diagnostic.cause = sentences(
        "One is a copy of the other or has replaced it, and only one of them takes part.",
        hasLeader ? "" : "The server that produced this report has no leader.")
      diagnostic.remedy =
        "Run 'nomad operator raft list-peers' on the leader. Stop the server that is not listed, or make it a "
        + "separate server with 'nomadd join --name', or with a new name and data_dir."
      return diagnostic
    }

    private var forming: Diagnostic {
      if hasFormed {
        var diagnostic = Diagnostic(
          .noLeader, .error, Self.subject, "This server has neither a leader nor the cluster's data.")
        diagnostic.cause =
          "It is new, or its Raft data was lost or damaged. It is waiting for a leader to send the state."
        diagnostic.remedy = remedy
        return diagnostic
      }
      let summary =
        present < expected
        ? "The cluster is forming: \(present) of \(expected) servers \(present == 1 ? "is" : "are") here."
        : "The cluster has not formed yet."
      var diagnostic = Diagnostic(.forming, .warning, Self.subject, summary)
      let here = servers.filter(\.isReachable).map(\.name)
      let waiting = here.isEmpty ? "" : "\(listed(here)) \(here.count == 1 ? "waits" : "wait")"
      let awaitsServers = present < expected && cause.isEmpty
      if !awaitsServers {
        diagnostic.cause = sentences(cause.asSentence, remarks.asSentence)
      } else if !waiting.isEmpty {
        diagnostic.cause = sentences("\(waiting) for \(expected - present) more.", remarks.trimmed())
      }
      diagnostic.remedy = remedy.isEmpty && awaitsServers ? "Start the other servers, and let them join." : remedy
      return diagnostic
    }

    private var leaderless: Diagnostic {
      let effect = "Tasks keep running, but nothing can be changed or replaced."
      guard voters > 0 else {
        var diagnostic = Diagnostic(.noLeader, .error, Self.subject, "There is no leader.")
        diagnostic.cause = sentences(missing { _ in true }, effect)
        diagnostic.remedy = "More than half of the servers must be running and reach each other."
        return diagnostic
      }
      if reachableVoters >= quorumSize, reachableVoters - stalledVoters < quorumSize {
        var diagnostic = stalled
        diagnostic.cause = sentences(diagnostic.cause, "So there is no leader.", effect)
        return diagnostic
      }
      guard reachableVoters < quorumSize else {
        var diagnostic = Diagnostic(.noLeader, .warning, Self.subject, "The servers are electing a leader.")
        diagnostic.cause = sentences(
          missing(\.isVoter), "\(reachableVoters) of \(voters) can be reached, which is enough.")
        diagnostic.remedy = "This takes a few seconds. If it lasts, check that each server reaches the others."
        return diagnostic
      }
      let summary =
        "There is no leader: \(reachableVoters) of \(voters) servers can be reached, and \(quorumSize) are needed."
      var diagnostic = Diagnostic(.noLeader, .error, Self.subject, summary)
      diagnostic.cause = sentences(missing(\.isVoter), effect)
      let names = servers.filter { $0.isVoter && !$0.isReachable }.map(\.name)
      let lacking = quorumSize - reachableVoters
      var serversToStart = "\(lacking) of " + (names.isEmpty ? "the missing servers" : listed(names))
      if lacking == names.count || (lacking == 1 && !names.isEmpty) {
        serversToStart = listed(names, with: lacking == 1 ? "or" : "and")
      }
      diagnostic.remedy =
        "Start \(serversToStart), or repair the network. If they are running, check that their clocks agree. If "
        + "this server missed a 'nomadd rotate-ca', run 'nomadd join' here. If most servers have lost their data, "
        + "use 'nomadd operator raft recover'."
      return diagnostic
    }

    private var stalled: Diagnostic {
      let storing = reachableVoters - stalledVoters
      let summary = "Only \(storing) of \(voters) servers store writes, and \(quorumSize) are needed."
      var diagnostic = Diagnostic(.serverStalled, storing < quorumSize ? .error : .warning, Self.subject, summary)
      let names = servers.filter(\.isStalled).map(\.name)
      diagnostic.cause = sentences(
        names.isEmpty ? "" : "Running, but storing nothing: \(listed(names)).", missing(\.isVoter))
      diagnostic.remedy = "Check the disks of those servers, and that large packets pass between them and the leader."
      return diagnostic
    }

    private var nearlyFull: Diagnostic {
      var diagnostic = Diagnostic(
        .serverDiskFull, .warning, Self.subject, "The disk is nearly full on \(listed(fullDisks)).")
      diagnostic.cause = "A server stops when it cannot write its log, for which it keeps a reserve of up to 64 MB."
      diagnostic.remedy = "Free space on the file system of the data directory there."
      return diagnostic
    }

    private var missingRegions: Diagnostic {
      let summary = "No server of the region \(listed(lostRegions, with: "or")) can be reached."
      var diagnostic = Diagnostic(.serverDown, .warning, Self.subject, summary)
      diagnostic.cause = "Requests for such a region fail, and no ACLs are copied to or from it."
      diagnostic.remedy =
        "Start its servers, or repair the network. If it is gone for good, run 'nomad server force-leave' for each."
      diagnostic.actions = [Diagnostic.Action(.servers, "Servers", "nomad server members")]
      return diagnostic
    }

    private var missingAlerts: Diagnostic {
      let summary = "Notifications are not set up on \(listed(serversWithoutAlerts))."
      var diagnostic = Diagnostic(.alertsMissing, .warning, Self.subject, summary)
      diagnostic.cause = "No problem is announced while such a server leads."
      diagnostic.remedy = "Copy the block server.alerts from another server, and restart the agent."
      return diagnostic
    }

    private var stuckNonvoterDiagnostic: Diagnostic {
      let summary = "The leader's log does not reach \(listed(stuckNonvoters))."
      var diagnostic = Diagnostic(.serverStalled, .warning, Self.subject, summary)
      diagnostic.cause = "Such a server takes part in gossip, but is not up to date and will not be promoted to voter."
      diagnostic.remedy =
        "Check its RPC port, its certificate, its clock and its disk, and that large packets reach it."
      return diagnostic
    }

    private var missingServers: Diagnostic {
      let (have, all) = present < expected ? (present, expected) : (reachableVoters, voters)
      var diagnostic = Diagnostic(.serverDown, .warning, Self.subject, "Only \(have) of \(all) servers can be reached.")
      let spare = reachableVoters - quorumSize
      diagnostic.cause = sentences(
        missing { $0.isVoter || present < expected },
        spare > 0 ? "The cluster can lose \(spare) more." : "If one more fails, there will be no leader.")
      let isGossiping = servers.contains { !$0.isReachable && $0.status == "alive" }
      diagnostic.remedy = sentences(
        present == voters && servers.allSatisfy(\.isReachable)
          ? "Add new servers." : "Start the missing servers, or replace them with new ones.",
        voters < expected ? "Never start one with its old data if 'raft recover' has removed it." : "",
        isGossiping ? "If it runs, check its RPC port, its certificate and its clock." : "")
      return diagnostic
    }

    /// `Missing: s2 (10.0.0.2:4647) and s3 (10.0.0.3:4647).`
    private func missing(_ isIncluded: (Server) -> Bool) -> String {
      let names = servers.filter { !$0.isReachable && isIncluded($0) }.map {
        $0.name == $0.address ? $0.name : "\($0.name) (\($0.address))"
      }
      return names.isEmpty ? "" : "Missing: \(listed(names))."
    }
  }

  /// What the caller may do, so that the web UI offers no button that would be refused.
  public struct Grants: Record, Hashable, Sendable {
    /// `unchecked` without ACLs; else `anonymous`, `token`, `other` for a node or a task, or `unknown` while no server
    /// can resolve the token.
    public var identity = "unknown"
    /// The token's name.
    public var name = ""
    /// When the token expires.
    public var expiresAt: Int64 = 0
    /// Whether the caller has management rights, which allow everything.
    public var isManagement = false
    /// The access under the ACL rules `node`, `agent` and `operator`: `read`, `write`, or empty for none.
    public var node = "", agent = "", operatorAccess = ""
    /// The caller's capabilities by namespace, omitting namespaces where it has none. `variables`,
    /// `variables-write` and `variables-destroy` mean that the caller has that access on at least one path.
    public var namespaces: NameMap<[String]> = [:]

    /// Grants nothing.
    public init() {}

    /// The grants of `caller` in the namespaces that exist.
    public init(of caller: Caller, in existing: [String]) {
      let rights = caller.rights
      switch caller.identity {
      case .unchecked: identity = "unchecked"
      case .anonymous: identity = "anonymous"
      case .token: identity = "token"
      case .node, .workload, .introduction: identity = "other"
      }
      func level(_ area: AccessArea) -> String {
        rights.allows(.write, on: area) ? "write" : rights.allows(.read, on: area) ? "read" : ""
      }
      isManagement = rights.isManagement
      node = level(.node)
      agent = level(.agent)
      operatorAccess = level(.operator)
      for namespace in existing {
        var names = Self.capabilities.filter { rights.allows($0.value, in: namespace) }.map(\.name)
        if rights.allowsSearchingVariables(in: namespace) { names.append("variables") }
        for change in [VariableCapability.write, .destroy]
        where rights.allowsSomeVariable(anyOf: [change], in: namespace) {
          names.append("variables-" + change.name)
        }
        if !names.isEmpty { namespaces[namespace] = names }
      }
    }

    private static let capabilities = CapabilitySet<NamespaceCapability>.all.elements.map { (value: $0, name: $0.name) }

    /// Whether the caller may know the names and addresses of servers, as from `agent/members` or `operator/quorum`.
    public var showsServers: Bool { !node.isEmpty || !agent.isEmpty }

    public static var fieldOptions: FieldOptions { .neverNil }

    public mutating func declare(_ field: inout Fields) {
      field("Identity", &identity)
      field("Name", &name)
      field("ExpiresAt", &expiresAt)
      field("IsManagement", &isManagement)
      field("Node", &node)
      field("Agent", &agent)
      field("Operator", &operatorAccess)
      field("Namespaces", &namespaces)
    }
  }
}
