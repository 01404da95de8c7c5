import Base
import Testing
import Workload

@testable import Client
@testable import Runner

@Suite struct PortHolderTests {
  @Test func `sockets that wait for peers are found in the kernel's tables`() {
    let rest = "00000000:00000000 00:00000000 00000000   100        0 77 1"
    let table = """
        sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
         0: 0100007F:1226 00000000:0000 0A \(rest)
         1: 0100007F:1227 0100007F:9C40 01 \(rest)
         2: 00000000000000000000000001000000:0016 00000000000000000000000000000000:0000 0A \(rest)
      """
    let found = PortHolder.listeners(in: table, state: "0A")
    #expect(found.map { "\($0.address) \($0.user) \($0.inode)" } == ["127.0.0.1:4646 100 77", "[::1]:22 100 77"])
  }

  /// Nothing listens on port 9 of the machines that run tests.
  @Test(arguments: [(9, true, true), (9, false, false), (10, true, false)])
  func `the port of a program that is sent secrets is not mapped while that is down`(
    port: Int, isEverywhere: Bool, isRefused: Bool
  ) {
    let ports = [AllocatedPort("web", value: port, hostIP: "10.0.0.5")]
    let trusted = [PortHolder(SocketAddress(.loopback, port: 9), name: "the agent's Vault")]
    var refusal: String?
    do throws(TaskFailure) { try PortHolder.requireFree(ports, everywhere: isEverywhere, trusted: trusted) } catch {
      refusal = error.text
    }
    let expected = "port 9 (\"web\") is held by the agent's Vault at 127.0.0.1:9; choose another port"
    #expect(refusal == (isRefused ? expected : nil))
  }
}
