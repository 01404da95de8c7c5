import Base
import Workload

/// The iptables rules that stand in for Docker's after a flush, for the containers of the private network alone.
///
/// They follow from what runs, are in chains of their own, and go when Docker has its rules again. Docker's chains are
/// only made, empty, because it refuses ports and networks without them.
public struct SubstituteRules: Equatable, Sendable {
  /// A published port of a running container. Both addresses are IPv4.
  public struct Mapping: Hashable, Sendable {
    let transport: HostPort.Transport
    /// Where it is published.
    public let host: SocketAddress
    let container: SocketAddress

    public init(_ transport: HostPort.Transport, from host: SocketAddress, to container: SocketAddress) {
      self.transport = transport
      self.host = host
      self.container = container
    }

    fileprivate var rule: String {
      (host.host.isUnspecified ? "" : "-d \(host.host)/32 ") + "! -i \(PrivateDevice.containers) "
        + "-p \(transport.rawValue) -m \(transport.rawValue) --dport \(host.port) -j DNAT --to-destination \(container)"
    }
  }

  /// One table of `iptables-save`, and the commands that change it.
  private struct Table {
    let name: String
    let lines: [String]
    var commands: [String] = []

    init(_ name: String, in saved: [Substring]) {
      self.name = name
      lines = saved.drop { $0 != "*\(name)" }.prefix { $0 != "COMMIT" }.map(String.init)
    }

    var script: String { commands.isEmpty ? "" : (["*\(name)"] + commands + ["COMMIT\n"]).joined(separator: "\n") }

    func has(_ chain: String) -> Bool { lines.contains { $0.hasPrefix(":\(chain) ") } }

    mutating func make(_ chains: [String]) { commands += chains.filter { !has($0) }.map { "-N \($0)" } }

    /// Each of `callers` is a chain's name, and then a match.
    mutating func jump(from callers: [String], to chain: String, by command: String = "-A") {
      for caller in callers {
        let start = "-A \(caller.prefix { $0 != " " }) "
        if lines.contains(where: { $0.hasPrefix(start) && $0.hasSuffix(" -j \(chain)") }) { continue }
        commands.append("\(command) \(caller) -j \(chain)")
      }
    }

    /// Gives a chain exactly these rules. Without any, it is removed.
    mutating func set(_ chain: String, to rules: [String], calledBy callers: [String], by command: String = "-A") {
      guard !rules.isEmpty else {
        commands += lines.filter { $0.hasSuffix(" -j \(chain)") }.map { "-D" + $0.dropFirst(2) }
        if has(chain) { commands += ["-F \(chain)", "-X \(chain)"] }
        return
      }
      make([chain])
      let wanted = rules.map { "-A \(chain) \($0)" }
      if lines.filter({ $0.hasPrefix("-A \(chain) ") }) != wanted { commands += ["-F \(chain)"] + wanted }
      jump(from: callers, to: chain, by: command)
    }
  }

  private let subnet: PrivateNetwork.Subnet
  private let mappings: [Mapping]

  /// The last four are those that the documentation of Docker 28 and later adds.
  private static let filterChains = [
    "", "-ISOLATION-STAGE-1", "-ISOLATION-STAGE-2", "-FORWARD", "-BRIDGE", "-CT", "-INTERNAL",
  ].map { "DOCKER" + $0 }

  public init(_ subnet: PrivateNetwork.Subnet, mappings: [Mapping]) {
    self.subnet = subnet
    self.mappings = mappings
  }

  private var masquerade: String { "-s \(subnet.containers) ! -o \(PrivateDevice.containers) -j MASQUERADE" }

  /// Whether Docker's rule for the whole network is missing. Those of ports also go whenever a container ends.
  public func isFlushed(_ saved: String) -> Bool {
    !saved.split(separator: "\n").contains("-A POSTROUTING \(masquerade)")
  }

  /// The input of `iptables-restore --noflush`; empty if all is in order. `saved` is what `iptables-save` prints, and
  /// `hasBridge` says that Docker has made the network.
  public func script(for saved: String, hasBridge: Bool) -> String {
    let lines = saved.split(separator: "\n")
    var (filter, nat) = (Table("filter", in: lines), Table("nat", in: lines))
    let bridge = PrivateDevice.containers
    let local = ["PREROUTING", "OUTPUT ! -d 127.0.0.0/8"].map { $0 + " -m addrtype --dst-type LOCAL" }
    if !filter.has("DOCKER") { filter.make(Self.filterChains) }
    nat.make(["DOCKER"])
    nat.jump(from: local, to: "DOCKER")

    let translates = !hasBridge || !isFlushed(saved)
    nat.set("NOMADD-OUT", to: translates ? [] : [masquerade], calledBy: ["POSTROUTING"])
    let served = Set(nat.lines.filter { $0.hasPrefix("-A DOCKER ") }.compactMap { $0.split(separator: " ").last })
    let lost = mappings.filter { !$0.host.host.isLoopback && !served.contains("\($0.container)") }
    // It comes first, because a reload may bring back saved rules for containers that have ended.
    nat.set("NOMADD-PORTS", to: lost.map(\.rule).sorted(), calledBy: local, by: "-I")

    let forwards = !hasBridge || filter.lines.contains { $0.contains("FORWARD -i \(bridge) ") }
    // The operator's restrictions keep their place before any permission.
    let restrictions = filter.has("DOCKER-USER") ? ["-j DOCKER-USER"] : []
    let passes = ["-i \(bridge) -j ACCEPT", "-o \(bridge) -m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT"]
    filter.set(
      "NOMADD-PASS", to: forwards && lost.isEmpty ? [] : restrictions + passes, calledBy: ["FORWARD"], by: "-I")
    return filter.script + nat.script
  }
}
