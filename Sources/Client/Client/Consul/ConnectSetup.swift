import Base
import JSON
import Wire
import Workload

/// What the I/O layer provides for a task of Consul Connect: a sidecar, an ingress gateway or a native task. Paths,
/// ports and variables are those that Nomad 1.11.3 was seen to use.
public struct ConnectSetup: Hashable, Sendable {
  /// One of Consul's ports.
  public enum Port: Hashable, Sendable, CaseIterable {
    case http, grpc

    /// The Unix socket that leads to it, relative to the allocation's directory.
    public var socketPath: String { self == .http ? "alloc/tmp/consul_http.sock" : "alloc/tmp/consul_grpc.sock" }
  }

  /// An Envoy that Consul configures.
  public struct Proxy: Hashable, Sendable {
    /// Variables of the task that Consul's command gets too, because a proxy's `config` may refer to them.
    public let variables: NameMap<String>
    fileprivate let id: String
    fileprivate let isGateway: Bool
    fileprivate let adminAddress: String, readyAddress: String

    /// The arguments with which `consul` prints the proxy's bootstrap. The addresses are in the forms that it takes.
    public func arguments(grpcAddress: String, httpAddress: String) -> [String] {
      [
        "connect", "envoy", "-grpc-addr", grpcAddress, "-http-addr", httpAddress, "-admin-bind", adminAddress,
        "-address", readyAddress, "-proxy-id", id, "-bootstrap",
      ] + (isGateway ? ["-gateway", "ingress"] : [])
    }
  }

  /// Nil for a native task.
  public fileprivate(set) var proxy: Proxy?
  /// The port that the task reaches through a socket; nil on the host's network.
  public fileprivate(set) var relayedPort: Port?
  /// The token of the task's service; nil if that has no identity.
  public fileprivate(set) var token: String?
  /// The host's files that are copied for the task, by their paths in its directory.
  public fileprivate(set) var sharedFiles: NameMap<String> = [:]

  /// The meta of a node with Consul, unless the operator sets these keys. The tasks that servers add refer to them.
  static let defaultMeta: NameMap<String> = [
    "connect.gateway_image": image, "connect.log_level": "info", "connect.proxy_concurrency": "1",
    "connect.sidecar_image": image,
  ]
  private static let image = "docker.io/envoyproxy/envoy:v${\(versionVariable)}"
  fileprivate static let versionVariable = "NOMAD_envoy_version"
  /// The node attribute with the newest Envoy that Consul supports.
  static let versionAttribute = "nomadd.envoy.version"
  /// For a Consul before 1.9, which does not name the versions that it supports.
  static let fallbackVersion = "1.11.2"
}

/// What a task's `kind`, such as `connect-proxy:web`, says.
struct ConnectKind {
  enum Role: String {
    case sidecar = "connect-proxy"
    case gateway = "connect-ingress"
    case native = "connect-native"
  }

  let role: Role
  /// The name of the group's service, as the job has it.
  let service: String

  init?(of task: JobTask) {
    let parts = task.kind.split(separator: ":", maxSplits: 1)
    guard parts.count == 2, let role = Role(rawValue: String(parts[0])) else { return nil }
    self.role = role
    service = String(parts[1])
  }
}

extension TaskHost {
  private var envoyVersion: String { attributes[ConnectSetup.versionAttribute] ?? ConnectSetup.fallbackVersion }

  /// The host as this task sees it. A proxy has the meta for Connect even before Consul has answered, with Envoy's
  /// version filled in.
  func seen(by task: JobTask) -> TaskHost {
    guard let kind = ConnectKind(of: task), kind.role != .native else { return self }
    var host = self
    for (key, value) in ConnectSetup.defaultMeta {
      host.meta[key] = (meta[key] ?? value).replacing("${\(ConnectSetup.versionVariable)}", with: envoyVersion)
    }
    host.attributes[ConnectSetup.versionAttribute] = envoyVersion
    return host
  }
}

extension AllocationServices {
  fileprivate func service(of kind: ConnectKind) -> ResolvedService? {
    defined.first { $0.connectName == kind.service }
  }

  fileprivate func token(of service: ResolvedService) -> String? {
    service.consul?.identity.flatMap { consul.logins[$0] }.flatMap { $0.phase == .valid ? $0.secret : nil }
  }

