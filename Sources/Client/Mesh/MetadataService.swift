import Base
import Workload

/// Where clouds serve a host's metadata and credentials. Artifacts and checks are requested from the host, but a job
/// chooses their addresses, so they need the same privilege as its tasks.
public enum MetadataService {
  /// The ID of the group whose processes the rules keep away. Debian and systemd assign it to nobody.
  public static let barredGroup: UInt32 = 65533

  /// Most clouds use link-local addresses, and Alibaba's uses the last.
  static let ipv4 = ["169.254.0.0/16", "100.100.100.200/32"]
  /// The link-local addresses, and those of Amazon, Google, Akamai, Scaleway and Oracle.
  static let ipv6 = [
    "fe80::/10", "fd00:ec2::/64", "fd20:ce::254/128", "fd00:a9fe:a9fe::1/128", "fd00:42::42/128",
    "fd00:c1::a9fe:a9fe/128",
  ]
  private static let networks = (ipv4 + ipv6).compactMap { IPNetwork($0) }

  /// Whether some cloud has its service at this address.
  public static func contains(_ address: IPAddress) -> Bool { networks.contains { $0.contains(address) } }
}

extension ServiceDirectory {
  /// Whether the job with this `accessKey` may reach the metadata service.
  public func opensMetadata(to job: JobKey) -> Bool {
    !isClosed || jobs.contains { $0.key == job && $0.has(.metadata) }
  }
}
