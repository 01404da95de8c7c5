import Base
import Client
import Glibc
import HTTP
import Mesh
import Reactor
import Workload

/// The public ports of a group over IPv6.
///
/// A group has only an IPv4 address, and the kernel does not translate between the families. So each port gets the
/// relay that Docker starts for its own containers. It outlives the agent.
extension NetworkAttachment {
  static let relayName = "docker-proxy"

  /// Nil on a host without Docker.
  static var relayProgram: String? {
    NetworkSettings.find(relayName, in: "/usr/bin:/usr/sbin:/usr/libexec/docker:/usr/local/bin")
  }

  private var relays: [JSONValue] { record["relays"]?.array ?? [] }

  mutating func planRelays(for request: NetworkRequest) {
    let ports = request.ports.filter { isBridge && request.publicPorts.contains($0.label) }
    record["relays"] = .array(
      ports.flatMap { port in
        HostPort.Transport.allCases.map { transport -> JSONValue in
          [
            "transport": .string(transport.rawValue), "port": .string("\(port.value)"),
            "to": .string("\(port.to > 0 ? port.to : port.value)"),
          ]
        }
      })
  }

  /// Starts the relays that do not run, or that lead to a former address.
  mutating func startRelays() throws(TaskFailure) {
    var all = relays
    let due = all.indices.filter { Self.process(of: all[$0]) == nil || all[$0]["address"]?.string != address }
    guard !due.isEmpty, !address.isEmpty, HostNetwork.hasIPv6, let program = Self.relayProgram else { return }
    for index in due {
      if let former = Self.process(of: all[index]) { kill(former, SIGKILL) }
      var relay = all[index].object ?? JSONObject()
      var words = [program, "-host-ip", "::", "-container-ip", address]
      for (option, key) in [("-proto", "transport"), ("-host-port", "port"), ("-container-port", "to")] {
        words += [option, relay[key]?.string ?? ""]
      }
      // The relay reports its start on descriptor 3.
      let script = #""$@" </dev/null >/dev/null 2>&1 3>&1 & printf %s $!"#
      let id = try PrivateHost.run(["setsid", "--wait", "sh", "-c", script, "sh"] + words)
      relay["address"] = .string(address)
      relay["process"] = .string(id)
      relay["start"] = Int32(id).flatMap { ProcessStatus(of: $0) }.map { JSONValue.string("\($0.start)") }
      all[index] = .object(relay)
      record["relays"] = .array(all)
      try store()
    }
  }

  func stopRelays() { for id in relays.compactMap(Self.process) { kill(id, SIGKILL) } }

  /// Nil unless the relay runs.
  private static func process(of relay: JSONValue) -> Int32? {
    guard let id = relay["process"]?.string.flatMap({ Int32($0) }), let status = ProcessStatus(of: id),
      "\(status.start)" == relay["start"]?.string, !status.hasEnded
    else { return nil }
    return id
  }
}
