import Base
import Glibc
import HTTP
import Reactor
import Workload

/// The ingress's floating address on one of this host's interfaces. Its methods block.
public struct FloatingAddress: Sendable {
  public let address: IPAddress
  private let device: String
  /// False if a provider routes it here, so that no neighbour asks for it.
  private let isOnLink: Bool
  /// A router that answered when the address was taken.
  private var gateway: IPAddress?

  /// Outlasts a restart of the agent, but like the address no reboot.
  private static let file: String = "/run/nomadd-floating-address"
  /// The kernel removes the address this many seconds after its last renewal, so also if the agent has died.
  private static let lifetime: String = "10"

  /// The one that an agent on this host has taken, and has not given up.
  public static var current: FloatingAddress? {
    let words: [String] = FileBytes.read(file)?.split(separator: " ").map(String.init) ?? []
    guard words.count == 4, let address = IPAddress(words[0]) else { return nil }
    return FloatingAddress(
      address: address, device: words[1], isOnLink: words[2] == "true", gateway: IPAddress(words[3]))
  }

  /// Adds the address to the interface by which this host would reach it.
  static func take(_ order: AddressOrder) throws -> FloatingAddress {
    guard let address = IPAddress(order.address) else { throw VolumeFailure("that is no IP address") }
    guard geteuid() == 0 else { throw VolumeFailure("a floating address needs an agent that runs as root") }
    let route = try ip(["route", "get", "\(address)"])
    guard route["type"]?.string != "local", let device = route["dev"]?.string else {
      throw VolumeFailure("\(address) is a fixed address of the host; choose one that no machine has")
    }
    let taken = FloatingAddress(address: address, device: device, isOnLink: route["gateway"] == nil)
    guard taken.isOnLink || order.isRouted else {
      throw VolumeFailure("no network of the host has \(address); if a provider routes it, add -hook")
    }
    if taken.isOnLink, order.mustBeFree, try LinkNeighbours(device: device)?.hasAnswer(for: address) == true {
      throw VolumeFailure("another machine on the link has \(address); choose one that is free")
    }
    try taken.save()
    do { try taken.renew(announces: true) } catch {
      try taken.giveUp()
      throw error
    }
    // The address works without a router, and the renewals look for one again.
    return (try? taken.withGateway()) ?? taken
  }

  /// Looks for a router, if none is known. By its silence, this host can later tell that it is cut off.
  func withGateway() throws -> FloatingAddress {
    let family = address.networkBytes.count == 4 ? "-4" : "-6"
    guard gateway == nil,
      let router = try Self.ip([family, "route", "show", "default", "dev", device])["gateway"]?.string.flatMap({
        IPAddress($0)
      }),
      try LinkNeighbours(device: device)?.hasAnswer(for: router) == true
    else { return self }
    var copy = self
    copy.gateway = router
    try copy.save()
    return copy
  }

  private func save() throws {
    let text = "\(address) \(device) \(isOnLink) \(gateway?.description ?? "-")"
    guard FileBytes.replaceAtomically(Self.file, with: Array(text.utf8)) else {
      throw VolumeFailure(cannot: "write \(Self.file)")
    }
  }

  /// The address is deprecated from the start, so that this host's own connections do not come from it.
  func renew(announces: Bool) throws {
    // IPv6 would wait a second for duplicates, and find the former holder.
    let options =
      ["valid_lft", Self.lifetime, "preferred_lft", "0"] + (address.networkBytes.count == 4 ? [] : ["nodad"])
    try Self.ip(["address", "replace", "\(address)", "dev", device] + options)
    if announces, isOnLink { try LinkNeighbours(device: device)?.announce(address) }
  }

  func giveUp() throws {
    // It may have expired, or gone with its interface.
    if (try? Self.ip(["address", "show", "dev", device, "to", "\(address)"]))?["ifname"] != nil {
      try Self.ip(["address", "delete", "\(address)/\(address.networkBytes.count * 8)", "dev", device])
    }
    unsafe unlink(Self.file)
  }

  /// What the link says about a host that gets no orders.
  enum Finding {
    case nothing, rival, cutOff
  }

  func probe() -> Finding {
    guard let link = LinkNeighbours(device: device) else { return .nothing }
    do {
      if isOnLink, try link.hasAnswer(for: address) { return .rival }
      return try gateway.map(link.hasAnswer) == false ? .cutOff : .nothing
    } catch {
      // Nothing can be sent on an interface that is down.
      return .cutOff
    }
  }

  /// Runs `ip`, and returns the first object that it has printed.
  @discardableResult
  static func ip(_ words: [String]) throws -> JSONValue {
    try ProgramCall.require("ip", package: "iproute2")
    let call = ProgramCall(["ip", "-json"] + words, within: .seconds(5))
    guard call.isSuccess else {
      throw VolumeFailure("'ip \(words.joined(separator: " "))' has failed (\(call.reason))")
    }
    return call.output.isEmpty ? .null : try JSONValue(parsing: call.output).array?.first ?? .null
  }
}
