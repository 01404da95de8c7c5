import Compose
import JSON
import Testing

@Suite struct DeviceConversionTests {
  private func reserving(_ request: String) throws -> Converted {
    try Converted(service: "deploy: {resources: {reservations: {devices: [{\(request)}]}}}")
  }

  private func counts(_ converted: Converted) -> [Int64] {
    let devices = converted.task?["Resources"]?["Devices"]?.array ?? []
    return devices.filter { $0["Name"]?.string == "nvidia/gpu" }.compactMap { $0["Count"]?.integer }
  }

  private func notes(_ converted: Converted) -> String { "\(converted.result.notes)" }

  @Test func `reserved cards become a device block`() throws {
    let two = try reserving("driver: nvidia, count: 2, capabilities: [gpu]")
    #expect(counts(two) == [2] && !notes(two).contains("device"))
    let named = try reserving("device_ids: [GPU-a, GPU-b], capabilities: [gpu]")
    #expect(counts(named) == [2] && named.text.contains(#""GPU-a,GPU-b""#))
    #expect(
      try notes(reserving("driver: nvidia, device_ids: ['1'], capabilities: [gpu]")).contains("scheduler chooses"))
  }

  @Test(arguments: ["gpus: all", "gpus: [{count: -1}]", "runtime: nvidia\n    gpus: [{driver: nvidia}]"])
  func `all cards become one, with a note`(line: String) throws {
    let converted = try Converted(service: line)
    #expect(counts(converted) == [1])
    #expect(notes(converted).contains("one card, not all") && !notes(converted).contains("allow_runtimes"))
  }

  @Test(arguments: ["capabilities: [tpu]", "driver: cdi, device_ids: [amd.com/gpu=0], capabilities: [gpu]"])
  func `another device is refused`(request: String) {
    let error = #expect(throws: ComposeError.self) { try reserving(request) }
    #expect(error?.description.contains("Only NVIDIA") == true)
  }
}
