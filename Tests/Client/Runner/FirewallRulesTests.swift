import Base
import HTTP
import Testing
import Workload

@testable import Runner

@Suite struct FirewallRulesTests {
  @Test(arguments: [("CNI", #"\"podman\" id: \"ID\""#), ("NETAVARK", "podman id: ID")])
  func `the ports of a Podman container need its own rule and the jump to it`(backend: String, comment: String) {
    let ours = String(repeating: "ab", count: 32)
    let other = String(repeating: "cd", count: 32)
    let jump = "-A PREROUTING -m addrtype --dst-type LOCAL -j \(backend)-HOSTPORT-DNAT\n"
    let own = "-A \(backend)-HOSTPORT-DNAT -p tcp -m comment --comment \"dnat name: \(comment)\" -j \(backend)-DN-1\n"
      .replacing("ID", with: ours)
    let need = EngineRules.Requirement(address: IPAddress("10.88.0.3"), hasPorts: true)
    let found = [jump + own, jump, own].map { text in
      [ours, other].filter { EngineRules(saved: text).satisfy(need, of: $0) }
    }
    #expect(found == [[ours], [], []])
  }

  @Test func `a Docker container needs both rules of its own network`() {
    let forward = "-A FORWARD -i docker0 ! -o docker0 -j ACCEPT\n"
    let masquerade = "-A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE\n"
    func isMet(_ text: String, at address: String = "172.17.0.2") -> Bool {
      EngineRules(saved: text).satisfy(.init(address: IPAddress(address), hasPorts: true, isDocker: true), of: "ab")
    }
    #expect(isMet(forward + masquerade))
    #expect(!isMet(forward))
    #expect(!isMet(masquerade))
    #expect(!isMet(forward + masquerade, at: "172.18.0.2"))
  }

  @Test(arguments: [
    ("10.88.0.3/32 -j CNI-1", true), ("10.88.0.2/32 -j CNI-1", false), ("10.88.0.0/16 -j NETAVARK-1", true),
    ("10.0.0.0/8 -j OTHER", false),
  ])
  func `a Podman container without ports needs its way out`(rule: String, isMet: Bool) {
    let need = EngineRules.Requirement(address: IPAddress("10.88.0.3"), hasPorts: false)
    #expect(EngineRules(saved: "-A POSTROUTING -s \(rule)\n").satisfy(need, of: "ab") == isMet)
  }

  @Test(arguments: [
    ("10.88.0.3", true, true), ("10.88.0.2", true, false), ("10.88.0.2", false, true), ("10.89.0.2", false, false),
  ])
  func `the rules of nft name a Podman container by its address`(address: String, hasPorts: Bool, isMet: Bool) {
    let ruleset = """
      \t\tip saddr 10.88.0.0/16 jump nv_1
      \t\tfib daddr type local jump NETAVARK-HOSTPORT-DNAT
      \t\tip daddr 127.0.0.1 tcp dport 8080 dnat ip to 10.88.0.3:80
      """
    let need = EngineRules.Requirement(address: IPAddress(address), hasPorts: hasPorts)
    #expect(EngineRules(ruleset: ruleset).satisfy(need, of: "ab") == isMet)
  }

  /// The rule has the form of those in `integration/network/bridge/nftablesdoc` of Docker 29.7.2.
  @Test func `with its nftables back end, a Docker container needs its network's masquerading`() {
    let rule =
      #"\#t\#toifname != "docker0" ip saddr 172.17.0.0/16 counter packets 1 bytes 9 masquerade comment "MASQUERADE""#
    func isMet(_ text: String, at address: String) -> Bool {
      EngineRules(dockerTables: text).satisfy(
        .init(address: IPAddress(address), hasPorts: true, isDocker: true), of: "a")
    }
    #expect(isMet(rule, at: "172.17.0.2") && !isMet(rule, at: "172.18.0.2") && !isMet("", at: "172.17.0.2"))
  }

  private static let id = RunnerHost.allocation
  private static let comment = #"name: \"nomad\" id: \"\#(id)\""#

  /// Shortened from what iptables 1.8.9 saves after the CNI plugins 1.1.1, with rules of others in between.
  private static let saved = """
    *filter
    :FORWARD DROP [0:0]
    :CNI-FORWARD - [0:0]
    :NOMAD-ADMIN - [0:0]
    -A FORWARD -m comment --comment "CNI firewall plugin rules" -j CNI-FORWARD
    -A FORWARD -j DOCKER-USER
    -A CNI-FORWARD -s 172.26.64.2/32 -j ACCEPT
    -A CNI-FORWARD -s 172.26.64.20/32 -j ACCEPT
    -A NOMAD-ADMIN -s 192.0.2.1/32 -j DROP
    -A NOMAD-ADMIN -d 172.26.64.0/20 -o nomad -j ACCEPT
    COMMIT
    *nat
    :CNI-DN-aad1 - [0:0]
    :CNI-HOSTPORT-DNAT - [0:0]
    -A PREROUTING -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT
    -A CNI-DN-aad1 -p tcp -m tcp --dport 8001 -j DNAT --to-destination 172.26.64.2:80
    -A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat \(comment)" -j CNI-DN-aad1
    -A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \\"podman\\" id: \\"0123abcd\\"" -j CNI-DN-beef
    COMMIT
    """

  private let firewall = FirewallRules(saved: Self.saved)

  @Test func `rules are told apart by their allocation, network and address`() {
    #expect(firewall.allocations(in: ["nomad", "podman"]) == [Self.id])
    #expect(firewall.allocations(in: ["lab"]) == [])
    #expect(firewall.addresses(of: Self.id) == ["172.26.64.2"])
    let own = firewall.rules(of: Self.id, address: "172.26.64.2")
    #expect(own.map(\.chain) == ["CNI-DN-aad1", "CNI-FORWARD", "CNI-HOSTPORT-DNAT"])
    #expect(FirewallRules(saved: FirewallRules.saved(own)).rules == own)
    #expect(firewall.sharedRules(bridge: "nomad").map(\.chain) == ["FORWARD", "NOMAD-ADMIN", "PREROUTING"])
  }

  @Test func `the guards of loopback are shared rules, and come before the host's own`() {
    let guards = FirewallRules.loopbackGuards(bridge: "nomad")
    let saved = FirewallRules.saved(guards) + "-A PREROUTING -d 127.0.0.0/8 -i eth0 -j DROP\n"
    #expect(FirewallRules(saved: saved).sharedRules(bridge: "nomad") == guards)
    let lines = firewall.script(removing: [], adding: guards).split(separator: "\n")
    #expect(lines.map { $0.prefix(16) } == ["*mangle", "-I PREROUTING -d", "-I PREROUTING -s", "COMMIT"])
  }

  @Test func `an allocation's chains go with its rules`() {
    let lines = firewall.script(removing: firewall.rules(of: Self.id)).split(separator: "\n")
    #expect(lines.map { $0.prefix(14) } == ["*nat", "-D CNI-DN-aad1", "-D CNI-HOSTPOR", "-X CNI-DN-aad1", "COMMIT"])
  }

  @Test func `missing chains are made, and the jump from FORWARD comes before the host's own rules`() {
    let shared = firewall.sharedRules(bridge: "nomad").filter { $0.table == "filter" }
    let script = FirewallRules(saved: "*filter\n:NOMAD-ADMIN - [0:0]\n").script(removing: [], adding: shared)
    #expect(
      script.split(separator: "\n").map { $0.prefix(14) } == [
        "*filter", "-N CNI-FORWARD", "-I FORWARD -m ", "-A NOMAD-ADMIN", "COMMIT",
      ])
  }
}
