import Base
import IngressRecords

/// Names and Traefik's labels.
extension ComposeConverter {
  /// The name that others look up. The clients' DNS has no names with dots.
  static func hostName(_ name: String) -> String { name.contains(".") ? name.slug : name }

  /// The names under which Compose lets others find a service, its own first.
  private func writtenNames(of service: ComposeService) -> [(name: String, value: ComposeValue)] {
    let networks = service["networks"]?.useMembers() ?? []
    var aliases = [service["container_name"], service["hostname"]].compactMap { $0 }
    aliases += networks.flatMap { $0.value["aliases"]?.elements ?? [] }
    aliases += links[service.name] ?? []
    return [(service.name, service.value)] + aliases.map { ($0.text?.fields(":").last ?? "", $0) }
  }

  /// Those under which others find it here.
  func names(of service: ComposeService) -> [String] {
    var names = [Self.hostName(service.name)]
    for (name, _) in writtenNames(of: service) where !name.isEmpty && !name.contains(".") {
      if !names.contains(where: { $0.lowercased() == name.lowercased() }) { names.append(name) }
    }
    return names
  }

  /// Refuses a name with dots that another service has in its settings, since that would look it up on the internet. A
  /// public name that is also the service's `hostname` leads to it from there too.
  func requireReachableNames(of service: ComposeService) throws {
    for (name, value) in writtenNames(of: service) where name.contains(".") {
      let own: String = Self.hostName(service.name)
      let user: ComposeService? = services.first { other in
        other !== service
          && (other.map("environment").map(\.text) + (other["command"]?.texts ?? [])).contains { text in
            text.includes(name) && text.split { !$0.isOfName && !"-.".contains($0) }.contains(name[...])
          }
      }
      guard let user, value !== service["hostname"] else {
        note("A name with dots, such as \(name), is not found. Connect to \(own).", at: value)
        continue
      }
      throw ComposeError(
        "\(user.name) would not find \(name), because a service's name has no dots here. Write \(own) there.",
        at: value.place)
    }
  }

  // MARK: The ingress

  /// A proxy that the routes pass by would only go on ordering certificates in vain.
  func retireBypassedProxies() {
    for proxy in services where proxy.hosts.isEmpty && proxy.insistsOnTLS {
      guard services.contains(where: { !$0.hosts.isEmpty && proxy.forwardedPort(to: $0) != nil }) else { continue }
      note("\(proxy.name) does not run, and its rules do not apply. The ingress takes its place.", at: proxy.value)
      proxy.count = 0
      for service in services { service.awaited[proxy.name] = nil }
    }
  }

  /// Sets a service's `endpoints`, and adds to `routes`. The `hosts` of all services must have been assigned.
  func readRoutes(of service: ComposeService) throws {
    if let port = portForLabels(of: service) { service.endpoints = [(port, try tags(of: service))] }
    for port in service.hosts.map(\.port).distinct where port != service.endpoints.first?.port {
      let rule = Self.rule(for: service.hosts.filter { $0.port == port }.map(\.name))
      service.endpoints.append((port, ["traefik.enable=true", "\(router(service, port)).rule=\(rule)"]))
    }
    for (key, rule) in service.endpoints.flatMap(\.tags).map(TraefikTags.split) where key.hasSuffix(".rule") {
      routes += (RouterRule(rule)?.hosts ?? []).map { .init(service: service.name, host: $0) }
    }
  }

  /// Call it once all routes have been read.
  func inheritChecks() {
    let own = AccessChecks(
      tags: Dictionary(uniqueKeysWithValues: services.map { ($0.name, $0.endpoints.flatMap(\.tags)) }))
    for service in services {
      let protected = service.endpoints.map {
        ($0.port, host.inheritedChecks.protect($0.tags, of: service.name, having: own))
      }
      guard protected.map(\.1) != service.endpoints.map(\.tags) else { continue }
      service.endpoints = protected
      note(
        "\(service.name) has the password or address filter of the application that it was copied from. To drop that, "
          + "add -lose \(AccessChecks.lossName).", at: service.value)
    }
  }

  /// The names of the service whose `x-host` has the name in this one's rules, if `-host` has replaced that.
  private func successorNames(for service: ComposeService) -> [String] {
    let owner = services.first { other in
      (other["x-host"]?.elements ?? []).map { ($0.text ?? "").cut(at: ":").head.lowercased() }.contains { name in
        service.labelledHost?.lowercased() == "host(`\(name)`)"
          && !services.contains { $0.hosts.contains { $0.name == name } }
      }
    }
    return owner?.hosts.map(\.name) ?? []
  }

