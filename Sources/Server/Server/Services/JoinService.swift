import ACL
import Base
import Joining
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// What machines that join need from the region: a count of the uses of tokens, bans, and the other servers. Uses and
/// bans are variables, which every release of Nomad since 1.4 replicates.
public enum JoinService {
  /// The end of the error of `Nomadd.UseJoinToken` when other machines have taken all uses.
  public static let usedUp = "the join token is used up"

  /// Whether a reply of `Nomadd.UseJoinToken` says that the use is recorded. If not, another machine was faster, and
  /// the call can be repeated.
  public static func isRecorded(_ reply: [UInt8]) -> Bool { reply.bytes.text(at: "Result") == "ok" }

  /// `Nomadd.UseJoinToken`: creates the variable of a use that is still free, on the condition that it does not exist.
  static func record(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let use = try request.decoded(as: UseJoinTokenRequest.self).use
    guard (1...255).contains(use.uses) else { throw RequestError.invalid("a join token has 1 to 255 uses") }
    // Machines that come at once begin to look in different places.
    let first = Int(use.key.prefix(4), radix: 16)?.magnitude ?? 0
    var free: ScopedName?
    for offset in 0..<use.uses {
      let name = variable("join/\(use.token)/\((Int(first) + offset) % use.uses + 1)")
      guard let taken = try core.replica.state.decrypted(name) else {
        free = free ?? name
        continue
      }
      guard taken.items?["key"] == use.key else { continue }
      return core.respond(request.caller, &effects) { Fields.write(into: &$0) { $0.derived("Result", "ok") } }
    }
    guard let free else { throw RequestError.refused(usedUp) }
    var body: [UInt8] = []
    Fields.write(into: &body) { field in
      field.derived("Op", VariableOperation.checkedSet.rawValue)
      field.group("Var") { field in
        field.derived("Items", ["address": use.address, "key": use.key, "name": use.name, "role": use.role])
        field.derived("Namespace", free.namespace)
        field.derived("Path", free.name)
      }
    }
    var write = Request(request.caller, .variablesApply, "", body.bytes)
    write.from.rights = .management
    try VariableService(query: StateQuery(write, core)).apply(for: request.caller, &core, &effects)
  }

  /// The variable that bans the key with this `PublicKey.name`.
  static func ban(of key: String) -> ScopedName { variable("banned/" + key) }

  /// Whether this is a use or a ban. Deleting one revives a join token or a stolen key, so it takes a management token.
  static func owns(_ key: ScopedName) -> Bool {
    let root = variable("")
    return key.namespace == root.namespace && key.name.hasPrefix(root.name)
  }

  private static func variable(_ path: String) -> ScopedName { ScopedName("nomadd/" + path, in: "default") }
}

extension ServerMachine {
  /// Asks the leader to record a use. Answered by `.answered`.
  ///
  /// Only servers may call the method, and local calls are those of the HTTP API. So this one always goes over a
  /// connection, also when this server leads.
  public mutating func recordTokenUse(_ id: LocalCallID, _ use: TokenUse, at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    guard let leader = core.region.raft.leader.flatMap({ SocketAddress($0.address) }) else {
      return core.events.append(.answered(id, .failure(RPCErrorMessage("the region has no leader"))))
    }
    var request = UseJoinTokenRequest(use: use)
    request.options.region = core.configuration.region.name
    core.call(.nomaddUseJoinToken, to: leader, within: .seconds(7), request.packed, &effects) { server, answer, _ in
      switch answer {
      case .reply(let bytes): server.core.events.append(.answered(id, .success(bytes)))
      case .refused(let text), .none(let text):
        server.core.events.append(.answered(id, .failure(RPCErrorMessage(text))))
      }
    }
    settle(&effects)
  }

  /// What a `JoinAcceptor` needs to know.
  public var clusterForJoiners: JoinAcceptor.Cluster {
    let (own, state) = (core.configuration.region, core.replica.state)
    let others = core.region.directory.localAlive.filter { $0.id != own.id && !$0.isWitness }
    var cluster = JoinAcceptor.Cluster()
    cluster.datacenter = own.datacenter
    cluster.bootstrapExpect = core.region.raft.configuration.isEmpty ? own.bootstrapExpect : 0
    cluster.gossipKey = core.region.membership.gossip.cipher?.keys.first ?? []
    cluster.gossipAddresses = [own.gossipAdvertise] + others.map(\.gossipAddress)
    cluster.rpcAddresses = [own.rpcAdvertise] + others.map(\.clientAddress)
    let isCurrent = core.region.isEstablished || core.region.raft.leader != nil && core.region.raft.hasCaughtUp
    cluster.isBanned = { isCurrent ? state.variable(JoinService.ban(of: $0)) != nil : nil }
    return cluster
  }
}

struct UseJoinTokenRequest: Record {
  var use = TokenUse()
  var options = QueryOptions()

  mutating func declare(_ field: inout Fields) {
    field("Use", &use)
    field.embed(&options)
  }
}
