/// A port of the host, for one protocol. Its description is as ufw and firewalld write it: `53/udp`.
public struct HostPort: Hashable, Sendable, CustomStringConvertible {
  /// The raw value is the protocol's name in firewall rules and in `/proc/net`.
  public enum Transport: String, CaseIterable, Sendable { case tcp, udp }

  public let number: Int
  public let transport: Transport

  public init(_ number: Int, _ transport: Transport) {
    self.number = number
    self.transport = transport
  }

  /// What a port of a job stands for, since a job names no protocol.
  public static func both(_ number: Int) -> [HostPort] { Transport.allCases.map { HostPort(number, $0) } }

  public var description: String { "\(number)/\(transport.rawValue)" }
}
