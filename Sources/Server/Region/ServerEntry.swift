import Base
import Membership
import Raft
import Wire

/// A server as described by its gossip tags.
public struct ServerEntry: Hashable, Sendable {
  /// The member's status in gossip.
  public enum Status: String, Hashable, Sendable {
    case alive, leaving, left, failed
  }

  /// `name.region`
  public var gossipName: String
  /// Where the member gossips, over UDP and TCP.
  public var gossipAddress: SocketAddress
  /// Whether the server is alive, leaving or gone, according to gossip.
  public var status: Status
  /// The tag `id`, or `unknown` without one.
  public var id: String
  /// The tag `region`; empty without one.
  public var region: String
  /// The tag `dc`; empty without one.
  public var datacenter: String
  /// The tag `build`: a version, beginning with a digit.
  public var build: String
  /// The tag `raft_vsn`; 0 without one.
  public var raftVersion: Int
  /// The tag `expect`, which is the server's `bootstrap_expect`; 0 without one.
  public var expect: Int
  /// Whether the tag `bootstrap` is present.
  public var bootstrapsAlone: Bool
  /// Whether the tag `nonvoter` is absent. It does not say whether Raft has made the server a voter.
  public var isVoter: Bool
  /// Tag `witness`: the server votes but does not serve clients.
  public var isWitness: Bool
  /// Tag `alerts`: the server has a receiver for notifications.
  public var sendsAlerts: Bool
  /// The tag `ap_zone`: the server's redundancy zone, or empty if it has none.
  public var zone: String
  /// The gossip IP with the tag `port`: the address for Raft and for RPCs between servers.
  public var address: SocketAddress
  /// The tags `rpc_addr` and `port`: the address that is advertised to clients.
  public var clientAddress: SocketAddress
  /// Speaks nomadd's bootstrap protocol of this version or later; 0 for Nomad servers.
  public var nomaddVersion: Int
  /// The tag `nomadd_version`: nomadd's own version. Empty for Nomad.
  public var release: String
  /// ID of the cluster that the server belongs to; empty before there is one, and for Nomad servers.
  public var cluster: String
  /// The tag `met` of a server without a cluster: its `BootstrapRecord.metCluster`.
  public var metCluster: String
  /// Whether the tag `unheard` is present: the server leads, and most clients have fallen silent together.
  public var areClientsSilent: Bool
  /// The tag `expires`: which of the server's credentials are about to expire, in the text form of `Expiry`; mostly
  /// empty.
  public var expiries: String
  /// Whether the tag `disk_hangs` is present: its disk has not completed a write for some seconds.
  public var isDiskHanging: Bool
  /// Whether the tag `disk_full` is present.
  public var isDiskNearlyFull: Bool
  /// The tag `silent` of a leader: the `shortID`s of the servers that gossip shows alive and that do not answer it.
  public var unresponsiveServers: [String]

  /// Why a member is not a server; logged once, and the member is ignored everywhere else.
  public enum Refusal: Error, Hashable, Sendable {
    case role
    case tag(String)
  }

  /// Throws if `role` is not `nomad`, if `port` or `build` is missing or invalid, or if a numeric tag is not a number.
  public init(
    name: String, gossipAddress: SocketAddress, tags: SerfTags, status: Status
  ) throws(Refusal) {
    func integer(_ key: String, absent: Int?) throws(Refusal) -> Int {
      guard let text = tags[key] else {
        guard let absent else { throw .tag(key) }
        return absent
      }
      guard let value = Int(text) else { throw .tag(key) }
      return value
    }
    guard tags["role"] == "nomad" else { throw .role }
    // Raft could not read its configuration back with a longer ID. Repairing invalid UTF-8 can triple a tag's size.
    guard (tags["id"] ?? "").utf8.count <= RaftWire.nameBytesMax else { throw .tag("id") }
    guard let port = UInt16(exactly: try integer("port", absent: nil)) else { throw .tag("port") }
    guard let build = tags["build"], Self.isVersion(build) else { throw .tag("build") }
    self.gossipName = name
    self.gossipAddress = gossipAddress
    self.status = status
    self.build = build
    id = tags["id"] ?? "unknown"
    region = tags["region"] ?? ""
    datacenter = tags["dc"] ?? ""
    raftVersion = try integer("raft_vsn", absent: 0)
    expect = try integer("expect", absent: 0)
    nomaddVersion = try integer("nomadd", absent: 0)
    release = tags["nomadd_version"] ?? ""
    cluster = tags["cluster"] ?? ""
    // It is stored and announced again, so it must be no longer than a real ID.
    metCluster = String(decoding: (tags["met"] ?? "").utf8.prefix(NodeID.textLength), as: UTF8.self)
    areClientsSilent = tags["unheard"] != nil
    expiries = tags["expires"] ?? ""
    isDiskHanging = tags["disk_hangs"] != nil
    isDiskNearlyFull = tags["disk_full"] != nil
    unresponsiveServers = tags["silent"]?.split(separator: ",").map(String.init) ?? []
    bootstrapsAlone = tags["bootstrap"] != nil
    isVoter = tags["nonvoter"] == nil
    isWitness = tags["witness"] != nil
    sendsAlerts = tags["alerts"] != nil
    zone = tags["ap_zone"] ?? ""
    address = SocketAddress(gossipAddress.host, port: port)
    clientAddress = SocketAddress(tags["rpc_addr"].flatMap { IPAddress($0) } ?? gossipAddress.host, port: port)
  }