  /// Whether the task cannot start yet: a proxy needs its registration in Consul, and a native task its token. An
  /// allocation that is ending gets neither.
  func withholds(_ task: JobTask, in machine: AllocationMachine) -> Bool {
    guard let kind = ConnectKind(of: task), machine.ending == nil, failure == nil, machine.network.failure == nil
    else { return false }
    guard !isStale else { return true }
    guard let found = service(of: kind) else { return false }
    if found.consul?.identity != nil, token(of: found) == nil { return true }
    guard kind.role != .native else { return false }
    guard case .registered = consul.state(of: found) else { return true }
    return !offered.contains { $0.id == found.id }
  }
}

extension TaskPreparation {
  /// Adds the variables of a Connect task to `list`, and returns what else it needs; nil for any other task.
  func addConnect(_ services: AllocationServices, to list: inout Variables) -> ConnectSetup? {
    guard let kind = ConnectKind(of: task) else { return nil }
    let service = services.service(of: kind)
    let isOnHost = ["", "host"].contains(group.networks.first?.mode ?? "")
    var setup = ConnectSetup()
    setup.token = service.flatMap(services.token)
    setup.relayedPort = isOnHost ? nil : kind.role == .native ? .http : .grpc
    guard kind.role != .native else {
      addNative(&setup, to: &list)
      return setup
    }
    // The proxies of a group share its network, so each takes ports of its own. On the host's, Envoy chooses them.
    let position = group.tasks.firstIndex { $0.name == task.name } ?? 0
    let names = ["ALLOC_ID", "SHORT_ALLOC_ID", "ALLOC_NAME", "GROUP_NAME", "JOB_NAME", "JOB_ID", "NAMESPACE", "REGION"]
    let proxy = ConnectSetup.Proxy(
      variables: NameMap(names.map { (name: "NOMAD_" + $0, value: list["NOMAD_" + $0] ?? "") }),
      id: service?.consul?.sidecarID ?? service?.id ?? "", isGateway: kind.role == .gateway,
      adminAddress: "127.0.0.2:\(isOnHost ? 0 : 19000 + position)",
      readyAddress: "127.0.0.1:\(isOnHost ? 0 : 19100 + position)")
    for name in [kind.service, Self.environmentName(kind.service)] {
      list["NOMAD_ENVOY_ADMIN_ADDR_" + name] = proxy.adminAddress
      list["NOMAD_ENVOY_READY_ADDR_" + name] = proxy.readyAddress
    }
    list[ConnectSetup.versionVariable] = host.attributes[ConnectSetup.versionAttribute]
    setup.proxy = proxy
    return setup
  }

  private func addNative(_ setup: inout ConnectSetup, to list: inout Variables) {
    let consul = host.rules.consul
    // A task with an identity of its own keeps that token.
    if list["CONSUL_HTTP_TOKEN"] == nil { list["CONSUL_HTTP_TOKEN"] = setup.token }
    if let port = setup.relayedPort {
      list["CONSUL_HTTP_ADDR"] = "unix://\(isIsolated ? "" : directory)/\(port.socketPath)"
      list["CONSUL_TLS_SERVER_NAME"] = consul.tls.serverName.isEmpty ? "localhost" : consul.tls.serverName
    }
    guard consul.sharesTLS else { return }
    for name in ["CONSUL_HTTP_SSL", "CONSUL_HTTP_SSL_VERIFY"] { list[name] = consul.commandEnvironment[name] }
    let files = [
      ("CONSUL_CACERT", "consul_ca_file.pem", consul.tls.caFile),
      ("CONSUL_CLIENT_CERT", "consul_cert_file.pem", consul.tls.certFile),
      ("CONSUL_CLIENT_KEY", "consul_key_file.pem", consul.tls.keyFile),
    ]
    for (variable, name, source) in files where !source.isEmpty {
      list[variable] = "\(secretsDirectory)/\(name)"
      setup.sharedFiles["secrets/" + name] = source
    }
  }

  /// The file with the token of the task's service.
  func tokenFile(of setup: ConnectSetup) -> TaskSpecification.File? {
    guard let token = setup.token else { return nil }
    var file = TaskSpecification.File(path: "secrets/si_token", bytes: Array(token.utf8), permissions: 0o440)
    file.owner = fileOwner
    file.soleReader = hostUser
    return file
  }
}
