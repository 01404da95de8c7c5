import Base
import Client
import Workload

/// Which devices the operator offers to tasks, from the blocks of Nomad's plugins for NVIDIA and USB.
public struct DeviceSettings: Sendable {
  /// The vendor or product IDs that pass. An empty `included` stands for all.
  struct Filter {
    var included: [UInt16] = []
    var excluded: [UInt16] = []

    func allows(_ id: UInt16) -> Bool { !excluded.contains(id) && (included.isEmpty || included.contains(id)) }
  }

  var offersCards = true
  var ignoredCards: [String] = []
  /// The name under which Docker knows NVIDIA's runtime.
  var runtime = "nvidia"
  /// A USB device may be the host's keyboard or disk, so none is offered until the operator configures the plugin.
  var offersUSB = false
  var vendors = Filter()
  var products = Filter()
  /// The time between two fingerprints: the shortest that a plugin asks for.
  var period = Interval.minutes(1)

  public init() {}

  /// Reads `client.options`, which include those of the plugins' blocks. Throws for a value that cannot be read.
  public mutating func apply(_ options: NameMap<String>) throws(TaskFailure) {
    offersUSB = options["usb.enabled"]?.isOptionOn ?? options.names.contains { $0.hasPrefix("usb.") }
    var periods: [Interval] = []
    for (key, text) in options {
      switch key {
      case "nomad-device-nvidia.enabled": offersCards = text.isOptionOn
      case "nomad-device-nvidia.ignored_gpu_ids": ignoredCards = text.optionList
      case "docker.nvidia_runtime": runtime = text
      case "usb.included_vendor_ids": vendors.included = try Self.ids(text, key)
      case "usb.excluded_vendor_ids": vendors.excluded = try Self.ids(text, key)
      case "usb.included_product_ids": products.included = try Self.ids(text, key)
      case "usb.excluded_product_ids": products.excluded = try Self.ids(text, key)
      case "nomad-device-nvidia.fingerprint_period", "usb.fingerprint_period":
        guard let time = GoDuration.parse(text), time > .zero else {
          throw TaskFailure(.setup, "\(key) is \(text.quoted), which is not a duration; write it like \"1m\"")
        }
        periods.append(min(max(time, .seconds(1)), .hours(24)))
      default: break
      }
    }
    period = periods.min() ?? period
  }

  private static func ids(_ list: String, _ key: String) throws(TaskFailure) -> [UInt16] {
    try list.optionList.map { text throws(TaskFailure) in
      if text.lowercased().hasPrefix("0x"), let id = UInt16(text.dropFirst(2), radix: 16) { return id }
      // `lsusb` prints IDs such as 0403, which are not decimal.
      if let id = UInt16(text), "\(id)" == text { return id }
      throw TaskFailure(.setup, "\(key) has \(text.quoted), which is no USB ID; write it like 0x1cf1")
    }
  }
}
