import Base
import Workload

/// The chains of a `ServicePlan`, and the sets that they read. An instance on another node changes only the sets.
public struct ServiceRules: Equatable, Sendable {
  var chains = ""
  var sets: [ElementSet] = []
}

/// The plan in the language of nftables. Only numbers and parsed addresses get into the text.
extension ServicePlan {
  /// The set in which the rules note the source, destination and port of what they refuse.
  public static let refusedSet = "refused"

  private static let bridges = "{ \"\(PrivateDevice.groups)\", \"\(PrivateDevice.containers)\" }"
  private static let transports = "meta l4proto { tcp, udp }"

  /// For `PrivateFirewall.services`.
  public var rules: ServiceRules {
    // The chains of a replaced table run for a moment after its maps were emptied, and would refuse everything. They
    // tell that by this map, which comes first, and then only drop new connections, whose packets are sent again.
    var refuse = "  map current { type nf_proto : verdict; elements = { ipv4 : goto answer, ipv6 : goto answer }; }\n"
    refuse += Self.chain("refuse", ["meta nfproto vmap @current", "ct state established accept", "drop"])
    // ICMP is rate-limited, so TCP gets a reset. One stray packet must not end a connection.
    refuse += Self.chain("answer", ["ct state invalid drop", "meta l4proto tcp reject with tcp reset", "reject"])
    var sets: [ElementSet] = []
    let translation = pool.map { self.translation(in: $0, &sets) } ?? ""
    let separation = input.directory.isClosed ? self.separation(&sets) : ""
    return ServiceRules(chains: refuse + translation + separation + downloads, sets: sets)
  }

  /// The kernel sees where a download really goes, after any redirect, submodule or change of a name's address.
  /// It does not know the job, so a tenant's download reaches only what the tasks of all jobs do.
  private var downloads: String {
    func without(_ privilege: NetworkPrivilege, _ target: String) -> String {
      let groups = Self.list(Reach.downloadGroups(without: privilege).map(String.init))
      return "meta skgid \(groups) tcp dport != 53 \(target) reject with tcp reset"
    }
    var rules = [
      "type filter hook output priority -150", without(.metadata, "ip daddr \(Self.list(MetadataService.ipv4))"),
      without(.metadata, "ip6 daddr \(Self.list(MetadataService.ipv6))"),
    ]
    guard input.directory.isClosed else { return Self.chain("downloads", rules) }
    rules += [
      without(.jobs, "ip daddr \(input.network)"), "ip daddr \(input.network) accept",
      "ip daddr . tcp dport @public_ports accept", without(.hosts, "ip daddr @hosts"),
      without(.hosts, "oifname \"lo\""),
      // Tasks have no IPv6, and the hosts' addresses there are not known.
      without(.hosts, "meta nfproto ipv6"),
    ]
    rules += ["docker", "br-", "podman", "cni"].map { without(.hosts, "oifname \"\($0)*\"") }
    return Self.chain("downloads", rules)
  }

  /// The map `targetN` has the Nth instance of each service. Its rule takes one in N connections, and is passed over
  /// for a service with fewer instances. So each gets the same share, and the rules need not know how many there are.
  private func translation(in pool: ServicePool, _ sets: inout [ElementSet]) -> String {
    var places = 4
    while routes.contains(where: { $0.targets.count > places }) { places *= 2 }
    var elements = [[ElementSet.Element]](repeating: [], count: places)
    for route in routes {
      guard let address = route.address else { continue }
      for (place, target) in route.targets.enumerated() {
        elements[place].append(.init(.address(address), to: .address(target)))
      }
    }
    sets += elements.enumerated().map { ElementSet("target\($0 + 1)", "ipv4_addr : ipv4_addr", $1) }
    let choices = (1...places).reversed().map {
      ($0 == 1 ? "" : "numgen random mod \($0) == 0 ") + "dnat ip to ip daddr map @target\($0)"
    }
    var text = Self.chain("choose", choices + ["goto refuse"])
    for hook in ["prerouting", "output"] {
      text += Self.chain("stable_\(hook)", ["type nat hook \(hook) priority -110", "ip daddr \(pool) goto choose"])
    }
    // The reply of a task that has reached itself, or an unseen neighbour, must come back through the host.
    let local = Set(routes.flatMap(\.targets)).intersection(callers.keys)
    sets.append(ElementSet("same", "ipv4_addr . ipv4_addr", local.map { .init(.address($0), .address($0)) }))
    let detour = input.seesNeighbours ? "ip saddr . ip daddr @same" : "ip daddr \(input.subnet)"
    return text
      + Self.chain(
        "stable_sources",
        [
          "type nat hook postrouting priority srcnat - 2",
          // A packet that has missed both tables while one replaced the other is translated when it is sent again.
          "ip daddr \(pool) drop",
          "ct original ip daddr \(pool) \(detour) masquerade",
          "ct original ip daddr \(pool) ip saddr \(input.subnet) snat ip to ip saddr",
        ])
  }