  /// Whether this is a HashiCorp Nomad server, which models all the data that a region may hold.
  public var isNomad: Bool { nomaddVersion == 0 }

  /// Whether the server is known to have no receiver for notifications.
  public var lacksAlerts: Bool { supports(.alerts) && !sendsAlerts }

  /// The ID in the Raft configuration: `id` from Raft protocol 3 on, and the address before that.
  public var raftID: String { raftVersion >= 3 ? id : "\(address)" }

  /// An abbreviated ID for use in gossip tags, which are limited to 512 bytes in total.
  var shortID: String { String(id.prefix(8)) }

  /// Starts like a version: digits, then a dot or the end.
  private static func isVersion(_ text: String) -> Bool {
    let head = text.prefix { $0.isNumber }
    return !head.isEmpty && (head.endIndex == text.endIndex || text[head.endIndex] == ".")
  }

  /// The tags of the local server.
  static func tags(of configuration: RegionConfiguration, _ announcement: RegionMachine.Announcement) -> [String:
    String]
  {
    var tags = [
      "role": "nomad", "region": configuration.name, "dc": configuration.datacenter,
      "build": announcement.build,
      "vsn": "1", "mvn": "1", "raft_vsn": "\(configuration.raftProtocol)", "id": configuration.id,
      "rpc_addr": "\(configuration.rpcAdvertise.host)", "port": "\(configuration.rpcAdvertise.port)",
      "nomadd": "\(RegionMachine.protocolVersion)",
    ]
    if configuration.testOverrides.isNomad { tags["nomadd"] = nil }
    if let cluster = announcement.cluster {
      tags["cluster"] = cluster
    } else if !announcement.metCluster.isEmpty {
      tags["met"] = announcement.metCluster
    }
    if announcement.areClientsSilent { tags["unheard"] = "1" }
    if !configuration.release.isEmpty { tags["nomadd_version"] = configuration.release }
    if !configuration.revision.isEmpty { tags["revision"] = configuration.revision }
    if configuration.bootstrapExpect != 0 { tags["expect"] = "\(configuration.bootstrapExpect)" }
    if !announcement.expiries.isEmpty { tags["expires"] = announcement.expiries }
    if announcement.replicationProblem.isDiskHanging { tags["disk_hangs"] = "1" }
    if announcement.replicationProblem.isDiskNearlyFull { tags["disk_full"] = "1" }
    if !announcement.replicationProblem.unresponsiveServers.isEmpty {
      tags["silent"] = announcement.replicationProblem.unresponsiveServers.joined(separator: ",")
    }
    if announcement.isFounder { tags["bootstrap"] = "1" }
    if !configuration.isVoter { tags["nonvoter"] = "1" }
    if configuration.isWitness { tags["witness"] = "1" }
    if configuration.sendsAlerts { tags["alerts"] = "1" }
    if !configuration.upgradeVersion.isEmpty { tags["ap_version"] = configuration.upgradeVersion }
    if !configuration.redundancyZone.isEmpty { tags["ap_zone"] = configuration.redundancyZone }
    return tags
  }
}
