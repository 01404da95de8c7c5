import Base
import Testing

@testable import Region

@Suite struct BootstrapAcceptorTests {
  private static let servers = (0..<3).map(BootstrapNetwork.server).sorted()

  private static let view = BootstrapView(
    peers: [0, 2].map { number in
      BootstrapView.Peer(server: BootstrapNetwork.server(number), name: "s\(number)", expect: 3, isAlive: true)
    }, unreachedJoinAddresses: 0, isPristine: true)

  private func request(_ kind: BootstrapRequest.Kind, from index: Int, counter: UInt64) -> BootstrapRequest {
    let sender = BootstrapNetwork.server(index)
    return BootstrapRequest(
      kind: kind, ballot: Ballot(counter: counter, proposer: sender.id), sender: sender, expect: 3,
      servers: Self.servers)
  }

  /// A member with an empty data directory that has promised `accept` and made the promise durable.
  private func promised(_ accept: BootstrapRequest) -> BootstrapMachine {
    var machine = BootstrapNetwork.machine(1, expect: 3, disk: BootstrapRecord(), view: Self.view, at: .start)
    machine.handle(request: accept, token: BootstrapRequestToken(number: 1), at: .start)
    machine.directives.removeAll()
    machine.persisted(at: .start)
    return machine
  }

  private func answer(_ machine: inout BootstrapMachine, to request: BootstrapRequest) -> BootstrapReply? {
    machine.directives.removeAll()
    machine.handle(request: request, token: BootstrapRequestToken(number: 9), at: .start)
    guard case .reply(_, let reply)? = machine.directives.last else { return nil }
    return reply
  }

  @Test func `promises nothing before it is on disk`() {
    var machine = BootstrapNetwork.machine(1, expect: 3, disk: BootstrapRecord(), view: Self.view, at: .start)
    machine.handle(
      request: request(.accept, from: 0, counter: 1), token: BootstrapRequestToken(number: 1), at: .start)
    guard case .persist(let record)? = machine.directives.first else {
      Issue.record("expected a persist directive")
      return
    }
    #expect(machine.directives.count == 1 && record.promise?.servers == Self.servers)
    machine.directives.removeAll()
    machine.persisted(at: .start)
    #expect(machine.directives == [.reply(BootstrapRequestToken(number: 1), BootstrapReply(.yes))])
  }

  @Test func `makes no promise on behalf of a member that relays to it`() {
    var accept = request(.accept, from: 0, counter: 1)
    accept.recipient = BootstrapNetwork.server(1)
    var machine = promised(accept)
    #expect(answer(&machine, to: accept)?.answer == .yes)
    accept.recipient = BootstrapNetwork.server(2)
    #expect(answer(&machine, to: accept)?.answer == .no)
  }

  @Test func `repeats a promise but never makes a second one`() {
    let accept = request(.accept, from: 0, counter: 1)
    var machine = promised(accept)
    #expect(answer(&machine, to: accept)?.answer == .yes)
    #expect(answer(&machine, to: request(.accept, from: 2, counter: 1))?.answer == .no)
    #expect(answer(&machine, to: request(.accept, from: 0, counter: 2))?.answer == .no)
  }

  @Test func `a server admitted by another cluster does not confirm an old promise`() {
    let accept = request(.accept, from: 0, counter: 1)
    var machine = promised(accept)
    var random = RandomSource(seed: 1)
    let taken = BootstrapView(peers: [], unreachedJoinAddresses: 0, isPristine: false)
    machine.update(view: taken, at: .start, random: &random)
    #expect(answer(&machine, to: accept)?.answer == .no)
  }

  /// A promise that cannot be released would keep the server out forever.
  @Test func `promises nothing to strangers`() {
    var machine = BootstrapNetwork.machine(1, expect: 3, disk: BootstrapRecord(), view: Self.view, at: .start)
    var invented = request(.accept, from: 0, counter: 1)
    let stranger = BootstrapServer(id: "id-stranger", address: "127.0.0.9:4647")
    invented.servers = [BootstrapNetwork.server(0), BootstrapNetwork.server(1), stranger].sorted()
    #expect(answer(&machine, to: invented)?.answer == .no)
    #expect(machine.promisedServers.isEmpty)
  }

