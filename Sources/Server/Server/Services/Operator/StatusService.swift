import Base
import Membership
import RPC
import Raft
import Region
import Wire
import Workload

/// The status RPCs, which each server answers from its local state.
struct StatusService {
  /// Requests of other servers' bootstrap state machines that wait for an answer.
  private var bootstrapCallers: [BootstrapRequestToken: CallerID] = [:]
  private var nextToken: UInt64 = 1

  var waitingCount: Int { bootstrapCallers.count }

  static func leader(_ request: borrowing AuthorizedRequest, _ core: ServerCore) -> PreparedRead {
    PreparedRead(of: core.region.raft.leader?.address ?? "")
  }

  static func peers(_ request: borrowing AuthorizedRequest, _ core: ServerCore) -> PreparedRead {
    PreparedRead(of: core.region.statusPeers)
  }

  static func raftStatistics(_ core: ServerCore) -> EncodedFields {
    let silence = core.region.raft.lastContact(at: core.now.instant).map { "\(max(0, $0.nanoseconds / 1000))µs" }
    var reply = EncodedFields(of: core.region.identity)
    reply.append("LastContact", core.region.raft.role == .leader ? "0" : silence ?? "never")
    reply.append("LastIndex", core.region.raft.lastLogIndex.value)
    reply.append("LastTerm", core.region.raft.lastLogTerm.value)
    return reply
  }

  static func members(_ core: ServerCore) -> MemberList {
    var reply = MemberList()
    let settings = core.configuration.region
    reply.members = core.region.membership.members.map(ServerMember.init)
    reply.name = settings.serverName
    reply.region = settings.name
    reply.datacenter = settings.datacenter
    return reply
  }

  static func version(_ core: ServerCore) -> EncodedFields {
    var reply = EncodedFields(of: core.queryMeta)
    reply.append(ReplyField.build.name, core.region.build)
    reply.append("Versions", ["api.major": 1, "api.minor": 1, "protocol": 1])
    return reply
  }

  // MARK: The first quorum

  /// Passes another server's bootstrap request to the region's state machine; `bootstrapAnswered` sends the reply.
  mutating func passBootstrap(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let token = BootstrapRequestToken(number: nextToken)
    nextToken += 1
    bootstrapCallers[token] = request.caller
    var host: IPAddress?
    if case .remote(_, let session) = request.caller { host = core.rpc.peer(of: session)?.host }
    do throws(WireError) {
      try core.region.handleBootstrap(request.body, from: host, token: token)
    } catch {
      bootstrapCallers[token] = nil
      core.fail(request.caller, "msgpack decode error: \(error)", &effects)
    }
  }

  mutating func bootstrapAnswered(
    _ token: BootstrapRequestToken, _ reply: BootstrapReply, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let caller = bootstrapCallers.removeValue(forKey: token) else { return }
    core.respond(caller, &effects, with: reply)
  }
}

extension ServerMember {
  /// A member as the API shows it.
  public init(_ member: Member) {
    self.init()
    let versions = member.versions
    name = member.name
    status = member.status.description
    address = member.address.host.networkBytes
    port = member.address.port
    tags = NameMap(member.tags.tags.map { ($0.key, $0.value) })
    memberlist = (Int(versions.protocolMin), Int(versions.protocolMax), Int(versions.protocolCurrent))
    serf = (Int(versions.delegateMin), Int(versions.delegateMax), Int(versions.delegateCurrent))
  }
}
