import Base

/// A `port` block.
struct ComposePort: Hashable {
  let target: Int
  /// Nil for any free port.
  var published: Int?
  var isPublic = true
  /// `tcp` or `udp`; nil for both.
  var transport: String?

  var label: String { isPublic ? published.map { "public_\($0)" } ?? "to_\(target)" : "private_\(target)" }
}

/// Which of a service's `ports` the internet reaches. On a laptop, none of them was public.
extension ComposeConverter {
  private static let rangeMax = 128

  /// The ports that stay published. The routes of all services must have been read.
  func publicPorts(of service: ComposeService, usesIngress: Bool) throws -> [ComposePort] {
    var ports: [ComposePort] = []
    for binding in service.bindings where binding.isPublished {
      let (entry, targets, published) = (binding.entry, binding.targets, binding.published)
      let isOfIngress = published == [80] || published == [443]
      if !binding.isUDP, let route = service.hosts.first(where: { [$0.port] == targets }) {
        note("This port is not published, because https://\(route.name) leads to it.", at: entry)
      } else if let address = binding.address {
        guard Self.isPrivate(address) else {
          throw ComposeError(
            "\(service.name) may run on a host that lacks the address \(address). Write 0.0.0.0 to publish the port, "
              + "or 127.0.0.1 to keep it private.", at: entry.place)
        }
        note("The port on \(address) stays private. Tasks reach it as \(service.name):\(targets[0]).", at: entry)
      } else if isOfIngress, usesIngress {
        note("The ingress has this port and ends TLS. \(service.name) must not redirect to HTTPS itself.", at: entry)
      } else if !service.isOnHost {
        ports += try publish(binding, of: service, usesIngress: usesIngress)
      }
    }
    let transports = Dictionary(grouping: ports, by: \.label).mapValues { Set($0.map(\.transport)) }
    for index in ports.indices where transports[ports[index].label]?.count != 1 { ports[index].transport = nil }
    return ports.distinct
  }

  private func publish(_ binding: ComposeBinding, of service: ComposeService, usesIngress: Bool) throws -> [ComposePort]
  {
    let (entry, targets, published) = (binding.entry, binding.targets, binding.published)
    let isStatic = published.count == targets.count
    var ports = targets.indices.map {
      ComposePort(
        target: targets[$0], published: isStatic ? published[$0] : nil, transport: binding.isUDP ? "udp" : "tcp")
    }
    let image: String = images.baseImage(of: service)
    let isStore = StoreNames.isStore(image: image) || StoreNames.isConsole(image: image)
    let stores = ports.filter { isStore || StoreNames.ports.contains($0.target) }
    // No list knows every debugger and console, so a website's further ports have to be asked for.
    let kept = binding.namesAllAddresses ? [] : usesIngress ? ports : stores
    if let port = kept.first {
      let subject =
        stores.isEmpty ? "Beside a host name, this port" : "The port of a database, cache, broker or console"
      note(
        "\(subject) stays private. Tasks reach it as \(service.name):\(port.target). To open it to the internet, write "
          + "0.0.0.0:\(port.published ?? port.target):\(port.target)\(binding.isUDP ? "/udp" : "").", at: entry)
      service.privatePorts += stores.prefix(Self.rangeMax).map(\.target)
      let closed = Set(kept)
      ports.removeAll(where: closed.contains)
    }
    guard !ports.isEmpty else { return [] }
    guard ports.count <= Self.rangeMax else {
      throw ComposeError(
        "A range has at most \(Self.rangeMax) ports. Narrow it, or use network_mode: host.", at: entry.place)
    }
    if published == [80] || published == [443] {
      note("This port is taken where the ingress runs. Use -host NAME for HTTPS.", at: entry)
    }
    if !isStatic, !published.isEmpty { note("Any free port is used, not one of this range.", at: entry) }
    if isStatic, service.count > 1 { note("With this port, each instance needs a host of its own.", at: entry) }
    return ports
  }

  /// Whether the internet has no route to an address.
  private static func isPrivate(_ address: String) -> Bool {
    let numbers = address.fields(".").compactMap { UInt8($0) }
    guard numbers.count == 4 else {
      let plain = address.lowercased().filter { !"[]".contains($0) }
      return plain.isOne(of: "::1 localhost") || ["fc", "fd", "fe80:"].contains(where: plain.hasPrefix)
    }
    switch (numbers[0], numbers[1]) {
    case (10, _), (127, _), (100, 64...127), (169, 254), (172, 16...31), (192, 168): return true
    default: return false
    }
  }
}
