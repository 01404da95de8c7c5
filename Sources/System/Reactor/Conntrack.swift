import CSystem

/// The kernel's conntrack table, which keeps the address translation that a flow got with its first packet.
public enum Conntrack {
  /// Deletes conntrack entries, so that the firewall evaluates their flows again. This affects the UDP flows from the
  /// IPv4 address `source`, unless that is 0, and those to one of `ports`. Blocks. Throws if the kernel does not list
  /// its flows.
  public static func deleteUDP(from source: UInt32, orTo ports: [UInt16]) throws(LoopError) {
    let code = unsafe csystem_udp_flows_delete(source, ports, ports.count)
    guard code == 0 else { throw LoopError(code, "cannot reset the kernel's UDP flows") }
  }
}