  private func router(_ service: ComposeService, _ port: Int) -> String {
    "traefik.http.routers.\(service.name.slug)-\(port)"
  }

  private static func rule(for names: [String]) -> String {
    let any = names.map { "Host(`\($0)`)" }.joined(separator: " || ")
    return names.count > 1 ? "(\(any))" : any
  }

  private func portForLabels(of service: ComposeService) -> Int? {
    guard !service.traefikLabels.isEmpty else { return nil }
    let hasLabel = service.traefikLabels.contains { $0.name.lowercased().hasSuffix(".server.port") }
    let port = (hasLabel ? nil : service.hosts.first?.port) ?? service.labelledPort ?? 80
    if service.labelledPort == nil, port == 80 {
      note("The port of \(service.name) is a guess: 80.", at: service.value)
    }
    return port
  }

  /// The Traefik labels of a service as tags. A given host name takes the place of the first one in the rules, so that
  /// paths and access checks apply to it too.
  private func tags(of service: ComposeService) throws -> [String] {
    var labels = service.traefikLabels
    let site = services.filter { $0.labelledHost == service.labelledHost && (service.hosts.isEmpty || $0 === service) }
    var names = site.flatMap { other in other.hosts.filter { $0.port == portForLabels(of: other) }.map(\.name) }
    if names.isEmpty { names = successorNames(for: service) }
    let routers = labels.map { $0.name.fields(".").prefix(4).joined(separator: ".") }
      .filter { $0.hasPrefix("traefik.http.routers.") }.distinct
    if !names.isEmpty, routers.count == 1 { labels.removeAll { $0.name.lowercased().hasSuffix(".entrypoints") } }
    // The middlewares of the proxy that is left out move to their users.
    if labels.contains(where: { $0.name.hasSuffix(".middlewares") }) {
      labels += replaced.flatMap(\.labels).filter { $0.name.hasPrefix("traefik.http.middlewares.") }
    }
    var tags = ["traefik.enable=true"]
    for (key, value) in labels where key != "traefik.enable" && !key.hasPrefix("traefik.docker.") {
      if key.hasPrefix("traefik.tcp.") || key.hasPrefix("traefik.udp.") {
        throw ComposeError("The ingress routes only HTTP. Remove this label, and publish a port.", at: value.place)
      }
      var text = value.text ?? ""
      switch key.nameParts.last {
      case "entrypoints":
        text = text.fields(",").map { entryPoint($0.trimmed(), value) }.distinct.joined(separator: ",")
      case "middlewares", "service":
        text = text.replacing("@docker", with: "")
        if text.contains("@file") { note("The ingress does not have your Traefik's files. Use labels.", at: value) }
      case "rule":
        if !names.isEmpty {
          let hosts = Self.rule(for: names)
          text = service.labelledHost.map { text.replacing($0, with: hosts) } ?? "\(hosts) && (\(text))"
        }
        if RouterRule(text)?.hosts.isEmpty != false {
          note("The ingress refuses this rule until it has a Host(`name`), in the syntax of Traefik 3.", at: value)
        }
      default:
        guard key.lowercased().hasSuffix(".basicauth.users") || !secrets.hasKnownPassword(in: text) else {
          throw ComposeError(
            "The label \(key) has a password, which every reader of the job would see. Take it out.", at: value.place)
        }
      }
      // A refused tag stays, because it may be an access check, without which the service should have no routes.
      if let refusal = host.refusalOfTag("\(key)=\(text)") { note(refusal, at: value) }
      tags.append("\(key)=\(text)")
    }
    if !service.hosts.isEmpty, !names.isEmpty, !labels.contains(where: { $0.name.hasSuffix(".rule") }) {
      tags.append("\(routers.first ?? router(service, service.hosts[0].port)).rule=\(Self.rule(for: names))")
    }
    return tags
  }

  /// The ingress's name for an entry point of the user's own Traefik.
  private func entryPoint(_ name: String, _ label: ComposeValue) -> String {
    let options = replaced.flatMap { $0["command"]?.texts ?? [] }.flatMap {
      TracedText($0.lowercased()).shellWords ?? []
    }
    .map(\.text)
    let port = options.first { $0.hasPrefix("--entrypoints.\(name.lowercased()).address=") }?.fields(":").last
    if port == "443" || port == nil && name.isOne(of: "web-secure secure") { return "websecure" }
    if port == "80" { return "web" }
    if !name.isOne(of: "web http websecure https") {
      note("The ingress refuses the entry point \(name). It has web and websecure, which are public.", at: label)
    }
    return name
  }
}
