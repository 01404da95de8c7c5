import Base

/// Where clouds serve a host's metadata and credentials.
public enum MetadataService {
  /// Most clouds use link-local addresses, and Alibaba's uses the last.
  public static let ipv4 = ["169.254.0.0/16", "100.100.100.200/32"]
  /// The link-local addresses, and those of Amazon, Google, Akamai, Scaleway and Oracle.
  public static let ipv6 = [
    "fe80::/10", "fd00:ec2::/64", "fd20:ce::254/128", "fd00:a9fe:a9fe::1/128", "fd00:42::42/128",
    "fd00:c1::a9fe:a9fe/128",
  ]
  private static let networks = (ipv4 + ipv6).compactMap { IPNetwork($0) }

  /// Whether some cloud has its service at this address.
  public static func contains(_ address: IPAddress) -> Bool { networks.contains { $0.contains(address) } }
}
