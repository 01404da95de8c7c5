import Base
import Client
import Glibc
import Mesh
import Reactor
import Workload

/// The network namespace of a task that has an address in the private network. The functions block.
struct TaskNamespace {
  let path: String

  /// Nil if the task has ended, or is on the host's network.
  static func of(_ processes: TaskProcesses) -> TaskNamespace? {
    let own = HostNetwork.inode(of: "/proc/self/ns/net")
    let paths = TaskUsage.measure([("", processes)]).flatMap(\.processes).sorted { $0.start < $1.start }
      .map { "/proc/\($0.id)/ns/net" }
    return paths.first { HostNetwork.inode(of: $0) ?? own != own }.map(TaskNamespace.init)
  }

  /// Leads 127.0.0.11, where programs that were made for Docker ask for names, to the node's name server.
  func redirectNames(from address: String, to server: IPAddress) throws(TaskFailure) {
    // In its own networks Docker listens there itself, and forwards to the node.
    guard !(try table("udp").contains(": 0B00007F:")), !(try table("fib_trie").contains("127.0.0.10\n")) else { return }
    let rules = """
      table ip nomadd {}
      delete table ip nomadd
      table ip nomadd {
        chain names {
          type nat hook output priority -100
          ip daddr 127.0.0.11 meta l4proto { tcp, udp } th dport 53 dnat to \(server)
        }
      }

      """
    try run(["nft", "-f", "-"], rules)
    // A packet from a loopback address could not leave. A route to a /32 would count as an address of the task.
    try run("ip route replace local 127.0.0.10/31 dev lo src \(address) table local".fields(separatedBy: " "))
  }

  /// Lets a container reach itself through a stable address, which Docker's bridge does not.
  func allowHairpin() throws(TaskFailure) {
    let port: NetworkDevice?
    do { port = try NetworkDevice.peer(of: GroupNetwork.interface, in: path) } catch {
      throw TaskFailure(.setup, "\(error)")
    }
    var bytes = [CChar](repeating: 0, count: Int(IF_NAMESIZE))
    guard let port, unsafe if_indextoname(UInt32(clamping: port.index), &bytes) != nil else { return }
    let name = String(decoding: bytes.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    try PrivateHost.run(["ip", "link", "set", name, "type", "bridge_slave", "hairpin", "on"])
  }

  func run(_ words: [String], _ input: String = "") throws(TaskFailure) {
    try PrivateHost.run(["nsenter", "--net=\(path)"] + words, input)
  }

  private func table(_ name: String) throws(TaskFailure) -> String {
    do { return try NetworkNamespace.table(name, in: path) } catch { throw TaskFailure(.setup, "\(error)") }
  }
}
