import Base
import Client
import Workload

/// The host's IPv4 firewall as `iptables-save` prints it, and the changes that repair the rules of allocations.
///
/// What the CNI plugins 1.1.1 write for an allocation:
///
/// - `bridge` and `portmap` each add a chain to the table `nat`, and jump to it with a rule whose comment names the
///   network and the allocation.
/// - `firewall` adds two rules to `CNI-FORWARD` that name only the address.
/// - All allocations share the jumps from the built-in chains, and the chains that mark and masquerade.
///
/// The agent adds `loopbackGuards` for each bridge.
///
/// The plugins' `CHECK` command cannot replace this comparison, because in `portmap` it fails on an intact network
/// without IPv6.
struct FirewallRules: Hashable, Sendable {
  struct Rule: Hashable, Sendable {
    let table: String
    let chain: String
    /// What follows the name of the chain.
    let text: String

    /// The word after an option such as `-j`.
    func value(of option: String) -> String? {
      text.split(separator: " ").drop { $0 != option }.dropFirst().first.map(String.init)
    }

    /// The rule's network and allocation, parsed from a comment such as `"dnat name: \"nomad\" id: \"UUID\""`.
    var owner: (network: String, allocation: AllocationID)? {
      let parts = text.split(separator: #"\""#, omittingEmptySubsequences: false)
      guard parts.count == 5, parts[0].hasSuffix("name: "), parts[2] == " id: " else { return nil }
      return AllocationID(String(parts[3])).map { (String(parts[1]), $0) }
    }

    /// The address that a rule of the plugin `firewall` admits.
    var forwardedAddress: String? {
      guard chain == "CNI-FORWARD", let prefix = value(of: "-s") ?? value(of: "-d"), prefix.hasSuffix("/32") else {
        return nil
      }
      return String(prefix.dropLast("/32".count))
    }

    fileprivate var isLoopbackGuard: Bool {
      table == "mangle" && chain == "PREROUTING" && text.hasSuffix(FirewallRules.loopbackGuardEnding)
    }

    /// Whether the rule is inserted at the top of its chain instead of being appended.
    fileprivate var comesFirst: Bool {
      ["CNI-FORWARD", "CNI-HOSTPORT-MASQ"].contains(value(of: "-j")) || (chain == "CNI-FORWARD" && isShared)
        || isLoopbackGuard
    }

    fileprivate var isShared: Bool {
      ["CNI-HOSTPORT-MASQ", "CNI-HOSTPORT-SETMARK"].contains(chain) || isLoopbackGuard
        || text.hasPrefix(#"-m comment --comment "CNI firewall plugin "#)
        || (["PREROUTING", "OUTPUT", "POSTROUTING"].contains(chain)
          && ["CNI-HOSTPORT-DNAT", "CNI-HOSTPORT-MASQ"].contains(value(of: "-j")))
    }
  }

  /// The rules in the order in which the kernel lists them.
  private(set) var rules: [Rule] = []
  /// The names of the chains, by table.
  private var chains: [String: Set<String>] = [:]
  /// The rules whose comment names an allocation.
  private var rulesByAllocation: [AllocationID: [Rule]] = [:]

  private static let builtInChains: Set<String> = ["PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"]

  private static let loopbackGuardEnding = #"-m comment --comment "nomadd keeps tasks from loopback" -j DROP"#

  /// Rules that keep tasks from reaching the host's loopback addresses. To map ports on 127.0.0.1, `portmap` enables
  /// `route_localnet`, which makes the host accept such packets from the bridge. Replies from a mapped port still pass,
  /// because `mangle` sees them while they are addressed to the bridge.
  static func loopbackGuards(bridge: String) -> [Rule] {
    ["-d", "-s"].map {
      Rule(table: "mangle", chain: "PREROUTING", text: "\($0) 127.0.0.0/8 -i \(bridge) \(loopbackGuardEnding)")
    }
  }

  /// Leaves out the rules that neither a CNI plugin nor the agent can have written, of which a host may have very many.
  init(saved text: String) {
    var table = ""
    for bytes in text.utf8.split(separator: 0x0A) {
      let words = bytes.split(separator: 0x20, maxSplits: 2).map { String(decoding: $0, as: UTF8.self) }
      guard let first = words.first else { continue }
      if first.hasPrefix("*") { table = String(first.dropFirst()) }
      if first.hasPrefix(":") { chains[table, default: []].insert(String(first.dropFirst())) }
      guard first == "-A", words.count == 3 else { continue }
      let rule = Rule(table: table, chain: words[1], text: words[2])
      let isOurs = rule.chain.hasPrefix("CNI-") || rule.chain == NetworkSettings.adminChain || rule.isLoopbackGuard
      guard isOurs || (Self.builtInChains.contains(rule.chain) && rule.value(of: "-j")?.hasPrefix("CNI-") == true)
      else { continue }
      rules.append(rule)
      if let owner = rule.owner { rulesByAllocation[owner.allocation, default: []].append(rule) }
    }
  }

  /// Formats the rules so that `init(saved:)` can read them.
  static func saved(_ rules: [Rule]) -> String { rules.map { "*\($0.table)\n-A \($0.chain) \($0.text)\n" }.joined() }

  // MARK: Ownership

  /// The allocations that have rules for one of these networks, sorted.
  func allocations(in networks: [String]) -> [AllocationID] {
    rulesByAllocation.filter { $0.value.contains { networks.contains($0.owner?.network ?? "") } }.keys.sorted()
  }

  /// The rules that name the allocation or admit `address`, and those in the chains that they, or `known`, jump to.
  /// Sorted by chain.
  func rules(of allocation: AllocationID, address: String? = nil, known: [Rule] = []) -> [Rule] {
    let own = Set(rulesByAllocation[allocation] ?? [])
    let chains = Self.ownChains(in: Array(own) + known)
    return rules.filter { rule in
      chains.contains(rule.chain) || own.contains(rule) || (address != nil && rule.forwardedAddress == address)
    }.sorted { $0.chain < $1.chain }
  }

  /// The addresses that the allocation's rules lead to.
  func addresses(of allocation: AllocationID) -> Set<String> {
    let named = rules(of: allocation).compactMap { rule in
      rule.chain == "POSTROUTING" ? rule.value(of: "-s") : rule.value(of: "--to-destination")
    }
    return Set(named.map { String($0.prefix { $0 != "/" && $0 != ":" }) })
  }

  /// The rules that all allocations need. In the admin chain, that is only the rule that admits traffic to the bridge.
  func sharedRules(bridge: String) -> [Rule] {
    rules.filter { rule in
      guard rule.chain == NetworkSettings.adminChain else { return rule.isShared }
      return rule.text == "-d \(rule.value(of: "-d") ?? "") -o \(bridge) -j ACCEPT"
    }
  }

  private static func ownChains(in rules: [Rule]) -> Set<String> {
    Set(rules.filter { $0.owner != nil }.compactMap { $0.value(of: "-j") }.filter { $0.hasPrefix("CNI-") })
  }

  // MARK: Changing rules

  /// The input for `iptables-restore --noflush` that replaces rules, in one step for each table. An allocation's chains
  /// are deleted with the last rule that jumps to them.
  func script(removing old: [Rule], adding new: [Rule] = []) -> String {
    var lines: [String] = []
    for table in Set((old + new).map(\.table)).sorted() {
      let removed = old.filter { $0.table == table }
      let added = new.filter { $0.table == table }
      // The targets that are not chains, such as `DNAT`, have no hyphen.
      let needed = added.map(\.chain) + added.compactMap { $0.value(of: "-j") }.filter { $0.contains("-") }
      let missing = Set(needed).subtracting(Self.builtInChains).subtracting(chains[table] ?? [])
      lines.append("*\(table)")
      lines += missing.sorted().map { "-N \($0)" }
      lines += removed.map { "-D \($0.chain) \($0.text)" }
      lines += added.map { "\($0.comesFirst ? "-I" : "-A") \($0.chain) \($0.text)" }
      lines += Self.ownChains(in: removed).subtracting(needed).sorted().map { "-X \($0)" }
      lines.append("COMMIT")
    }
    return lines.map { $0 + "\n" }.joined()
  }
}
