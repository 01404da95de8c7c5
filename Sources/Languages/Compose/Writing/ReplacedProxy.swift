import Base

/// A file's own proxy, whose place the ingress takes. Any setting of it could be what keeps visitors out, so it is
/// replaced only if all of them are known to do no such thing.
struct ReplacedProxy {
  let service: ComposeService
  let host: ComposeHost

  /// The beginnings of Traefik's options, and of those below `entrypoints.NAME`.
  private static let traefikOptions: String = """
    accesslog api certificatesresolvers core global log metrics ping serverstransport tracing providers.docker.endpoint
    providers.docker.exposedbydefault providers.docker.network providers.docker.watch
    """
  private static let entryPointOptions: String = """
    asdefault forwardedheaders http.redirections http.tls.certresolver http.tls.domains http2 http3 proxyprotocol
    transport
    """
  private static let nginxVariables: String = """
    DEFAULT_HOST DHPARAM_BITS DHPARAM_SKIP DISABLE_ACCESS_LOGS ENABLE_HTTP2 ENABLE_HTTP3 ENABLE_IPV6 HSTS HTTPS_METHOD
    LOG_FORMAT LOG_JSON SSL_POLICY TRUST_DOWNSTREAM_PROXY TZ
    """

  /// `backends` are the services that it has served.
  func requireUnderstood(before backends: [ComposeService]) throws {
    let setting: ComposeValue? =
      switch service.repository.lastComponent {
      case "traefik": unknownSettingOfTraefik
      case "nginx-proxy": unknownSettingOfNginx ?? backends.compactMap { $0["environment"]?["NETWORK_ACCESS"] }.first
      default: service["image"]
      }
    guard let unknown = service["build"] ?? service.bindings.first(where: { $0.address != nil })?.entry ?? setting
    else { return }
    throw ComposeError(
      "The ingress would take the place of \(service.name) without this setting, which may keep visitors out. Move "
        + "passwords and address filters to Traefik's labels of the services, and then remove \(service.name).",
      at: unknown.place)
  }

  private var variables: [ComposeValue.Member] { service["environment"]?.members ?? [] }

  private var mounts: [(entry: ComposeValue, source: String, target: String)] {
    ["volumes", "configs"].flatMap { service[$0]?.elements ?? [] }.map { entry in
      let parts = entry.text?.fields(":") ?? []
      let source = entry["source"]?.text ?? parts.first ?? ""
      return (entry, source, (entry["target"]?.text ?? parts.prefix(2).last ?? source).normalizedPath)
    }
  }

  private var unknownSettingOfTraefik: ComposeValue? {
    let lines = ["entrypoint", "command"].flatMap { service[$0]?.elements ?? [] }
    let line = lines.first { line in
      let words = (line.text ?? "").split(whereSeparator: \.isWhitespace).filter { $0.hasPrefix("-") }
      return !words.allSatisfy { Self.isHarmless(option: String($0.drop { $0 == "-" })) }
    }
    let variable = variables.first { name, value in
      let option = name.dropFirst("TRAEFIK_".count).replacing("_", with: ".")
      return name.hasPrefix("TRAEFIK_") && !Self.isHarmless(option: "\(option)=\(value.text ?? "")")
    }
    // Unless an option names another, Traefik reads only these files.
    let file = mounts.first {
      $0.target == "/etc/traefik" || $0.target.lastComponent.isOne(of: "traefik.yml traefik.yaml traefik.toml")
    }
    return line ?? variable?.value ?? file?.entry
  }

  private static func isHarmless(option: String) -> Bool {
    let (name, value) = option.lowercased().cut(at: "=")
    func begins(_ name: String, with list: String) -> Bool {
      list.split(whereSeparator: \.isWhitespace).contains {
        name == $0 || name.hasPrefix($0 + ".") || name.hasPrefix($0 + "[")
      }
    }
    guard name.hasPrefix("entrypoints.") else {
      return name == "providers.docker" || begins(name, with: traefikOptions)
    }
    let rest = name.fields(".").dropFirst(2).joined(separator: ".")
    if rest == "address" { return value.map { $0.hasPrefix(":") || $0.hasPrefix("0.0.0.0:") } ?? true }
    return rest == "http.tls" || begins(rest, with: entryPointOptions)
  }

  private var unknownSettingOfNginx: ComposeValue? {
    let file = mounts.first { entry, source, target in
      guard target.isWithin("/etc/nginx") || target.isWithin("/app") else { return false }
      // The companion that orders certificates fills these, and no checkout does.
      let isOfCompanion = target.lastComponent.isOne(of: "certs vhost.d conf.d dhparam")
      guard source.first.map("./~".contains) == true else { return !isOfCompanion }
      switch host.entry(host.absolute(source, from: entry.place.base)) {
      case .folder(let names) where target.lastComponent == "certs": return names.contains { $0.hasSuffix("ca.crt") }
      case .folder(let names): return !isOfCompanion || !names.isEmpty
      default: return !isOfCompanion
      }
    }
    return file?.entry ?? service["command"] ?? variables.first { !$0.name.isOne(of: Self.nginxVariables) }?.value
  }
}