  /// The decision comes before any translation, because a refusal from a bridge is not translated back.
  private func separation(_ sets: inout [ElementSet]) -> String {
    let access = Separation(self)
    var text = "  set \(Self.refusedSet) { type ipv4_addr . ipv4_addr . inet_service; flags dynamic, timeout; "
    text += "timeout 15s; size 256; }\n"
    let note = "add @\(Self.refusedSet) { ip saddr . ip daddr . th dport }"
    text += Self.chain("forbid", ["tcp flags & (syn | ack) == syn \(note)", "meta l4proto udp \(note)", "goto refuse"])

    func accept(_ jobs: Set<JobKey>) -> String {
      jobs.isEmpty ? "" : "ip saddr \(Self.list(jobs.flatMap { access.callers[$0] ?? [] })) accept"
    }
    // Destinations that admit the same jobs share a chain, so the text does not grow with the product of both.
    var verdicts: [Set<JobKey>: ElementSet.Value] = [:]
    let audiences = Set(access.ports.values).union(access.addresses.values).union([[]])
      .map { (jobs: $0, rule: accept($0)) }
    for (number, audience) in audiences.sorted(by: { $0.rule < $1.rule }).enumerated() {
      text += Self.chain("callers\(number)", [audience.rule, "goto forbid"])
      verdicts[audience.jobs] = .chain("callers\(number)")
    }
    func element(_ port: Separation.Port, to verdict: ElementSet.Value? = nil) -> ElementSet.Element? {
      UInt16(exactly: port.number).map { .init(.address(port.address), .port($0), to: verdict) }
    }
    let ports = access.ports.compactMap { element($0, to: verdicts[$1]) }
    let tasks = access.addresses.filter { !$0.value.isEmpty }.map { ElementSet.Element(.address($0), to: verdicts[$1]) }
    sets += [
      ElementSet("task_ports", "ipv4_addr . inet_service : verdict", ports),
      ElementSet("tasks", "ipv4_addr : verdict", tasks),
      ElementSet(
        "apart", "ipv4_addr . ipv4_addr",
        access.apart.flatMap { own, others in others.map { .init(.address(own), .address($0)) } }),
      ElementSet("nodes", "ipv4_addr", subnets.values.map { .init(.address("\($0.node)")) }),
      ElementSet("hosts", "ipv4_addr", access.hosts.map { .init(.address($0)) }),
      ElementSet("public_ports", "ipv4_addr . inet_service", access.publicPorts.compactMap { element($0) }),
    ]

    let port = "\(Self.transports) ip daddr . th dport"
    let monitors = accept(access.holders(of: .jobs))
    // A node itself refuses its ports that belong to no task.
    text += Self.chain(
      "to_task",
      [
        "ip saddr . ip daddr @apart goto refuse", monitors, "\(port) vmap @task_ports", "ip daddr vmap @tasks",
        "ip daddr @nodes accept", "goto forbid",
      ]
    )
    text += Self.chain("to_host", ["\(port) @public_ports accept", accept(access.holders(of: .hosts)), "goto forbid"])
    // Clouds also serve names and the time there.
    text += Self.chain(
      "to_metadata",
      ["\(Self.transports) th dport { 53, 123 } accept", accept(access.holders(of: .metadata)), "goto forbid"])
    let others = ["iifname != \(Self.bridges) accept", "ct direction reply accept", "ct state related accept"]
    let served = Self.list(([53] + input.agentPorts).map(String.init))
    text += Self.chain(
      "sender",
      ["type filter hook prerouting priority -150"] + others + [
        "\(Self.transports) th dport \(served) fib daddr type local accept",
        "meta l4proto icmp fib daddr type local accept",
        "ip daddr \(input.network) goto to_task",
        "meta l4proto { icmp, ipv6-icmp } accept",
        "ip6 daddr fe80::/10 goto refuse",
        "ip daddr \(Self.list(MetadataService.ipv4)) goto to_metadata",
        "ip daddr @hosts goto to_host",
        "fib daddr type local goto to_host",
      ])
    guard let pool else { return text }
    // The stable address of a task on the host's network leads to its node, where other jobs have ports too.
    let recheck = "ct original ip daddr \(pool) ip daddr @nodes goto to_task"
    return text + Self.chain("translated", ["type filter hook prerouting priority -90"] + others + [recheck])
  }

  private static func list(_ elements: [String]) -> String { "{ \(Set(elements).sorted().joined(separator: ", ")) }" }

  private static func chain(_ name: String, _ rules: [String]) -> String {
    "  chain \(name) {\n\(rules.filter { !$0.isEmpty }.map { "    \($0)\n" }.joined())  }\n"
  }
}
