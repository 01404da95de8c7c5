import APIClient
import Base
import Flags

/// The one server whose RPC port a command measures.
struct TargetServer {
  static let options: [Option] =
    [Option("server", .string, "<name>", "The server to measure, by its name. Default: the one at the address.")]
    + TargetCluster.options

  let address: SocketAddress
  let region: String
  let access: BenchAccess
  /// Nil if the command has an RPC address, and needs no more.
  let cluster: TargetCluster?

  /// Finds the server through its cluster's API. An `-address` of the form `ip:port` names its RPC port instead, and
  /// the API is then expected on the port below.
  init(_ flags: Flags, needsCluster: Bool) throws {
    let given: SocketAddress? = SocketAddress(flags.string("address")).flatMap { $0.port == 4646 ? nil : $0 }
    if let given, !needsCluster {
      (address, cluster) = (given, nil)
      region = flags.ifGiven("region", flags.string) ?? "global"
      access = try BenchAccess(flags, region: region)
      return
    }
    let scheme: String = flags.isGiven("ca-cert") || environment("NOMAD_CACERT") != nil ? "https" : "http"
    let found = try TargetCluster(flags, url: given.map { "\(scheme)://\(SocketAddress($0.host, port: $0.port &- 1))" })
    address = try given ?? found.server(named: flags.ifGiven("server", flags.string)).address
    (cluster, region) = (found, found.region)
    access = BenchAccess(context: try found.makeTLSContext(forFleet: true), handshake: found.handshake)
  }
}
