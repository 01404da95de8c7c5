/// A way to addresses that only another host can reach. TLS still runs from end to end.
package protocol Tunnel: AnyObject {
  /// That host for messages, such as `ssh://root@example.com`.
  var name: String { get }
  /// No further connection can be made through it.
  var hasEnded: Bool { get }

  /// Returns a blocking socket that leads to the address. The caller closes it.
  func connect(to address: Address, withinSeconds seconds: Int32) throws(TransportError) -> Int32
}