  @Test func `asks the sender about a proposal that came from elsewhere`() {
    for (word, isPromised) in [(BootstrapReply.Answer.aborted, false), (.undecided, true)] {
      var random = RandomSource(seed: 1)
      var machine = BootstrapNetwork.machine(1, expect: 3, disk: BootstrapRecord(), view: Self.view, at: .start)
      machine.handle(
        request: request(.accept, from: 0, counter: 1), token: BootstrapRequestToken(number: 1), isFromSender: false,
        at: .start)
      guard case .call(let id, let server, let question)? = machine.directives.first else {
        Issue.record("\(machine.directives)")
        return
      }
      #expect(server == BootstrapNetwork.server(0) && question.kind == .query && machine.promisedServers.isEmpty)
      machine.handle(reply: BootstrapReply(word), to: id, at: .start, random: &random)
      #expect(machine.promisedServers.isEmpty == !isPromised)
    }
  }

  @Test func `an abort that does not come from its sender releases nothing`() {
    var machine = promised(request(.accept, from: 0, counter: 1))
    machine.handle(
      request: request(.abort, from: 0, counter: 1), token: BootstrapRequestToken(number: 2), isFromSender: false,
      at: .start)
    #expect(machine.promisedServers == Self.servers)
  }

  /// Two quorums of two among four servers, three of which were told to join k. b has met k and is cut off from k and
  /// d; f's exchange with k began, k knows f, and the answer to f was lost; then b learns of f. k proposes {k, d}, and
  /// d's answer is late; b proposes {b, f}. Only f can object, and must, although it knows no peer (decision 0001).
  @Test(arguments: [true, false])
  func `a server that has not synced with any peer joins no first quorum`(hasSynced: Bool) {
    let (k, b, d, f) = (0, 1, 2, 3)
    func view(alive: [Int], silent: [Int] = [], unreached: Int = 0, hasSynced: Bool = true) -> BootstrapView {
      let peers = (alive + silent).map { number in
        BootstrapView.Peer(
          server: BootstrapNetwork.server(number), name: "s\(number)", expect: 2, isAlive: alive.contains(number))
      }
      return BootstrapView(
        peers: peers.sorted { $0.server < $1.server }, unreachedJoinAddresses: unreached, isPristine: true,
        hasSynced: hasSynced)
    }
    let views = [
      k: view(alive: [d], silent: [b]), b: view(alive: [f], silent: [k]), d: view(alive: [k], silent: [b]),
      f: view(alive: [b], unreached: 1, hasSynced: hasSynced),
    ]
    var machines = (0..<4).map { number in
      BootstrapNetwork.machine(
        number, expect: 2, disk: BootstrapRecord(), view: .empty, at: .start)
    }
    var random = RandomSource(seed: 1)
    var decided: Set<[BootstrapServer]> = []
    // The recipient, with the call and its caller.
    var callers: [Int: [BootstrapRequestToken: (Int, BootstrapCallID)]] = [:]
    var tokens: UInt64 = 0
    var late: [(BootstrapCallID, BootstrapReply)] = []
    func drain(_ now: Instant) {
      var isQuiet = false
      while !isQuiet {
        isQuiet = true
        for number in machines.indices where !machines[number].directives.isEmpty {
          isQuiet = false
          let directives = machines[number].directives
          machines[number].directives.removeAll()
          for directive in directives {
            switch directive {
            case .persist: machines[number].persisted(at: now)
            case .bootstrap(let servers, _): decided.insert(servers)
            case .call(let id, let server, let request):
              guard let other = (0..<4).first(where: { BootstrapNetwork.server($0) == server }) else { continue }
              tokens += 1
              let token = BootstrapRequestToken(number: tokens)
              callers[other, default: [:]][token] = (number, id)
              machines[other].handle(request: request, token: token, at: now)
            case .reply(let token, let reply):
              guard let (caller, id) = callers[number]?.removeValue(forKey: token) else { continue }
              if number == d, !machines[d].promisedServers.isEmpty {
                late.append((id, reply))
              } else {
                machines[caller].handle(reply: reply, to: id, at: now, random: &random)
              }
            }
          }
        }
      }
    }
    for number in machines.indices {
      machines[number].update(view: views[number] ?? .empty, at: .start, random: &random)
    }
    machines[k].handleTimeout(at: .start, random: &random)
    drain(.start)
    let later = Instant.start + .milliseconds(1900)
    machines[b].handleTimeout(at: later, random: &random)
    drain(later)
    for (id, reply) in late { machines[k].handle(reply: reply, to: id, at: later, random: &random) }
    drain(later)
    #expect(decided.count == (hasSynced ? 2 : 1))
  }
}
