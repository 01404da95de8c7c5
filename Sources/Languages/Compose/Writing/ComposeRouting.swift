import Base

/// Gives the host names of `-host` and `x-host` to services and ports.
struct ComposeRouting {
  let services: [ComposeService]
  /// Nil if the options are new.
  let running: ComposeRunning?
  private typealias Choice = (service: ComposeService, port: Int)

  /// The usual ports of TLS, SSH, mail, DNS, databases and brokers, to which no plain HTTP is sent unless asked for.
  private static let otherProtocols: Set = [
    21, 22, 25, 53, 110, 143, 389, 443, 465, 587, 636, 993, 995, 1025, 1883, 2222, 3306, 5432, 5672, 6379, 8443, 9443,
    11211, 27017,
  ]

  /// The running version's options, in which a service that has been renamed has its new name.
  var rememberedOptions: [String] {
    guard let running else { return [] }
    return running.hosts.map { option in
      let (head, tail) = option.cut(at: "=")
      let (former, port) = head.cut(at: ":")
      guard let name = tail, !services.contains(where: { $0.name == former }) else { return option }
      let new = services.filter { !running.services.contains($0.name) && !$0.isStep }
      let heirs = new.count == 1 ? new : new.filter { listens($0, on: running.routes[name.lowercased()]?.port) }
      return heirs.count == 1 ? heirs[0].name + (port.map { ":" + $0 } ?? "") + "=" + name : option
    }
  }

  private func listens(_ service: ComposeService, on port: Int?) -> Bool {
    service.bindings.contains { $0.targets[0] == port }
  }

  /// Sets each service's `hosts`. Any `options`, each `[SERVICE[:PORT]=]NAME`, replace all names of `x-host`.
  /// - Returns: The names of `x-host` that the options have thereby dropped, each with its entry in the file.
  func assign(_ options: [String]) throws -> [(name: String, entry: ComposeValue)] {
    var written: [(name: String, entry: ComposeValue)] = []
    var wanted: [(choice: Choice, name: String)] = []
    for service in services {
      for entry in service["x-host"]?.elements ?? [] where entry.text != "" && service.schedule == nil {
        let (name, port) = try entry.string().cut(at: ":")
        let choice = try choose(among: [service], port: port, at: entry.place) { "x-host: \(name):\($1)" }
        let hostName = try Self.hostName(name, at: entry.place)
        wanted.append((choice, hostName))
        written.append((hostName, entry))
      }
    }
    let inFile = wanted.map(\.choice)
    if !options.isEmpty { wanted = try options.map { try read($0, inFile: inFile) } }
    var taken: Set<String> = []
    for (choice, name) in wanted {
      guard taken.insert(name).inserted else { throw ComposeError("Give the host name \(name) only once.", at: nil) }
      choice.service.hosts.append((name, choice.port))
    }
    return written.filter { !taken.contains($0.name) }
  }

  private func read(_ option: String, inFile: [Choice]) throws -> (choice: Choice, name: String) {
    let (head, tail) = option.cut(at: "=")
    let name = try Self.hostName(tail ?? head, at: nil)
    let target = tail == nil ? nil : head.cut(at: ":")
    let named = services.filter { service in
      let canServe = !service.isStep && (service.count > 0 || service.name == running?.routes[name]?.service)
      return target.map { $0.head == service.name } ?? canServe
    }
    guard !named.isEmpty else {
      let all = services.map(\.name).joined(separator: ", ")
      throw ComposeError("-host \(option) names no service. There are: \(all).", at: nil)
    }
    var known = inFile.filter { choice in named.contains { $0 === choice.service } }
    // A name stays where it leads, also if another service or port would now be the better guess.
    if known.isEmpty, let route = running?.routes[name], named.allSatisfy(\.traefikLabels.isEmpty) {
      let same = named.filter { $0.name == route.service }
      let heirs = same.isEmpty ? named.filter { running?.services.contains($0.name) == false } : same
      known = heirs.filter { listens($0, on: route.port) }.map { ($0, route.port) }
    }
    return (
      try choose(among: named, port: target?.tail, preferring: known, at: nil) { "-host \($0):\($1)=\(name)" }, name
    )
  }

