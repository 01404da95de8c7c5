import Base
import Metrics
import Region
import Testing
import Wire

@testable import Server

@Suite struct ActivityTests {
  @Test func `a call is timed until the end of the turn that answers it`() {
    var calls = CallActivity()
    let methods: [RPCMethod] = [
      .nodeGetClientAllocations, .nodeUpdateStatus, .statusPing, .csiVolumeList, .nodeRegister,
    ]
    let callers = methods.indices.map { CallerID.local(LocalCallID(number: UInt64($0))) }
    for (method, caller) in zip(methods, callers) { calls.received(method, from: caller, at: .start) }
    calls.forget(.init(callers[3]))
    for caller in callers.dropFirst() { calls.answered(caller, at: .start) }
    calls.turnEnded(at: .start + .milliseconds(2))
    calls.answered(callers[0], at: .start + .seconds(1))
    calls.turnEnded(at: .start + .seconds(1))
    var metrics = Metrics(at: .start + .seconds(1))
    calls.report(into: &metrics)
    let text = metrics.prometheusText()
    for line in [
      "client_get_client_allocs_sum 1000", "client_update_status_sum 2", "client_register_count 1", "rpc_request 5",
      "rpc_status_read 1", "rpc_node_write 2", "rpc_csi_volume_list 1",
    ] {
      #expect(text.contains("nomad_nomad_\(line)\n"))
    }
    #expect(!text.contains("csi_volume_list_count"))
  }

  @Test func `entries are timed only with a stopwatch`() throws {
    #expect(try LoneServer().metrics().contains("nomad_raft_fsm_apply_count 0\n"))
    let timed = try LoneServer { $0.region.stopwatch = Stopwatch { .start } }
    #expect(timed.metrics().contains("nomad_nomad_fsm_autopilot_count 1\n"))
  }
}
