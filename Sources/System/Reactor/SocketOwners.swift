import Base
import CSystem
import Glibc

/// Asks the kernel which user of this host has opened a TCP connection (sock_diag(7)).
public final class SocketOwners {
  private let netlink: Int32

  /// Nil if the kernel does not tell the owner of `listener`, which is a listening socket of this process.
  public init?(probing listener: SocketAddress) {
    netlink = csystem_owner_socket()
    let nobody = SocketAddress(listener.isIPv6 ? .any6 : .any4, port: 0)
    guard netlink >= 0, owner(ofSocketAt: listener, connectedTo: nobody) != nil else { return nil }
  }

  deinit { if netlink >= 0 { close(netlink) } }

  /// The user's ID; nil if no process of this host has that socket open.
  public func owner(ofSocketAt address: SocketAddress, connectedTo peer: SocketAddress) -> UInt32? {
    var local: csystem_address = address.system
    var remote: csystem_address = peer.system
    var user: UInt32 = 0
    return unsafe csystem_tcp_owner(netlink, &local, &remote, &user) == 0 ? user : nil
  }
}
