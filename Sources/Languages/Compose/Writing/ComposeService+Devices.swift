import Base
import JobFile

extension ComposeService {
  /// Turns `gpus` and `deploy.resources.reservations.devices` into `device` blocks.
  func writeDevices(
    to resources: inout JobTree, among services: [ComposeService], note: (String, ComposeValue) -> Void
  ) throws {
    let reserved = self["deploy"]?["resources"]?["reservations"]?["devices"]?.elements ?? []
    let requests = (self["gpus"]?.elements ?? []) + reserved
    for request in requests {
      let (driver, capabilities) = (request["driver"]?.text ?? "", request["capabilities"]?.texts ?? [])
      let ids = request["device_ids"]?.texts ?? []
      let isCard =
        driver == "cdi"
        ? ids.allSatisfy { $0.hasPrefix("nvidia.com/gpu=") }
        : driver == "nvidia"
          || driver.isEmpty && (capabilities.contains("gpu") || !reserved.contains { $0 === request })
      guard isCard else {
        throw ComposeError(
          "Only NVIDIA's cards are scheduled. Remove this device, or take over the job and add devices to config.",
          at: request.place)
      }
      let names = ids.map { String($0.trimmingPrefix("nvidia.com/gpu=")) }
      var count = names.contains("all") ? 0 : names.count
      if let given = request["count"], given.text != "all" { count = try given.integer() }
      if count < 1 {
        note("The task gets one card, not all. For more, raise the count of its device block.", request)
      }
      let areUUIDs = !names.isEmpty && names.allSatisfy { $0.hasPrefix("GPU-") }
      if count > 0, !names.isEmpty, !areUUIDs {
        note("The scheduler chooses the cards. A constraint on ${device.ids} selects them by UUID.", request)
      }
      if capabilities.contains(where: { !$0.isOne(of: "gpu compute utility") }) {
        note("For capabilities beyond compute and utility, set NVIDIA_DRIVER_CAPABILITIES in env.", request)
      }
      if self.count > 1 || services.contains(where: { $0 !== self && $0.wantsDevices }) {
        note(
          "Each instance waits for cards of its own. To share one, replace the device block by runtime = \"nvidia\" in "
            + "config, and set NVIDIA_VISIBLE_DEVICES.", request)
      }
      resources.block("device", "nvidia/gpu") { device in
        device.set("count", max(1, count))
        guard areUUIDs else { return }
        device.block("constraint") {
          $0.set("attribute", term: .variable("device.ids"))
          $0.set("operator", "set_contains")
          $0.set("value", names.joined(separator: ","))
        }
      }
    }
  }

  var wantsDevices: Bool {
    value.peek("gpus") != nil || value.peek("deploy")?.peek("resources")?.peek("reservations")?.peek("devices") != nil
  }
}
