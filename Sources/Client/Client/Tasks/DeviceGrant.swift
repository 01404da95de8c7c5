import Workload

/// How a container gets the devices of its task. The I/O layer finds that out anew for each start.
public struct DeviceGrant: Hashable, Sendable {
  /// Files in `/dev`, which have the same path in the container.
  public var paths: [String] = []
  /// Names in the Container Device Interface, such as `nvidia.com/gpu=0`.
  public var cdiNames: [String] = []
  /// The runtime that adds the cards in `NVIDIA_VISIBLE_DEVICES`; empty if none is needed.
  public var runtime = ""

  public init() {}
}

extension [AllocatedDevice] {
  /// The variables that name the devices. They replace the job's, since the runtime hands out the cards that they name.
  func variables(isIsolated: Bool) -> [String: String] {
    let cards = filter(\.kind.isNvidiaCard).flatMap(\.ids).joined(separator: ",")
    let usb = filter { $0.kind.type == "usb" }.flatMap(\.ids).joined(separator: ",")
    // A plain process can open every card, and CUDA keeps it to those in its own variable.
    let all = [
      "NVIDIA_VISIBLE_DEVICES": cards, "CUDA_VISIBLE_DEVICES": isIsolated ? "" : cards, "USB_VISIBLE_DEVICES": usb,
    ]
    return all.filter { !$0.value.isEmpty }
  }
}
