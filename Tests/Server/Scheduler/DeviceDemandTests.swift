import Base
import JSON
import Testing
import Workload

@testable import Scheduler

@Suite struct DeviceDemandTests {
  private let card = DeviceKind(vendor: "nvidia", type: "gpu", name: "T4")

  @Test func `a constraint on IDs selects those instances`() {
    let constraint: JSONValue = ["LTarget": "${device.ids}", "Operand": "set_contains", "RTarget": "b, c"]
    let demand = DeviceDemand(RequestedDevice(["Name": "gpu", "Count": 1, "Constraints": [constraint]]))
    #expect(demand.accepts(card, [:]))
    #expect(["a", "b", "c"].filter { demand.accepts(instance: $0) } == ["b", "c"])
  }

  @Test func `a card stays taken when its model gets another name`() {
    let occupancy = Occupancy(devices: [AllocatedDevice(kind: card, ids: ["a"])])
    #expect(occupancy.deviceIDs(of: DeviceKind(vendor: "nvidia", type: "gpu", name: "NVIDIA T4")) == ["a"])
  }

  @Test func `a request for no device is never placed`() {
    #expect(!DeviceDemand(RequestedDevice(["Name": "gpu", "Count": 0])).accepts(card, [:]))
  }
}
