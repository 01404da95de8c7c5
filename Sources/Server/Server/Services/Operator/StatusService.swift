import Base
import RPC
import Raft
import Region
import Wire

/// What every server answers for itself.
struct StatusService {
  /// Requests of other servers' bootstrap machines that wait for an answer.
  private var bootstrapCallers: [BootstrapRequestToken: CallerID] = [:]
  private var nextToken: UInt64 = 1

  var waitingCount: Int { bootstrapCallers.count }

  static func leader(_ request: borrowing Request, _ core: borrowing ServerCore) -> Reading {
    Reading(packing: { $0.pack(core.region.raft.leader?.address ?? "") })
  }

  static func peers(_ request: borrowing Request, _ core: borrowing ServerCore) -> Reading {
    Reading(packing: { $0.pack(core.region.statusPeers) })
  }

  static func packRaftStatistics(_ core: borrowing ServerCore, into out: inout [UInt8]) {
    let contact: String
    if core.region.raft.role == .leader {
      contact = "0"
    } else if let last = core.region.raft.lastContact(at: core.now.instant) {
      contact = "\(max(0, last.nanoseconds / 1000))µs"
    } else {
      contact = "never"
    }
    let configuration = core.configuration.region
    out.packMapHeader(6)
    // Nomad's own answer lacks these three: who this is, for a leader that hears of a change.
    out.pack("Cluster" as StaticString)
    out.pack(core.region.raft.cluster ?? "")
    out.pack("ID" as StaticString)
    out.pack(configuration.raftID)
    out.pack("Address" as StaticString)
    out.pack(core.region.isLeaving ? "" : "\(configuration.raftAddress)")
    out.pack("LastContact" as StaticString)
    out.pack(contact)
    out.pack("LastIndex" as StaticString)
    out.pack(unsigned: core.region.raft.lastLogIndex.value)
    out.pack("LastTerm" as StaticString)
    out.pack(unsigned: core.region.raft.lastLogTerm.value)
  }

  static func packMembers(_ core: borrowing ServerCore, into out: inout [UInt8]) {
    out.packMapHeader(4)
    out.pack("Members" as StaticString)
    let members = core.region.membership.members
    out.packArrayHeader(members.count)
    for member in members {
      out.packMapHeader(11)
      out.pack("Name" as StaticString)
      out.pack(member.name)
      out.pack("Addr" as StaticString)
      out.pack(raw: member.address.host.networkBytes)
      out.pack("Port" as StaticString)
      out.pack(unsigned: UInt64(member.address.port))
      out.pack("Tags" as StaticString)
      out.packMapHeader(member.tags.tags.count)
      for tag in member.tags.tags {
        out.pack(tag.key)
        out.pack(tag.value)
      }
      out.pack("Status" as StaticString)
      out.pack(member.status.description)
      let versions = member.versions
      for (key, value) in [
        ("ProtocolMin", versions.protocolMin), ("ProtocolMax", versions.protocolMax),
        ("ProtocolCur", versions.protocolCurrent), ("DelegateMin", versions.delegateMin),
        ("DelegateMax", versions.delegateMax), ("DelegateCur", versions.delegateCurrent),
      ] {
        out.pack(key)
        out.pack(unsigned: UInt64(value))
      }
    }
    let configuration = core.configuration.region
    out.pack("ServerName" as StaticString)
    out.pack(configuration.serverName)
    out.pack("ServerRegion" as StaticString)
    out.pack(configuration.name)
    out.pack("ServerDC" as StaticString)
    out.pack(configuration.datacenter)
  }

  static func packVersion(_ core: borrowing ServerCore, into out: inout [UInt8]) {
    var reply = EncodedFields("Build", core.region.build)
    reply.append("Versions", ["api.major": 1, "api.minor": 1, "protocol": 1])
    reply.pack(with: core.queryMeta, into: &out)
  }

  // MARK: The first quorum

  mutating func passBootstrap(
    _ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects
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
    core.respond(caller, &effects) { reply.encode(into: &$0) }
  }
}
