import Base
import IngressRecords

/// A `port` block.
struct ComposePort: Hashable {
  let target: Int
  /// Nil for any free port.
  var published: Int?
  var isPublic = true

  var label: String { isPublic ? published.map { "public_\($0)" } ?? "to_\(target)" : "http" }
}

/// Ports, names and Traefik's labels.
extension ComposeConverter {
  private static let rangeMax = 128

  /// The public ports, and the private one to which the ingress sends requests if `tags` ask for that.
  func ports(of service: ComposeService, tags: [String]) throws -> [ComposePort] {
    var ports: [ComposePort] = []
    var listening = (service["expose"]?.texts ?? []).compactMap { Int($0.prefix(while: \.isNumber)) }
    let isOnHost = service["network_mode"]?.text == "host"
    for entry in service["ports"]?.elements ?? [] {
      // The driver publishes every port for both TCP and UDP.
      for key in ["protocol", "mode", "name", "app_protocol"] { entry[key]?.dismiss() }
      var parts = entry.text?.cut(at: "/").head.split(separator: ":", omittingEmptySubsequences: false) ?? []
      let targets = try Self.range(parts.popLast().map(String.init) ?? entry["target"]?.text ?? "", entry)
      let outer = parts.popLast().map(String.init) ?? entry["published"]?.text ?? ""
      let published = outer.isEmpty || outer == "0" ? [] : try Self.range(outer, entry)
      let address = entry["host_ip"]?.text ?? parts.joined(separator: ":")
      listening.append(targets[0])
      if !address.isEmpty, !address.isOne(of: "0.0.0.0 :: [::]") {
        note("The port on \(address) stays private. Tasks reach it as \(service.name):\(targets[0]).", at: entry)
      } else if targets.count > Self.rangeMax {
        note("A range of more than \(Self.rangeMax) ports is left out. Use network_mode: host.", at: entry)
      } else if !isOnHost {
        let isStatic = published.count == targets.count
        if !isStatic, !published.isEmpty { note("Any free port is used, not one of this range.", at: entry) }
        if isStatic, service.count > 1 { note("With this port, each instance needs a node of its own.", at: entry) }
        if service.isDatabase { note("This makes a database public. The other services need no port.", at: entry) }
        ports += targets.indices.map { ComposePort(target: targets[$0], published: isStatic ? published[$0] : nil) }
      }
    }
    guard !tags.isEmpty else { return ports.distinct }
    let labelled = tags.map(TraefikTags.split).first { $0.key.lowercased().hasSuffix(".server.port") }
    let target = labelled.flatMap { Int($0.value) } ?? listening.min()
    if target == nil { note("The port \"http\" of \(service.name) is a guess: 80.", at: service.value) }
    return [ComposePort(target: target ?? 80, published: isOnHost ? target : nil, isPublic: false)] + ports.distinct
  }

  private static func range(_ text: String, _ entry: ComposeValue) throws -> [Int] {
    let (head, tail) = text.cut(at: "-")
    guard let first = UInt16(head), let last = UInt16(tail ?? head), 0 < first, first <= last else {
      throw entry.expected("ports from 1 to 65535, as in 8080:80")
    }
    return Array(Int(first)...Int(last))
  }

  /// The name that others look up. The clients' DNS has no names with dots.
  static func hostName(_ name: String) -> String { name.contains(".") ? name.slug : name }

  /// The names under which Compose lets others find a service, its own first.
  func names(of service: ComposeService) -> [String] {
    let networks = service["networks"]?.useMembers() ?? []
    var aliases = [service["container_name"], service["hostname"]].compactMap { $0 }
    aliases += networks.flatMap { $0.value["aliases"]?.elements ?? [] }
    aliases += services.flatMap { $0["links"]?.elements ?? [] }.filter { $0.text?.cut(at: ":").head == service.name }
    let all = [(service.name, service.value)] + aliases.map { ($0.text?.fields(":").last ?? "", $0) }
    var names = [Self.hostName(service.name)]
    for (name, value) in all where !name.isEmpty {
      if name.contains(".") {
        note("A name with dots, such as \(name), is not found. Connect to \(names[0]).", at: value)
      } else if !names.contains(where: { $0.lowercased() == name.lowercased() }) {
        names.append(name)
      }
    }
    return names
  }

  // MARK: The ingress

  /// The Traefik labels of a service as tags for the ingress; none if it asks for no routes.
  func tags(of service: ComposeService) -> [String] {
    var labels = service.labels.filter { TraefikTags.isForTraefik($0.name) }
    guard let first = labels.first, !labels.contains(where: { $0.name == "traefik.enable" && !$0.value.isTrue }) else {
      return []
    }
    note(
      "The routes need the ingress. Once for the cluster: nomad ingress init -email EMAIL -domain DOMAIN",
      at: first.value)
    // The middlewares of the proxy that is left out move to their users.
    if labels.contains(where: { $0.name.hasSuffix(".middlewares") }) {
      labels += proxies.flatMap(\.labels).filter { $0.name.hasPrefix("traefik.http.middlewares.") }
    }
    var tags = ["traefik.enable=true"]
    for (key, value) in labels where key != "traefik.enable" && !key.hasPrefix("traefik.docker.") {
      if key.hasPrefix("traefik.tcp.") || key.hasPrefix("traefik.udp.") {
        note("The label is left out, because the ingress routes only HTTP. Publish a port instead.", at: value)
        continue
      }
      var text = value.text ?? ""
      switch key.nameParts.last {
      case "entrypoints":
        text = text.fields(",").map { entryPoint($0.trimmed(), value) }.distinct.joined(separator: ",")
      case "middlewares", "service":
        text = text.replacing("@docker", with: "")
        if text.contains("@file") { note("The ingress does not have your Traefik's files. Use labels.", at: value) }
      case "rule":
        if RouterRule(text)?.hosts.isEmpty != false {
          note("The ingress refuses this rule until it has a Host(`name`), in the syntax of Traefik 3.", at: value)
        }
      default:
        if secrets.occurs(in: text) { note("A tag cannot hide a secret, so the job file shows this.", at: value) }
      }
      // A refused tag stays, because it may be an access check, without which the service should have no routes.
      if let refusal = host.refusalOfTag("\(key)=\(text)") { note(refusal, at: value) }
      tags.append("\(key)=\(text)")
    }
    return tags
  }

  /// The ingress's name for an entry point of the user's own Traefik.
  private func entryPoint(_ name: String, _ label: ComposeValue) -> String {
    let options = proxies.flatMap { $0["command"]?.texts ?? [] }.flatMap { $0.lowercased().shellWords ?? [] }
    let port = options.first { $0.hasPrefix("--entrypoints.\(name.lowercased()).address=") }?.fields(":").last
    if port == "443" || port == nil && name.isOne(of: "web-secure secure") { return "websecure" }
    if port == "80" { return "web" }
    if !name.isOne(of: "web http websecure https") {
      note("The ingress refuses the entry point \(name). It has web and websecure, which are public.", at: label)
    }
    return name
  }
}