  /// The one obvious choice. Otherwise the error lists all, as `spell` writes a service and a port.
  private func choose(
    among services: [ComposeService], port: String?, preferring known: [Choice] = [], at place: ComposePlace?,
    spell: (String, String) -> String
  ) throws -> Choice {
    if let port {
      guard let number = UInt16(port), number > 0 else {
        throw ComposeError("Expected a port from 1 to 65535, as in \(spell(services[0].name, "8080")).", at: place)
      }
      return (services[0], Int(number))
    }
    let choices = known.isEmpty ? Self.likeliest(among: services) : known
    let spelled = choices.map { spell($0.service.name, "\($0.port)") }.distinct
    if spelled.count == 1 { return known.isEmpty ? try behindTLS(choices[0], at: place) : choices[0] }
    let offers = spelled.isEmpty ? [spell(services.count == 1 ? services[0].name : "SERVICE", "PORT")] : spelled
    throw ComposeError("Say which port of a container serves HTTP: \(offers.joined(separator: ", or "))", at: place)
  }

  /// Passes by a proxy that is there only for its certificates.
  private func behindTLS(_ choice: Choice, at place: ComposePlace?) throws -> Choice {
    let proxy = choice.service
    guard proxy.insistsOnTLS else { return choice }
    let backends = services.compactMap { other in proxy.forwardedPort(to: other).map { (other, $0) } }
    if backends.count == 1, proxy.onlyForwards { return backends[0] }
    throw ComposeError(
      "\(proxy.name) redirects to HTTPS, which the ingress provides. Have it serve plain HTTP and use -host "
        + "\(proxy.name):\(choice.port)=NAME, or do without its rules with -host SERVICE:PORT=NAME.",
      at: place ?? proxy.value.place)
  }

  private static func likeliest(among services: [ComposeService]) -> [Choice] {
    let labelled = services.filter { !$0.traefikLabels.isEmpty }
    if !labelled.isEmpty {
      // Services that divide one name by paths are renamed together, so any of them will do.
      let isOneSite = Set(labelled.map(\.labelledHost)).count == 1
      return labelled.prefix(isOneSite ? 1 : labelled.count).map { ($0, $0.labelledPort ?? 80) }
    }
    // These variables are how nginx-proxy is told.
    let virtual = services.filter { $0["environment"]?["VIRTUAL_HOST"] != nil }
    if !virtual.isEmpty {
      return virtual.map { ($0, Int($0["environment"]?["VIRTUAL_PORT"]?.text ?? "") ?? $0.labelledPort ?? 80) }
    }
    var all = services.flatMap { service in service.bindings.map { (service: service, binding: $0) } }
      .filter { !$0.service.isDatabase && !$0.binding.isUDP && !otherProtocols.contains($0.binding.targets[0]) }
    func prefer(_ isBetter: (ComposeService, ComposeBinding) -> Bool) {
      let better = all.filter { isBetter($0.service, $0.binding) }
      if !better.isEmpty { all = better }
    }
    prefer { $1.isPublished }
    prefer { $1.published == [80] }
    let needed = Set(all.flatMap(\.service.awaited.keys))
    prefer { service, _ in !needed.contains(service.name) }
    prefer { $1.address == nil }
    // Between services a port proves nothing: the one on 80 may be a tool for the database's administrator.
    if Set(all.map(\.service.name)).count == 1 { prefer { [80, 3000, 8000, 8080, 9000].contains($1.targets[0]) } }
    return all.map { ($0.service, $0.binding.targets[0]) }
  }

  private static func hostName(_ text: String, at place: ComposePlace?) throws -> String {
    let labels = text.split(separator: ".", omittingEmptySubsequences: false)
    guard labels.allSatisfy({ !$0.isEmpty && $0.allSatisfy { $0.isAlphanumeric || $0 == "-" } }) else {
      throw ComposeError("Expected a host name such as shop.example.com, not \"\(text)\".", at: place)
    }
    return text.lowercased()
  }
}
