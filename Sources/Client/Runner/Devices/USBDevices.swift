import Base
import Client
import Workload

/// Finds the USB devices that the operator allows, in sysfs. Blocks.
struct USBDevices: Sendable {
  let settings: DeviceSettings
  /// Put before the paths of the host.
  var root = ""

  private static let hubClass: UInt16 = 9
  /// Cheap adapters have no serial number, or all have the same short one, such as `0001`.
  private static let serialLengths = 6...128
  /// Serial lines, cameras and input devices are at most this far below their interface. Disks are further down.
  private static let depthMax = 3

  func find() -> [HostDevice] {
    guard settings.offersUSB else { return [] }
    // A name with a colon is an interface of a device.
    let ports = FileTree.names(in: bus).filter { !$0.contains(":") }
    var found: [HostDevice] = []
    for device in ports.compactMap(device(at:)) {
      if let twin = found.firstIndex(where: { $0.id == device.id }) {
        found[twin].fault = "two devices have this serial number, and cannot be told apart; unplug one"
      } else {
        found.append(device)
      }
    }
    return found
  }

  private var bus: String { root + "/sys/bus/usb/devices" }

  private func device(at port: String) -> HostDevice? {
    let directory = "\(bus)/\(port)"
    func text(_ file: String) -> String { FileBytes.read("\(directory)/\(file)")?.trimmed() ?? "" }
    func number(_ file: String) -> UInt16? { UInt16(text(file), radix: 16) }
    guard let vendor = number("idVendor"), let product = number("idProduct"), number("bDeviceClass") != Self.hubClass,
      settings.vendors.allows(vendor), settings.products.allows(product), let own = Self.node(of: directory)
    else { return nil }
    let kind = DeviceKind(vendor: text("idVendor"), type: "usb", name: text("idProduct"))
    // The number on the bus changes whenever a device is plugged in, so the ID has its serial number, or else its port.
    let serial = text("serial")
    let isPlain = serial.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.:".contains($0)) }
    let suffix = isPlain && Self.serialLengths.contains(serial.count) ? ":" + serial : "@" + port
    var device = HostDevice(kind: kind, id: "\(kind.vendor):\(kind.name)\(suffix)")
    for (name, file) in [
      ("vendor_id", "idVendor"), ("product_id", "idProduct"), ("class_id", "bDeviceClass"),
      ("sub_class_id", "bDeviceSubClass"), ("protocol_id", "bDeviceProtocol"),
    ] {
      device.attributes[name] = number(file).map { .number(Double($0), unit: "") }
    }
    for (name, value) in [("vendor", text("manufacturer")), ("product", text("product")), ("serial", serial)]
    where !value.isEmpty {
      device.attributes[name] = .text(value)
    }
    let interfaces = FileTree.names(in: directory, startingWith: port + ":")
    device.paths = [own] + interfaces.flatMap { Self.nodes(below: "\(directory)/\($0)", depth: Self.depthMax) }
    return device
  }

  /// Follows no links, which in sysfs lead to other devices.
  private static func nodes(below directory: String, depth: Int) -> [String] {
    guard depth > 0 else { return [] }
    return FileTree.names(in: directory).map { "\(directory)/\($0)" }.filter(FileTree.isDirectory).flatMap {
      [node(of: $0)].compactMap(\.self) + nodes(below: $0, depth: depth - 1)
    }
  }

  /// The file in `/dev` that belongs to a directory of sysfs.
  private static func node(of directory: String) -> String? {
    let key = "DEVNAME="
    let lines = (FileBytes.read(directory + "/uevent") ?? "").split(separator: "\n")
    return lines.first { $0.hasPrefix(key) }.map { "/dev/" + $0.dropFirst(key.count) }
  }
}
