import CSystem
import Glibc

/// A network device of the host, as it is at one moment.
public struct NetworkDevice: Hashable, Sendable {
  /// The kernel's number for the device.
  public let index: Int
  /// The index of the bridge that the device is a port of; 0 for none.
  public let master: Int
  /// Whether the device is administratively up, with or without a carrier.
  public let isUp: Bool

  /// Nil if there is no such device. Throws if the kernel cannot be asked.
  public static func named(_ name: String) throws(LoopError) -> NetworkDevice? {
    var link = csystem_link()
    let code = unsafe csystem_link_find(name, &link)
    if code == -ENODEV { return nil }
    guard code == 0 else { throw LoopError(code, "cannot look up the network device \(name)") }
    return NetworkDevice(index: Int(link.index), master: Int(link.master), isUp: link.is_up != 0)
  }

  /// The host's end of the veth pair whose other end is `name` in the network namespace at `path`. Nil if there is no
  /// such pair. Throws if the namespace cannot be entered.
  public static func peer(of name: String, in path: String) throws(LoopError) -> NetworkDevice? {
    var link = csystem_link()
    let code = unsafe csystem_link_find_peer(path, name, &link)
    if code == -ENODEV { return nil }
    guard code == 0 else { throw LoopError(code, "cannot look up the network device \(name) in \(path)") }
    return NetworkDevice(index: Int(link.index), master: Int(link.master), isUp: link.is_up != 0)
  }

  /// Adds the route to the subnet of one of the device's IPv4 addresses, unless the host has one. Returns whether it
  /// has done so, and throws if the kernel refuses.
  public func restoreRoute(from address: UInt32, prefixLength: Int) throws(LoopError) -> Bool {
    let code = csystem_route_add(Int32(clamping: index), address, Int32(clamping: prefixLength))
    guard code == 0 || code == -EEXIST else { throw LoopError(code, "cannot add a route") }
    return code == 0
  }
}
