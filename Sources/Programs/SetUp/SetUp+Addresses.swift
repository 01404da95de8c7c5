import Base
import Configuration
import Daemon
import Joining

/// Choosing the address that the host advertises, unless the operator has.
extension SetUp {
  /// Makes a guess for a server that has no peer to ask, unless an agent has run there and is known by its address. A
  /// server with join addresses follows the route to them by itself; see `JoinNetwork`.
  mutating func guessAddress() throws {
    let given = try configuration()
    guard !isComplete, given.preferredNetwork == nil, given.serverJoin.entries.isEmpty,
      try !ServerSecrets(given).hasCommitted
    else { return }
    let host: HostFacts = .current
    if host.addressForFirstServer != host.defaultAddress { try prefer(host.addressForFirstServer) }
  }

  /// Takes the address from which the host reaches the cluster. Throws if a new server could not take part from here.
  mutating func adoptAddress(_ answers: JoinAnswers, _ queries: JoinQueries) throws {
    let host = HostFacts.current
    let given = try configuration()
    let isNewServer = given.isServer && !answers.isMember
    guard isNewServer || !answers.isPresent && given.choosesAddress && host.candidates.count > 1 else { return }
    let route = try queries.route(to: answers.received, at: now)
    if isNewServer {
      try route.checkForServer(own: host.interfaces.map(\.address), choosesAddress: given.choosesAddress)
    }
    // Behind NAT, the server sees an address that the host does not have.
    let seen: IPAddress? = route.source.flatMap { host.has($0) ? $0 : nil }
    try prefer(seen ?? given.address(toReach: [route.server.host], on: host))
  }

  private mutating func prefer(_ address: IPAddress?) throws {
    let host = HostFacts.current
    let operators = try configuration(without: ["prefer_network"])
    guard operators.choosesAddress, operators.preferredNetwork == nil, let address,
      let preference = host.preference(for: address)
    else { return }
    options.remove("prefer_network")
    // Even the default address is named if there are others, so that the agent does not choose again.
    guard address != host.defaultAddress || host.candidates.count > 1 else { return }
    try options.set("prefer_network", preference)
  }

  /// Lines that name the chosen address and the others; empty if there was no choice.
  func addressChoice() throws -> String {
    let given = try configuration()
    guard given.choosesAddress, case .address(let own) = given.advertise.serf else { return "" }
    let all = HostFacts.current.candidates
    let others = all.filter { $0.address != own.host }.map { "\($0.address) (\($0.name))" }
    guard !others.isEmpty, let chosen = all.first(where: { $0.address == own.host }) else { return "" }
    return "    This host advertises \(own.host) (\(chosen.name)). It also has \(others.joined(separator: ", ")).\n"
      + "    If the other hosts reach it at another address, repeat this command with --advertise and that address.\n"
  }
}

extension JoinFailure {
  /// This failure to reach the token's servers, with the remedy for a server that has chosen the wrong address.
  func suspectingAddress(of token: JoinToken) -> JoinFailure {
    let own = token.addresses.compactMap { IPAddress($0) }.first(where: HostFacts.current.has)
    return JoinFailure(
      "\(self)\n" + (own.map { "\($0) is this host's own address. " } ?? "")
        + "If this host reaches that server at another address, run `nomadd init --advertise ADDRESS` there, and use "
        + "the token that it prints")
  }
}
